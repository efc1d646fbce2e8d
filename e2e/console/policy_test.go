package console

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
)

// statement returns a bucket policy with one statement about everyone.
func statement(effect, action, resource string) string {
	return fmt.Sprintf(`{"Version": "2012-10-17", "Statement": [
  {"Effect": %q, "Principal": "*", "Action": %q, "Resource": %q}]}`, effect, action, "arn:aws:s3:::"+resource)
}

func (c *cluster) putPolicy(t *testing.T, bucket, document string) {
	t.Helper()
	_, err := c.s3(c.root()).PutBucketPolicy(t.Context(), &s3.PutBucketPolicyInput{Bucket: &bucket, Policy: &document})
	must.Succeed(t, err)
}

func TestEditABucketPolicy(t *testing.T) {
	const bucket = "policy-editor"
	c := sharedCluster(t)
	c.addBucket(t, bucket)
	b := c.signIn(t, c.root())
	save := func(document string, status int) {
		t.Helper()
		b.Fill("[name=document]", document)
		if got := b.Follow("#save"); got != status || fieldValue(b, "[name=document]") != document {
			t.Fatalf("saving %s has status %d, want %d, or lost the text:\n%s", document, got, status, b.Text("main"))
		}
	}
	requireStored := func(want string) {
		t.Helper()
		got, err := c.s3(c.root()).GetBucketPolicy(t.Context(), &s3.GetBucketPolicyInput{Bucket: new(bucket)})
		must.Succeed(t, err)
		if *got.Policy != want {
			t.Fatalf("the stored policy is %s, want %s", *got.Policy, want)
		}
	}
	b.Open(c.page("objects?bucket=" + bucket))
	b.Follow("#policy-tab")
	b.Screenshot("bucket-policy-none")
	save(strings.Replace(b.Text("#example"), "alice", "nobody-here", 1), http.StatusOK)
	requireShown(t, b, ".policy-warning", "nobody-here")
	b.Screenshot("bucket-policy-warning")
	save("\n"+statement("Deny", "s3:GetObjekt", bucket+"/</textarea><b>"), http.StatusBadRequest)
	requireShown(t, b, "#problem", "Nothing was changed", "s3:GetObjekt")
	save(statement("Deny", "s3:GetObject", bucket), http.StatusBadRequest)
	requireShown(t, b, "#problem", bucket+"/*")
	save("", http.StatusBadRequest)

	mine, theirs := statement("Allow", "s3:GetObject", bucket+"/<Error></Error>*"), statement("Deny", "s3:PutObject", bucket+"/*")
	c.putPolicy(t, bucket, theirs)
	save(mine, http.StatusConflict)
	requireShown(t, b, "#stored", "s3:PutObject")
	requireStored(theirs)
	b.Screenshot("bucket-policy-conflict")
	save(mine, http.StatusOK)
	requireShown(t, b, "#public", "public")
	requireStored(mine)

	c.putPolicy(t, bucket, theirs)
	b.Follow("#delete button")
	requireShown(t, b, "#problem", "Someone else")
	requireStored(theirs)
	b.Follow("#delete button")
	requireShown(t, b, "#none", "no policy")

	must.Succeed(t, c.admin(t).PutPolicy(t.Context(), "void-allow", []byte(`{"Version": "2012-10-17",
		"Statement": [{"Effect": "Allow", "Action": "s3:GetObject", "Resource": "arn:aws:s3:::data"}]}`)))
	b.Open(c.page("policy?name=void-allow"))
	requireShown(t, b, ".policy-warning", "data/*")
}
