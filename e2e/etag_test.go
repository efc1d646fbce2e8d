package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// storeAndFetch is what a client compares ETags in: uploads, whole and in parts, a copy, and downloads.
func storeAndFetch(t *testing.T, cl client, bucket string, files []material) {
	check := func(what string, err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("%s: %v", what, err)
		}
	}
	check("make bucket", made(cl.makeBucket(bucket)))
	got := filepath.Join(t.TempDir(), "got")
	fetch := func(key string, want digest) {
		t.Helper()
		check("download "+key, cl.download(bucket, key, got))
		f, err := os.Open(got)
		check("download "+key, err)
		d, err := digestOf(f)
		check("download "+key, errorsOf(err, f.Close(), os.Remove(got)))
		if d != want {
			t.Fatalf("download %s: read %s, expected %s", key, d, want)
		}
	}
	for _, f := range files {
		check("upload "+f.key, cl.upload(bucket, f.key, f.path))
		fetch(f.key, f.digest)
	}
	check("copy", cl.copy(bucket, files[0].key, "copy"))
	fetch("copy", files[0].digest)
}

// TestClientsThatCheckETagsWorkWithFastOnes drives the clients that compare ETags with MD5s of their own.
func TestClientsThatCheckETagsWorkWithFastOnes(t *testing.T) {
	t.Parallel()
	files := makeMaterial(t, bigSize)
	c := startCluster(t, options{env: append(patientEnv(), "OBJ_S3_ETAG=fast")})
	reader := c.sdk(c.Nodes[0], 3)
	odd := files[2]
	clis := 0
	for _, m := range clientMakers(t) {
		switch {
		case m.name == "aws-sdk-js" || m.name == "aws-sdk-go-v2":
			continue // look at no ETag
		case strings.HasPrefix(m.name, "aws-cli"):
			if clis++; clis > 1 {
				continue // one is slow enough
			}
		}
		t.Run(m.name, func(t *testing.T) {
			testcluster.Soak(t) // CI runs the two strictest clients below
			begin := time.Now()
			cl := m.make(t, c, c.Nodes[1])
			bucket := "fast-" + strings.ToLower(strings.ReplaceAll(m.name, "_", "-"))
			storeAndFetch(t, cl, bucket, files[2:])
			t.Logf("took %s", time.Since(begin).Round(time.Millisecond))
		})
	}
	bucket := "fast"
	cmd := newS3cmd(t, c, c.Nodes[2]).(*s3cmd)
	if err := made(cmd.makeBucket(bucket)); err != nil {
		t.Fatal(err)
	}
	t.Run("s3cmd warns of nothing", func(t *testing.T) {
		log, err := outputOf(command("sh", "-c", `exec s3cmd --config "$0" --no-progress --check-md5 put "$1" "$2" 2>&1`, cmd.conf, odd.path, "s3://"+bucket+"/odd"))
		if err != nil || strings.Contains(log, "WARNING") {
			t.Errorf("%v\n%s", err, log)
		}
		h, err := reader.HeadObject(testwait.Context(t, time.Minute), &s3.HeadObjectInput{Bucket: &bucket, Key: new("odd")})
		if err != nil || !regexp.MustCompile(`^"[0-9a-f]{32}-1"$`).MatchString(*h.ETag) {
			t.Errorf("the object's ETag is %+v, %v: not what this test is about", h, err)
		}
	})
	t.Run("rclone compares MD5s where it sent them", func(t *testing.T) {
		r := newRclone(t, c, c.Nodes[3]).(*rclone)
		r.change(t, "provider = Other", "provider = Minio") // checks ETags of uploads in parts
		for _, f := range files[2:] {
			if err := r.upload(bucket, f.key, f.path); err != nil {
				t.Fatal(err)
			}
		}
		sums, err := r.run("md5sum", "s:"+bucket+"/folder")
		want, err2 := outputOf(command("md5sum", odd.path))
		if err != nil || err2 != nil || len(sums) < 32 || sums[:32] != want[:32] {
			t.Errorf("rclone md5sum: %q, %v; expected %q, %v", sums, err, want, err2)
		}
	})
}
