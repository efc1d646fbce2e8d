package apps

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

func TestOpenTofuCreatesChangesAndDestroysABucket(t *testing.T) {
	testcluster.Soak(t)
	if !testcluster.Isolate(t) { // the provider has default endpoints for hundreds of AWS services
		return
	}
	f := newFixture(t, startCluster(t), "opentofu")
	tofu := testenv.AppTool(f, "opentofu/bin/tofu")
	config := must.ReadFile(f, f.script("bucket.tf"))
	f.writeTree(".", tree{"bucket.tf": config})
	f.becomeUser("--policy", "own-buckets")
	hook := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer hook.Close()
	f.run(testcluster.MustBinary(f), "admin", "target", "add", "ingest", "--webhook", hook.URL, "--user", f.bucket,
		"--dir", f.cluster.Nodes[0].Data[0]+"/../..")
	f.env = append(f.env, "CHECKPOINT_DISABLE=1", "TF_CLI_ARGS=-no-color -input=false", "AWS_ENDPOINT_URL="+f.endpoint,
		"TF_VAR_endpoint="+f.endpoint, "TF_VAR_bucket="+f.bucket)
	f.run(tofu, "init", "-plugin-dir", testenv.AppTool(f, "opentofu/plugins"))
	for _, team := range []string{"vision", "speech"} {
		f.run(tofu, "apply", "-auto-approve", "-var", "team="+team)
		tags, err := f.verifier.GetBucketTagging(f.Context(), &s3.GetBucketTaggingInput{Bucket: &f.bucket})
		f.check(err)
		if len(tags.TagSet) != 1 || *tags.TagSet[0].Value != team {
			t.Fatalf("the bucket has the tags %+v, want team=%s", tags.TagSet, team)
		}
		f.run(tofu, "plan", "-detailed-exitcode", "-var", "team="+team) // fails unless the plan is empty
	}
	f.requireTree(f.readObjects(""), tree{"public/hello": []byte("hello")})
	if got := f.head("public/hello").ServerSideEncryption; got != "aws:kms" {
		t.Errorf("the object has the encryption %q, want the bucket's", got)
	}
	f.run(tofu, "destroy", "-auto-approve")
	f.requireBucketDeleted()
}
