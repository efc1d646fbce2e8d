package e2e

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

func TestAHotObjectIsFetchedFewTimesAndNeverServedStale(t *testing.T) {
	t.Parallel()
	const readers = 32
	size := testcluster.SoakSize(6<<20, 64<<20)
	// The buffers are those of a server with two cores.
	c := startCluster(t, options{nodes: testcluster.SoakSize(4, 12), env: append(patientEnv(),
		"OBJ_GET_CACHE_BYTES=auto", "OBJ_PUT_BUFFER_BYTES=192MiB", "OBJ_GET_BUFFER_BYTES=128MiB", "OBJ_HEDGE_AFTER=1m")})
	gateway, writer := c.Nodes[0], c.sdk(c.Nodes[1], 3)
	createBucket(t, writer, "models")
	var key admin.Key
	must.Succeed(t, json.Unmarshal(c.run("admin", "user", "add", "rank", "--policy", "read-only", "--json", "--dir", c.dir), &key))
	reader := s3.New(c.sdk(gateway, 1).Options(), func(o *s3.Options) {
		o.Credentials = credentials.NewStaticCredentialsProvider(key.AccessKey, key.Secret, "")
	})
	refusal := func(cl *s3.Client, code string) error {
		_, err := readDigest(t, cl, "models", "weights")
		if a, _ := answered(err); a.code != code {
			return fmt.Errorf("want %s, got error %w", code, err)
		}
		return nil
	}
	testwait.Await(t, "the gateway to know the user", func() error { return refusal(reader, "NoSuchKey") })
	metric := func(series string) float64 {
		value, err := nodeMetric(gateway, series)
		must.Succeed(t, err)
		return value
	}

	const remote = `objstore_shard_bytes_total{op="get",transport="tcp"}`
	for version := range uint64(2) { // the second replaces a cached object
		body := testrand.Bytes(size, 1, version)
		must.Succeed(t, putObject(t, writer, "models", "weights", body))
		want, before := digestBytes(body), metric(remote)
		var ranks errgroup.Group
		for range readers {
			ranks.Go(func() error { return readBack(t, reader, "models", "weights", want) })
		}
		must.Succeed(t, ranks.Wait())
		fetched := (metric(remote) - before) / float64(size)
		t.Logf("%d readers fetched the object %.2f times", readers, fetched)
		if fetched == 0 || fetched > 3 {
			t.Error("want at most 3 times")
		}
	}
	if metric("objstore_s3_cache_bytes") == 0 || metric("objstore_s3_cache_hit_bytes_total") == 0 {
		t.Error("the metrics show no cached data")
	}

	c.run("admin", "key", "remove", key.AccessKey, "--dir", c.dir)
	testwait.Await(t, "the key to be refused", func() error { return refusal(reader, "InvalidAccessKeyId") })
	_, err := writer.DeleteObject(t.Context(), &s3.DeleteObjectInput{Bucket: new("models"), Key: new("weights")})
	must.Succeed(t, err)
	must.Succeed(t, refusal(c.sdk(gateway, 1), "NoSuchKey"))
}
