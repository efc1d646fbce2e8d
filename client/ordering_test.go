package client

import (
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/s3/rdma"
)

// changingNode answers as one kind of server at a time, and records the ordering of each request.
type changingNode struct {
	mu   sync.Mutex
	kind string // current, declining or foreign
	seen []string
}

func (n *changingNode) serve(w http.ResponseWriter, r *http.Request) {
	n.mu.Lock()
	defer n.mu.Unlock()
	ordering := "strict"
	if r.Header.Get(closingReadHeader) == rdma.ClosingReadRequired {
		ordering = "relaxed"
	}
	n.seen = append(n.seen, ordering)
	switch {
	case n.kind == "current":
		succeed(w, r)
	case n.kind == "declining" && ordering != "strict":
		w.Header().Set(replyHeader, "501")
		w.WriteHeader(http.StatusNotImplemented)
		fmt.Fprintf(w, "<Error><Code>NotImplemented</Code><Reason>%s</Reason></Error>", rdma.ReasonForeignHeaders)
	default:
		w.Header().Set(replyHeader, "200")
		w.Header().Set(bytesHeader, "1")
	}
}

// expect reads from a server of that kind. The buffer must end with the last request's ordering.
func (n *changingNode) expect(t *testing.T, b *Buffer, kind, requests string) {
	t.Helper()
	n.mu.Lock()
	n.kind, n.seen = kind, nil
	n.mu.Unlock()
	res, err := b.region.c.Get(t.Context(), "bucket", "key", b, 0, 0)
	n.mu.Lock()
	defer n.mu.Unlock()
	if got := strings.Join(n.seen, " "); err != nil || !res.RDMA || got != requests {
		t.Fatalf("a %s server got %q, expected %q: %+v, %v", kind, got, requests, res, err)
	}
	if relaxed := lastingMR(b).Relaxed(); relaxed != strings.HasSuffix(requests, "relaxed") {
		t.Fatalf("after %q, the buffer is relaxed: %t", requests, relaxed)
	}
}

func TestReadsUseRelaxedMemoryOnlyWithTheClosingRead(t *testing.T) {
	for _, lacking := range []string{"declining", "foreign"} {
		n := &changingNode{}
		c := clientOf(t, Config{}, n.serve)
		b, other := bufferOf(t, c, 100), bufferOf(t, c, 100)
		first := lastingMR(b)
		n.expect(t, b, "current", "relaxed")
		if lastingMR(b) != first {
			t.Error("the buffer was registered again without need")
		}
		n.expect(t, b, lacking, "relaxed strict")
		n.expect(t, other, lacking, "strict")
		n.expect(t, b, "current", "strict")

		c.ordering.lacking.Store(new(time.Now().Add(-rememberFor)))
		n.expect(t, b, "current", "strict")
		n.expect(t, b, "current", "relaxed")
	}
}

func TestRelaxedOrderingCanBeTurnedOff(t *testing.T) {
	n := &changingNode{}
	n.expect(t, bufferOf(t, clientOf(t, Config{StrictOrdering: true}, n.serve), 100), "current", "strict")
}

func TestTheCallersTokensNameStrictMemoryAndStayValid(t *testing.T) {
	n := &changingNode{}
	b := bufferOf(t, clientOf(t, Config{}, n.serve), 100)
	before, err := b.Token(0, 100)
	must(t, err)
	n.expect(t, b, "current", "strict")
	if after, err := b.Token(0, 100); err != nil || after != before {
		t.Errorf("the token %s has become %s, %v", before, after, err)
	}
}

func TestAReadGoesOverHTTPIfItsBufferCannotBeMadeStrict(t *testing.T) {
	c := clientOf(t, Config{}, succeed)
	b := bufferOf(t, c, 100)
	c.ordering.observe(false)
	injectFault(t, "nopin any 12 -1")
	if res, err := c.Get(t.Context(), "bucket", "key", b, 0, 0); err != nil || res.RDMA {
		t.Errorf("%+v, %v", res, err)
	}
}
