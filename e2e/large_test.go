package e2e

import (
	"fmt"
	"testing"

	"objstore/internal/test/testcluster"
)

func TestTwentyFourNodesFormAndServe(t *testing.T) {
	testcluster.Soak(t)
	const nodes = 24
	c := startCluster(t, options{nodes: nodes, env: []string{"OBJ_META_GROUPS=8", "OBJ_REPAIR_AGE=1s"}})
	var buckets []*stored
	for i := range 4 {
		s := newStored(t, c, fmt.Sprint("bucket-", i))
		s.put("object")
		buckets = append(buckets, s)
	}
	info := buckets[0].healthyMeansWhole()
	if len(info.Nodes) != nodes || len(info.Groups[0].Members) != nodes {
		t.Errorf("%d nodes, %d of them in group 0", len(info.Nodes), len(info.Groups[0].Members))
	}
	for i, n := range c.Nodes {
		buckets[i%len(buckets)].read(n)
	}
	c.kill("n2")
	c.kill("n17")
	for _, s := range buckets {
		s.read(c.node("n24"))
	}
}
