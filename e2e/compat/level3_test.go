package compat

import (
	"fmt"
	"slices"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/admin"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/test/must"
)

const (
	owner       = "tenant"
	ownerKey    = "corp:tenant+1@example.com"
	ownerSecret = "the tenant's secret"
	ownedBucket = "owned" // has no ownership controls
	ownedQuota  = 1 << 20
	roleName    = "trainer"
)

// level3 is what a cluster has acknowledged beyond its manifest, using the features of format levels 2 and 3. The identities
// in level2 include the providers, roles and grants of master keys.
type level3 struct {
	level2
	Tokens map[string]string // of the provider, by purpose; they expire at farFuture
}

func (c *testCluster) writeLevel3(m manifest, via *node) *level3 {
	m.createEncryptedBuckets(c.t, via)
	m.writeSmallEncrypted(c.t, via, "old/")
	m.writeOwner(c.t, via)
	tokens := writeRole(c.t, via)
	return &level3{*c.writeLevel2(m, via), tokens}
}

func (f *level3) verify(t *testing.T, via *node) {
	t.Helper()
	f.level2.verify(t, via)
	verifyEncryption(t, via)
	verifyOwner(t, via)
	f.verifyRole(t, via)
}

func asOwner(o *s3.Options) {
	o.Credentials = credentials.NewStaticCredentialsProvider(ownerKey, ownerSecret, "")
}

// writeOwner creates a user with limits, an access key in MinIO's style, a policy that names an action of MinIO, and a
// grant of a master key. The user creates the one bucket that it may have.
func (m manifest) writeOwner(t *testing.T, via *node) {
	ctx := t.Context()
	must.Succeed(t, via.admin.PutPolicy(ctx, "imported", []byte(`{"Version":"2012-10-17","Statement":[
		{"Effect":"Allow","Action":["s3:*"],"Resource":"arn:aws:s3:::owned*"},{"Effect":"Allow","Action":["admin:Prometheus"],"Resource":"*"}]}`)))
	_, err := via.admin.CreateUser(ctx, owner, admin.UserRequest{Key: admin.KeyRequest{AccessKey: ownerKey, Secret: ownerSecret},
		AccessChange: admin.AccessChange{Attach: []string{"imported"}, GrantKMSKeys: []string{namedKey},
			Limits: admin.LimitsChange{MaxBuckets: new(int64(1)), MaxPolicyBytes: new(int64(4096)), BucketQuota: new(int64(ownedQuota))}}})
	must.Succeed(t, err)
	_, err = via.s3.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new(ownedBucket)}, asOwner)
	must.Succeed(t, err)
	m[ownedBucket] = newContents()
	_, err = via.s3.DeleteBucketOwnershipControls(ctx, &s3.DeleteBucketOwnershipControlsInput{Bucket: new(ownedBucket)})
	must.Succeed(t, err)
}

func verifyOwner(t *testing.T, via *node) {
	ctx := t.Context()
	bucket := new(ownedBucket)
	key := new(sseKMS + "granted")
	all, err := via.admin.Identities(ctx)
	must.Succeed(t, err)
	wantJSON(t, "the user's limits", all.Users[slices.IndexFunc(all.Users, func(u admin.User) bool { return u.Name == owner })].Owns,
		admin.Ownership{Buckets: 1, MaxBuckets: 1, MaxPolicyBytes: 4096, BucketQuota: ownedQuota})
	_, err = via.s3.CreateBucket(ctx, &s3.CreateBucketInput{Bucket: new(ownedBucket + "-too")}, asOwner)
	wantCode(t, err, "TooManyBuckets")
	status, err := via.admin.Bucket(ctx, ownedBucket)
	must.Succeed(t, err)
	if s := status.Status; s == nil || s.QuotaBytes != ownedQuota {
		t.Fatalf("%s has the status %+v, want a quota of %d", ownedBucket, s, ownedQuota)
	}
	_, err = via.s3.GetBucketOwnershipControls(ctx, &s3.GetBucketOwnershipControlsInput{Bucket: bucket})
	wantCode(t, err, "OwnershipControlsNotFoundError")
	_, err = via.s3.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: key}, asOwner)
	must.Succeed(t, err)
	_, err = via.s3.DeleteObject(ctx, &s3.DeleteObjectInput{Bucket: bucket, Key: key}, asOwner)
	must.Succeed(t, err)
}

// writeRole lets some tokens of a new provider read encryptedBucket, as a user that has no access key.
func writeRole(t *testing.T, via *node) (tokens map[string]string) {
	ctx, issuer := t.Context(), oidctest.New(t)
	_, err := via.admin.CreateUser(ctx, "job", admin.UserRequest{NoKey: true,
		AccessChange: admin.AccessChange{Grant: []admin.Grant{{Bucket: encryptedBucket}}}})
	must.Succeed(t, err)
	_, err = via.admin.PutProvider(ctx, "cluster", admin.ProviderRequest{Issuer: issuer.URL, Audiences: []string{oidctest.Audience}, Keys: issuer.Keys()})
	must.Succeed(t, err)
	_, err = via.admin.PutRole(ctx, roleName, admin.RoleRequest{Provider: "cluster", User: "job", Subjects: []string{"pod-*"},
		Claims: []admin.Claim{{Name: "team", Value: "storage"}}, MaxSessionSeconds: 7200})
	must.Succeed(t, err)
	token := func(subject, team string) string {
		return issuer.Token(subject, map[string]any{"team": team, "exp": farFuture().Unix()})
	}
	return map[string]string{"valid": token("pod-1", "storage"), "other subject": token("vm-1", "storage"), "other claim": token("pod-1", "sales")}
}

// assumeRole returns an option for the requests of a new session.
func assumeRole(t *testing.T, via *node, token string) (func(*s3.Options), error) {
	out, err := sts.New(sts.Options{BaseEndpoint: new(via.S3()), Region: region}).AssumeRoleWithWebIdentity(t.Context(),
		&sts.AssumeRoleWithWebIdentityInput{RoleArn: new(roleName), RoleSessionName: new("compat"), WebIdentityToken: &token})
	if err != nil {
		return nil, fmt.Errorf("assume the role through %s (%s): %w", via.Name, via.version, err)
	}
	session := credentials.NewStaticCredentialsProvider(*out.Credentials.AccessKeyId, *out.Credentials.SecretAccessKey, *out.Credentials.SessionToken)
	return func(o *s3.Options) { o.Credentials = session }, nil
}

func verifySession(t *testing.T, via *node, session func(*s3.Options)) {
	out, err := via.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: new(encryptedBucket), Key: new(sseKMS + "old/inline")}, session)
	must.Succeed(t, err)
	must.Succeed(t, out.Body.Close())
	_, err = via.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: new(defaultS3Bucket), Key: new("old/inline")}, session)
	wantCode(t, err, "AccessDenied")
}

func (f *level3) verifyRole(t *testing.T, via *node) {
	session, err := assumeRole(t, via, f.Tokens["valid"])
	must.Succeed(t, err)
	verifySession(t, via, session)
	for _, purpose := range []string{"other subject", "other claim"} {
		_, err := assumeRole(t, via, f.Tokens[purpose])
		wantCode(t, err, "AccessDenied")
	}
}
