package e2e

import (
	"errors"
	"strings"
	"testing"

	goclient "objstore/client"
	"objstore/internal/test/must"
)

// Responses repeat the key, with character references that XML 1.0 parsers reject.
func TestGoClientHandlesKeysThatXMLCannotHold(t *testing.T) {
	t.Parallel()
	const bucket, content = "keys", "content"
	c, ctx := startCluster(t, options{args: []string{"--nodes", "1"}}), t.Context()
	cl, err := goclient.New(goclient.Config{Endpoint: c.Nodes[0].S3, AccessKey: c.AccessKey, SecretKey: c.SecretKey, HTTPOnly: true})
	must.Succeed(t, err)
	defer cl.Close()
	buffer, err := cl.Alloc(len(content))
	must.Succeed(t, err)
	defer buffer.Close()
	must.Succeed(t, cl.CreateBucket(ctx, bucket))

	allControls := "\x7f"
	for r := rune(1); r < ' '; r++ {
		allControls += string(r)
	}
	for _, key := range []string{allControls, "\ufffe\uffff", "&#x1;"} {
		var refusal *goclient.Error
		if _, err := cl.Get(ctx, bucket, key, buffer, 0, 0); !errors.As(err, &refusal) || refusal.Code != "NoSuchKey" {
			t.Errorf("GET of the missing key %q: %v, want NoSuchKey", key, err)
		}
		upload, err := cl.StartUpload(ctx, bucket, key)
		must.Succeed(t, err)
		copy(buffer.Bytes(), content)
		part, _, err := cl.PutPart(ctx, bucket, key, upload, 1, buffer, len(content))
		must.Succeed(t, err)
		etag, err := cl.Complete(ctx, bucket, key, upload, []goclient.Part{part})
		must.Succeed(t, err)

		clear(buffer.Bytes())
		result, err := cl.Get(ctx, bucket, key, buffer, 0, 0)
		must.Succeed(t, err)
		if got := string(buffer.Bytes()[:result.Bytes]); got != content || result.ETag != strings.Trim(etag, `"`) {
			t.Errorf("%q holds %q with ETag %q, want %q with ETag %q", key, got, result.ETag, content, etag)
		}
	}
}
