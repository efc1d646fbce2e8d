package compat

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
)

// refusedPolicies has an example of each bucket policy that release 0.6 stores and this version
// refuses, by the name of its bucket. Each lets anyone read private/key, against its author's intent.
func refusedPolicies() map[string]string {
	const allow, objects = `"Effect":"Allow","Principal":"*",`, `"Action":"s3:GetObject","Resource":"ARN/*"`
	statements := map[string]string{
		"not-a-folder":  allow + `"Action":"s3:GetObject","NotResource":"ARN/private/"`,
		"not-a-bucket":  allow + `"Action":"s3:Get*","NotResource":"ARN"`,
		"stray-space":   allow + `"Action":"s3:GetObject","NotResource":"ARN/private/* "`,
		"double-slash":  allow + `"Action":"s3:GetObject","NotResource":"ARN//private/*"`,
		"url-encoded":   allow + `"Action":"s3:GetObject","NotResource":"ARN/private%2F*"`,
		"no-wildcard":   allow + objects + `,"Condition":{"StringNotEquals":{"aws:UserAgent":"aws*"}}`,
		"absent-prefix": allow + objects + `,"Condition":{"StringNotLike":{"s3:prefix":"private/*"}}`,
		"denied-folder": allow + objects + `},{"Effect":"Deny","Principal":"*","Action":"s3:*","Resource":"ARN/private/"`,
	}
	for bucket, statement := range statements {
		statements[bucket] = fmt.Sprintf(`{"Version":"2012-10-17","Statement":[{%s}]}`, strings.ReplaceAll(statement, "ARN", "arn:aws:s3:::"+bucket))
	}
	return statements
}

const (
	refusedIdentityPolicy = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"s3:*","NotResource":"arn:aws:s3:::data/private/"}}`
	// namingPolicy gives rights to a user who does not exist.
	namingPolicy = `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Principal":{"AWS":"arn:aws:iam:::user/former"},` +
		`"Action":"s3:GetObject","Resource":"arn:aws:s3:::naming/*"}}`
)

func (m manifest) storeRefusedPolicies(t *testing.T, via *node) {
	ctx, policies := t.Context(), refusedPolicies()
	policies["naming"] = namingPolicy
	for bucket, document := range policies {
		m.writer(t, via, bucket).put("private/key", 10)
		_, err := via.s3.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: &document})
		must.Succeed(t, err)
	}
	must.Succeed(t, via.admin.PutPolicy(ctx, "all-but-private", []byte(refusedIdentityPolicy)))
	_, err := via.admin.CreateUser(ctx, "early", admin.UserRequest{AcceptBuckets: []string{"naming"}}) // the release ignores that
	must.Succeed(t, err)
}

// verifyRefusedPolicies requires that the stored policies keep their text and their effect, and that
// only the release stores them again.
func verifyRefusedPolicies(t *testing.T, via *node) {
	ctx, refuses := t.Context(), via.version == current
	for bucket, document := range refusedPolicies() {
		stored, err := via.s3.GetBucketPolicy(ctx, &s3.GetBucketPolicyInput{Bucket: &bucket})
		must.Succeed(t, err)
		if *stored.Policy != document {
			t.Errorf("the policy of %s is now %s", bucket, *stored.Policy)
		}
		_, err = via.s3.HeadObject(ctx, &s3.HeadObjectInput{Bucket: &bucket, Key: new("private/key")}, func(o *s3.Options) { o.Credentials = nil })
		must.Succeed(t, err)
		_, err = via.s3.PutBucketPolicy(ctx, &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: &document})
		wantCode(t, err, map[bool]string{true: "MalformedPolicy"}[refuses])
	}
	if err := via.admin.PutPolicy(ctx, "all-but-private", []byte(refusedIdentityPolicy)); (err != nil) != refuses {
		t.Errorf("storing the identity policy through %s: %v", via.Name, err)
	}
	if refuses {
		via.expectFailure(t, "--accept-bucket naming", "user", "add", "former")
		_, err := via.admin.CreateUser(ctx, "former", admin.UserRequest{AcceptBuckets: []string{"naming"}})
		must.Succeed(t, err)
		must.Succeed(t, via.admin.DeleteUser(ctx, "former"))
		via.expectOutput(t, "private/*", "policy", "show", "all-but-private")
	}
}
