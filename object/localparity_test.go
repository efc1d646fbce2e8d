package object

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// putWithLocalParity stores body until the gateway, node 1, holds a parity shard of it. It returns the key and the blob.
func putWithLocalParity(h *harness, body []byte) (string, *metadata.Blob) {
	h.t.Helper()
	h.nodes.Local = 1
	for n := range 200 {
		key := fmt.Sprint(n)
		h.put(key, body)
		b := h.blob(key)
		for i := int(b.K); i < int(b.K+b.M); i++ {
			if h.mem(b, i) == h.nodes.Node(1) {
				return key, b
			}
		}
	}
	h.t.Fatal("no placement group has a parity shard on node 1")
	return "", nil
}

// shardBytes returns the bytes read so far, by transport.
func (h *harness) shardBytes() map[string]int {
	h.bytes.Lock()
	defer h.bytes.Unlock()
	read := maps.Clone(h.bytes.m)
	maps.DeleteFunc(read, func(name string, _ int) bool { return name[len(name)-3:] != "get" })
	return read
}

func TestLocalParityReplacesOneRemoteShard(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 2, M: 2}, {K: 4, M: 2}} {
		for _, shardLen := range []int{8 << 10, 4 << 20} {
			inBubble(t, fmt.Sprint(p, " ", shardLen), func(t *testing.T) {
				h := newHarness(t, p, 0)
				body := randomBody(1, int(p.K)*shardLen)
				key, _ := putWithLocalParity(h, body)
				h.expect(key, body)
				want := map[string]int{"local get": shardLen, "tcp get": int(p.K-1) * shardLen}
				if got := h.shardBytes(); !maps.Equal(got, want) {
					t.Errorf("read %v, want %v", got, want)
				}
				if n := h.events.count(EventDegraded); n != 0 {
					t.Errorf("a healthy read was reported as degraded %d times", n)
				}
			})
		}
	}
}

// rdmaDialer reports that remote shards travel by RDMA.
type rdmaDialer struct{ shard.Dialer }

func (d rdmaDialer) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := d.Dialer.Endpoint(node, length)
	if transport == "tcp" {
		transport = "rdma"
	}
	return ep, transport
}

//test:race-soak
func TestLocalParityIsNotUsedWhereItCostsMore(t *testing.T) {
	const cell = 1 << 20
	body := randomBody(1, 8*cell)
	for _, c := range []struct {
		name   string
		off, n int64
		setUp  func(h *harness)
		want   map[string]int
	}{
		{"range in one cell", 0, cell, func(*harness) {}, map[string]int{"tcp get": cell}},
		{"range across two cells", cell / 2, cell, func(*harness) {}, map[string]int{"tcp get": cell}},
		{"RDMA", 0, 2 * cell, func(h *harness) { h.dial(rdmaDialer{h.nodes}) }, map[string]int{"rdma get": 2 * cell}},
		{"suspect drive", 0, 2 * cell, func(h *harness) { h.dead.Store(ident.Node(1), true) }, map[string]int{"tcp get": 2 * cell}},
		{"scarce memory", 0, 2 * cell, func(h *harness) {
			bulk := h.e.reader.Windows.Bulk
			h.t.Cleanup(occupy(bulk, bulk.Capacity()/4*3))
		}, map[string]int{"tcp get": 2 * cell}},
	} {
		inBubble(t, c.name, func(t *testing.T) {
			h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0)
			key, _ := putWithLocalParity(h, body)
			c.setUp(h)
			if got, err := h.read(key, c.off, c.n); err != nil || !bytes.Equal(got, body[c.off:c.off+c.n]) {
				t.Fatalf("read %d bytes, error %v", len(got), err)
			}
			if got := h.shardBytes(); !maps.Equal(got, c.want) {
				t.Errorf("read %v, want %v", got, c.want)
			}
		})
	}
}

//test:race-soak
func TestAReadWithLocalParitySurvivesAnyTwoFaults(t *testing.T) {
	p := erasure.Profile{K: 2, M: 2}
	body := randomBody(1, oneSlab)
	for _, first := range ailments {
		for _, second := range ailments {
			inBubble(t, first.name+" and "+second.name, func(t *testing.T) {
				for i := range p.N() {
					for j := range i {
						h := newHarness(t, p, 0, impatient)
						key, b := putWithLocalParity(h, body)
						first.apply(h, b, i)
						second.apply(h, b, j)
						h.expect(key, body)
					}
				}
			})
		}
	}
}

// The hedge for a late local parity shard reads the skipped data shard into the memory that decoding would write to.
func TestDecodingAvoidsTheMemoryOfAHedgeThatDoesNotEnd(t *testing.T) {
	inBubble(t, "2+2", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, impatient)
		body := randomBody(1, oneSlab)
		key, b := putWithLocalParity(h, body)
		local := slices.IndexFunc([]int{0, 1, 2, 3}, func(i int) bool { return h.mem(b, i) == h.nodes.Node(1) })
		skipped := (int(b.ID[len(b.ID)-1]) + local) % 2
		release := make(chan struct{})
		defer close(release)
		h.mem(b, local).SetFault(shardtest.Delay(40*time.Millisecond, shardtest.OpRead)) // late after 30 ms
		h.mem(b, skipped).SetFault(func(context.Context, shardtest.Call) error {
			<-release // ignores cancellation
			return oerr.Errorf("test", oerr.Unavailable, "released")
		})
		h.expect(key, body)
		if n := h.events.count(EventHedged); n != 1 {
			t.Errorf("%d hedged reads, want 1", n)
		}
	})
}

func TestAHedgeForLocalParityNeedsNoRebuildMemory(t *testing.T) {
	inBubble(t, "2+2", func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, impatient)
		body := randomBody(1, oneSlab)
		key, _ := putWithLocalParity(h, body)
		defer occupy(h.e.reader.Decoding.Bulk, h.e.reader.Decoding.Bulk.Capacity())()
		h.nodes.Node(1).SetFault(shardtest.Hang(shardtest.OpRead))
		h.expect(key, body)
	})
}
