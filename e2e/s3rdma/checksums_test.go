package s3rdma

import (
	"bytes"
	"context"
	"os/exec"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// TestLaterChecksumsAgreeWithTheAWSCRT stores objects with boto3, whose xxHash is the reference
// implementation. It then moves them over RDMA.
func TestLaterChecksumsAgreeWithTheAWSCRT(t *testing.T) {
	python := testcluster.Python(t, "boto3", "awscrt", "s3fs") // s3fs selects the pinned boto3
	const n = 5<<20 + 1000
	c, body := start(t, 1), random(testrand.Stream(t), n)
	cl := c.client(0, nil)
	c.bucket(cl, "bucket")
	ctx, cancel := context.WithTimeout(t.Context(), hangs)
	defer cancel()
	cmd := exec.CommandContext(ctx, python, "testdata/boto3_checksums.py")
	var stderr bytes.Buffer
	cmd.Env = withoutAdapter(t, c.pythonEnv())
	cmd.Stdin = bytes.NewReader(body)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil || bytes.Count(out, []byte("\n")) != 5 {
		t.Fatalf("%v: %s%s", err, out, &stderr)
	}

	b := c.buffer(cl, n)
	for line := range strings.Lines(string(out)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		header, key := "x-amz-checksum-"+strings.ToLower(name), name+"/whole"
		clear(b.Bytes())
		if res, err := cl.Get(ctx, "bucket", key, b, 0, 0); err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
			t.Fatalf("GET of %s: %+v, %v", key, res, err)
		}
		if a := c.do("PUT", "/bucket/"+key, c.token(b, 0, n-1), header, value); a.status != 400 {
			t.Errorf("PUT of other bytes with %s: %v", name, a)
		}
		if a := c.do("PUT", "/bucket/"+key, c.token(b, 0, n), header, value); a.status != 200 || a.bytes() != n {
			t.Errorf("PUT with %s: %v", name, a)
		}
		clear(b.Bytes())
		if _, _, err := cl.GetBatch(ctx, "bucket", []client.BatchEntry{{Key: key}}, b); err != nil || !bytes.Equal(b.Bytes(), body) {
			t.Errorf("batch of %s: %v", key, err)
		}
	}
}
