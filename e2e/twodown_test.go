package e2e

import (
	"fmt"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
)

// With three replicas, any two of six nodes hold the majority of some metadata group.
func TestSixNodesServeEveryByteWithTwoDown(t *testing.T) {
	t.Parallel()
	const buckets = 32 // two in each metadata group
	s := testrand.Seed(t)
	c := startCluster(t, options{args: []string{"--nodes", "6"}})
	writer := c.sdk(c.node("n3"), 5)
	want := map[[2]string]digest{}
	for i := range buckets {
		bucket := fmt.Sprint("bucket-", i)
		createBucket(t, writer, bucket)
		for key, size := range map[string]int{"inline": 1000 + i, "coded": 200_000 + i} {
			body := testrand.Bytes(size, s, uint64(size))
			must.Succeed(t, putObject(t, writer, bucket, key, body))
			want[[2]string{bucket, key}] = digestBytes(body)
		}
	}
	c.waitRepaired()

	c.kill("n1") // the first two voters of group 0
	c.kill("n2")
	reader := c.sdk(c.node("n6"), 5)
	for name, sum := range want {
		must.Succeed(t, readBack(t, reader, name[0], name[1], sum))
	}
	createBucket(t, reader, "group-0-has-a-quorum")
}
