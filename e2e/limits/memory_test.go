package limits

import (
	"bufio"
	"cmp"
	"io"
	"maps"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// promisedMiB is the memory of a dev node in docs/testing.md.
const promisedMiB = 512

// flood sends the requests at once. It reads only the head of each answer, and keeps every
// connection open until the last has one. It returns their statuses; 0 stands for a connection that
// the node closed or gave up.
func flood(t *testing.T, requests []*http.Request) []int {
	t.Helper()
	conns, statuses := make([]net.Conn, len(requests)), make([]int, len(requests))
	var writers, readers sync.WaitGroup
	defer writers.Wait()
	for i, req := range requests {
		conn, err := dial(req)
		must.Succeed(t, err)
		defer conn.Close()
		conns[i] = conn
	}
	for i, req := range requests {
		writers.Go(func() { _ = req.Write(conns[i]) }) // the node may refuse it half-way
		readers.Go(func() {
			if res, err := http.ReadResponse(bufio.NewReader(conns[i]), req); err == nil && !timedOut(res) {
				statuses[i] = res.StatusCode
			}
		})
	}
	readers.Wait()
	return statuses
}

func turnedAway(status int) bool {
	return status == 0 || status == http.StatusServiceUnavailable || status == http.StatusTooManyRequests
}

// checkPeak fails if the node has reached promisedMiB since the last call.
func (n *node) checkPeak(t *testing.T) {
	t.Helper()
	peak := n.peakMiB(t)
	t.Logf("peak of %d MiB", peak)
	if peak >= promisedMiB {
		t.Errorf("the node used %d MiB, expected less than %d", peak, promisedMiB)
	}
}

// timedOut reports whether a body came too slowly, as it can on a busy machine.
func timedOut(res *http.Response) bool {
	if res.StatusCode != http.StatusBadRequest {
		return false
	}
	body, err := io.ReadAll(io.LimitReader(res.Body, 256))
	return err == nil && strings.Contains(string(body), "RequestTimeout")
}

// checkMemory floods each route in turn. The node must serve some of the requests, may turn the
// others away, and must stay below promisedMiB.
func checkMemory(t *testing.T, n *node, users []user, routes []route) {
	for _, r := range routes {
		t.Run(r.name, func(t *testing.T) {
			if !r.inCI {
				testcluster.Soak(t)
			}
			send := r.prepare(t, n)
			// Nearly one for each request slot, or enough that their bodies alone would break the promise.
			count := testcluster.SoakSize(96, cmp.Or(r.callers, 480))
			requests := make([]*http.Request, min(count, 1+promisedMiB<<20/int(1+send(users[0]).ContentLength)))
			for i := range requests {
				requests[i] = send(users[i%len(users)])
			}
			counts := map[int]int{}
			for _, status := range flood(t, requests) {
				counts[status]++
			}
			t.Logf("answers by status: %v", counts)
			n.checkPeak(t)
			maps.DeleteFunc(counts, func(status, _ int) bool { return status != r.status && turnedAway(status) })
			if r.conflicts {
				delete(counts, http.StatusConflict)
			}
			if counts[r.status] == 0 || len(counts) > 1 {
				status, body, err := n.do(send(users[0]))
				t.Errorf("expected status %d; one more request got %d, %v: %.400s", r.status, status, err, body)
			}
		})
	}
}

func TestS3RoutesStayWithinTheNodesMemory(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	checkMemory(t, n, n.addUsers(t, "team", 16, "s3-admin"), s3Routes(t))
}

// These bodies are read before any key in them can be authorized.
func TestUsersWithoutRightsCannotExhaustMemory(t *testing.T) {
	t.Parallel()
	post := func(query, body string) func(*testing.T, *node) sender {
		return func(t *testing.T, n *node) sender {
			return n.signed(request{method: http.MethodPost, path: n.emptyBucket(t, "private"), query: query, body: []byte(body)})
		}
	}
	const refused, answered = http.StatusBadRequest, http.StatusOK
	n := startNode(t)
	checkMemory(t, n, n.addUsers(t, "nobody", 4), []route{
		{name: "attributes", status: refused, inCI: true,
			prepare: post("delete", "<Delete "+strings.Repeat(`a="" `, 400_000)+"/>")},
		{name: "empty objects", status: refused, inCI: true,
			prepare: post("delete", "<Delete>"+strings.Repeat("<Object/>", 159_000)+"</Delete>")},
		{name: "denied deletions", status: answered, prepare: post("delete", deleteXML())},
		{name: "denied batch", status: answered, prepare: post("objstore-batch", batchJSON(`\u0001`))},
		{name: "batch of one long key", status: answered,
			prepare: post("objstore-batch", `{"entries":[{"key":"`+strings.Repeat("k", 8_000_000)+`"}]}`)},
	})
}
