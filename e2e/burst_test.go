package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// A burst makes every read late. Hedges and new connections must not turn that into an overload.
func TestAJumpInClientsCausesNoErrorsAndFewHedges(t *testing.T) {
	testcluster.Soak(t) // a node that other tests starve is slow, and rightly hedged
	const (
		nodes, getsPerClient  = 12, 40
		bucket, objects, size = "burst", 24, 112 << 10
		before, after         = 24, 256
		hedgesSeries          = `objstore_cluster_events_total{event="hedged"}`
	)
	c := startCluster(t, options{nodes: nodes, defaults: true, env: []string{"OBJ_GET_CACHE_BYTES=0"}})
	rc := newRawClient(c, patience.Limit)
	defer rc.close()
	makeRawBucket(t, rc, c.Nodes[0].S3, bucket)
	bodies := make([][]byte, objects)
	for i := range bodies {
		bodies[i] = testrand.Bytes(size, 1, uint64(i))
		if a := rc.settled(t, c.Nodes[i%nodes].S3, http.MethodPut, bucket, fmt.Sprint(i), bodies[i]); a.status != http.StatusOK {
			t.Fatalf("PUT: %d: %s", a.status, a.body)
		}
	}
	load := func(clients int) (hedgesSoFar float64) {
		var running errgroup.Group
		for client := range clients {
			running.Go(func() error {
				for i := range getsPerClient {
					key := (client/nodes + client + i) % objects
					a, err := rc.do(t.Context(), c.Nodes[client%nodes].S3, http.MethodGet, bucket, fmt.Sprint(key), "", nil)
					if err != nil {
						return err
					}
					if a.status != http.StatusOK || !bytes.Equal(a.body, bodies[key]) {
						return fmt.Errorf("GET with %d clients: status %d: %q", clients, a.status, tail(a.body, 600))
					}
				}
				return nil
			})
		}
		must.Succeed(t, running.Wait())
		hedges, err := c.metric(hedgesSeries)
		must.Succeed(t, err)
		return hedges
	}
	earlier := load(before)
	perGet := (load(after) - earlier) / float64(after*getsPerClient)
	t.Logf("%.4f hedges per GET", perGet)
	if perGet > 0.05 {
		t.Error("want at most 0.05 hedges per GET")
	}
}
