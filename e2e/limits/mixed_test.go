package limits

import (
	"net/http"
	"slices"
	"testing"

	"objstore/internal/test/testcluster"
)

// Each route alone fills only some of the node's budgets. These together fill all of them.
func TestAllPortsAtOnceStayWithinTheNodesMemory(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	n := startNode(t)
	users := append(n.addUsers(t, "team", 15, "admin", "s3-admin"), n.root)
	all := slices.Concat(s3Routes(t), adminRoutes(t, n), consoleRoutes(t, n, users...))
	n.fillDirectory(t)
	var routes []route
	var senders []sender
	for _, name := range []string{"PutObject", "GetObject", "BatchGetObjects", "ListObjectVersions",
		"ListObjectsWithMetadata", "PutBucketLifecycleConfiguration", "PostObject",
		"GET_v1_identities", "GET objects", "POST bucket-policy", "GET download"} {
		i := slices.IndexFunc(all, func(r route) bool { return r.name == name })
		if i < 0 {
			t.Fatalf("there is no route %q", name)
		}
		routes, senders = append(routes, all[i]), append(senders, all[i].prepare(t, n))
	}
	var requests []*http.Request
	for _, u := range slices.Repeat(users, 4) {
		for _, send := range senders {
			requests = append(requests, send(u))
		}
	}
	n.checkPeak(t)

	// Strangers take most of the remaining connections.
	stall(t, n.Nodes[0].S3, []byte(largestHead()), 1500)
	stall(t, n.Nodes[0].Admin, []byte(largestHead()), 700)
	served := map[string]int{}
	for i, status := range flood(t, requests) {
		if r := routes[i%len(routes)]; status == r.status {
			served[requests[i].Host]++
		} else if !turnedAway(status) {
			t.Errorf("%s: status %d, expected %d", r.name, status, r.status)
		}
	}
	t.Logf("served, by port: %v", served)
	if len(served) != 2 {
		t.Error("a port served nothing")
	}
	n.checkPeak(t)
}
