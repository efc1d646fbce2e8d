package e2e

import (
	"bytes"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

func TestABenchmarkDestroysOnlyItsOwnObjects(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: patientEnv()})
	cl, body := c.sdk(c.node("n1"), 5), []byte("the only copy")
	createBucket(t, cl, "data")
	own := []string{"a & b/0000000001", "c/get-1024-0", "notes/readme"}
	for _, key := range own {
		must.Succeed(t, putObject(t, cl, "data", key, body))
	}
	line := func(command, prefix string) []string {
		return append(strings.Fields(command), "--bucket", "data", "--prefix", prefix, "--dir", c.dir)
	}
	const (
		bench     = "bench --size 1KiB --objects 2 --concurrency 1 --duration 10ms --op "
		rdmaBench = "rdma-bench --via http --sizes 1KiB --concurrency 1 --count 1 --op get"
	)
	c.expectFailure(own[0], line(bench+"put", "a & b/")...)
	c.expectFailure(own[0], line(bench+"head --no-prepare", "a & b/")...)
	c.expectFailure(own[1], line(rdmaBench, "c/")...)
	c.run(line(bench+"list --no-prepare --keep", "a & b/")...)

	// Beside other keys, a run may keep its objects, and later runs may overwrite and delete them.
	for _, command := range []string{bench + "get --keep", bench + "put --keep", rdmaBench, bench + "head --no-prepare"} {
		c.run(line(command, "notes/")...)
	}
	list, err := cl.ListObjectsV2(testwait.Context(t, patience.Limit), &s3.ListObjectsV2Input{Bucket: aws.String("data")})
	must.Succeed(t, err)
	var keys []string
	for _, object := range list.Contents {
		keys = append(keys, *object.Key)
		if err := readBack(t, cl, "data", *object.Key, digestBytes(body)); err != nil {
			t.Error(err)
		}
	}
	if !slices.Equal(keys, own) {
		t.Errorf("the bucket has %q, want %q", keys, own)
	}
}

func TestABackupReplacesNoneOfAnotherCluster(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nightly.backup")
	backUp := func(c *cluster) []string {
		return []string{"admin", "backup", file, "--force", "--key-file", c.backupKey(), "--dir", c.dir}
	}
	lost := startCluster(t, options{env: patientEnv()})
	lost.run(backUp(lost)...)
	lost.stop()
	only := readLog(file)

	recreated := startCluster(t, options{env: patientEnv()})
	recreated.expectFailure("is a backup of cluster", backUp(recreated)...)
	if len(only) == 0 || !bytes.Equal(readLog(file), only) {
		t.Error("the first cluster's backup was replaced")
	}
}
