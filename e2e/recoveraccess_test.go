package e2e

import (
	"net/http"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/sts"

	"objstore/admin"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

// backedUpAccess is the part of a restore scenario that follows users, keys, policies and roles. It uses the buckets of fillBuckets.
type backedUpAccess struct {
	operator
	root, alice, disabled, later admin.Key
	issuer                       *oidctest.Issuer
}

// giveAccess lets alice write to one bucket by each kind of right. A bucket policy denies her the fourth.
func giveAccess(t *testing.T, c *cluster) *backedUpAccess {
	a := &backedUpAccess{operator: operator{cluster: c, t: t}}
	a.input(`{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:PutObject","Resource":"arn:aws:s3:::bucket-1/*"}}`).admin(0, "policy put writers -")
	a.admin(0, "group add team --policy writers")
	a.alice = a.newKey("user add alice --group team --bucket bucket-0,bucket-3 --access read-write")
	a.disabled = a.newKey("key create alice")
	a.admin(0, "key disable "+a.disabled.AccessKey)
	for bucket, effect := range map[string]string{"bucket-2": "Allow", "bucket-3": "Deny"} {
		_, err := c.sdk(c.Nodes[0], 3).PutBucketPolicy(testwait.Context(t, patience.Limit), &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: aws.String(
			`{"Version":"2012-10-17","Statement":{"Effect":"` + effect + `","Principal":{"AWS":"arn:aws:iam:::user/alice"},"Action":"s3:PutObject",` +
				`"Resource":"arn:aws:s3:::` + bucket + `/*"}}`)})
		must.Succeed(t, err)
	}
	a.issuer = oidctest.New(t)
	a.input(a.issuer.Keys()).admin(0, "provider put k8s --keys-file - --issuer "+a.issuer.URL)
	a.admin(0, "role put job --provider k8s --user alice --subject pod")
	a.root = a.newKey("key rotate-root --keep-old") // the scenario's S3 clients have the old key
	return a
}

// change makes the changes that the backup lacks.
func (a *backedUpAccess) change() {
	a.admin(0, "user remove alice")
	a.admin(0, "provider remove k8s")
	a.later = a.newKey("user add later --policy read-write")
}

// checkRestored expects the rights at the time of the backup, and a usable root key on the coordinator.
func (a *backedUpAccess) checkRestored(coordinator node) {
	a.admin(2, "key remove "+a.root.AccessKey+" --dir "+coordinator.Data[0], "signed with that key")
	a.admin(0, "user show alice --dir "+coordinator.Data[0], "groups +team")
	for _, bucket := range []string{"bucket-0", "bucket-1", "bucket-2"} {
		a.put(http.StatusOK, a.alice, bucket)
	}
	a.put(http.StatusForbidden, a.alice, "bucket-3")
	a.put(http.StatusForbidden, a.disabled, "bucket-0")
	a.put(http.StatusForbidden, a.later, "bucket-0")
	_, err := sts.New(sts.Options{BaseEndpoint: &a.Nodes[0].S3, Region: a.Region}).AssumeRoleWithWebIdentity(
		testwait.Context(a.t, patience.Limit), &sts.AssumeRoleWithWebIdentityInput{
			RoleArn: new("job"), RoleSessionName: new("restored"), WebIdentityToken: new(a.issuer.Token("pod", nil))})
	must.Succeed(a.t, err)
}
