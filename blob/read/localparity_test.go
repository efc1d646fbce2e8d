package read_test

import (
	"bytes"
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// putWithLocalParity stores body until the gateway, node 1, holds a parity shard of it. It returns the key and the blob.
func putWithLocalParity(h *blobtest.Harness, body []byte) (string, *metadata.Blob) {
	h.T.Helper()
	h.Nodes.Local = 1
	for n := range 200 {
		key := fmt.Sprint(n)
		h.Put(key, body)
		b := h.Blob(key)
		for i := int(b.K); i < int(b.K+b.M); i++ {
			if h.Mem(b, i) == h.Nodes.Node(1) {
				return key, b
			}
		}
	}
	h.T.Fatal("no placement group has a parity shard on node 1")
	return "", nil
}

// shardBytes returns the bytes read so far, by transport.
func shardBytes(h *blobtest.Harness) map[string]int {
	h.Bytes.Lock()
	defer h.Bytes.Unlock()
	read := maps.Clone(h.Bytes.ByPath)
	maps.DeleteFunc(read, func(name string, _ int) bool { return name[len(name)-3:] != "get" })
	return read
}

func TestLocalParityReplacesOneRemoteShard(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 2, M: 2}, {K: 4, M: 2}} {
		for _, shardLen := range []int{8 << 10, 4 << 20} {
			blobtest.InBubble(t, fmt.Sprint(p, " ", shardLen), func(t *testing.T) {
				h := blobtest.New(t, p, 0)
				body := blobtest.RandomBody(1, int(p.K)*shardLen)
				key, _ := putWithLocalParity(h, body)
				h.Expect(key, body)
				want := map[string]int{"local get": shardLen, "tcp get": int(p.K-1) * shardLen}
				if got := shardBytes(h); !maps.Equal(got, want) {
					t.Errorf("read %v, want %v", got, want)
				}
				if n := h.Events.Count(blob.EventDegraded); n != 0 {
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
	body := blobtest.RandomBody(1, 8*cell)
	for _, c := range []struct {
		name   string
		off, n int64
		setUp  func(h *blobtest.Harness)
		want   map[string]int
	}{
		{"range in one cell", 0, cell, func(*blobtest.Harness) {}, map[string]int{"tcp get": cell}},
		{"range across two cells", cell / 2, cell, func(*blobtest.Harness) {}, map[string]int{"tcp get": cell}},
		{"RDMA", 0, 2 * cell, func(h *blobtest.Harness) { h.Dial(rdmaDialer{h.Nodes}) }, map[string]int{"rdma get": 2 * cell}},
		{"suspect drive", 0, 2 * cell, func(h *blobtest.Harness) { h.Dead.Store(ident.Node(1), true) }, map[string]int{"tcp get": 2 * cell}},
		{"scarce memory", 0, 2 * cell, func(h *blobtest.Harness) {
			bulk := h.Reader.Windows.Bulk
			h.T.Cleanup(blobtest.Occupy(bulk, bulk.Capacity()/4*3))
		}, map[string]int{"tcp get": 2 * cell}},
	} {
		blobtest.InBubble(t, c.name, func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
			key, _ := putWithLocalParity(h, body)
			c.setUp(h)
			if got, err := h.Read(key, c.off, c.n); err != nil || !bytes.Equal(got, body[c.off:c.off+c.n]) {
				t.Fatalf("read %d bytes, error %v", len(got), err)
			}
			if got := shardBytes(h); !maps.Equal(got, c.want) {
				t.Errorf("read %v, want %v", got, c.want)
			}
		})
	}
}

//test:race-soak
func TestAReadWithLocalParitySurvivesAnyTwoFaults(t *testing.T) {
	p := erasure.Profile{K: 2, M: 2}
	body := blobtest.RandomBody(1, blobtest.OneSlab)
	for _, first := range ailments {
		for _, second := range ailments {
			blobtest.InBubble(t, first.name+" and "+second.name, func(t *testing.T) {
				for i := range p.N() {
					for j := range i {
						h := blobtest.New(t, p, 0, blobtest.ShortTimeouts)
						key, b := putWithLocalParity(h, body)
						first.apply(h, b, i)
						second.apply(h, b, j)
						h.Expect(key, body)
					}
				}
			})
		}
	}
}

// The hedge for a late local parity shard reads the skipped data shard into the memory that decoding would write to.
func TestDecodingAvoidsTheMemoryOfAHedgeThatDoesNotEnd(t *testing.T) {
	blobtest.InBubble(t, "2+2", func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		key, b := putWithLocalParity(h, body)
		local := slices.IndexFunc([]int{0, 1, 2, 3}, func(i int) bool { return h.Mem(b, i) == h.Nodes.Node(1) })
		skipped := (int(b.ID[len(b.ID)-1]) + local) % 2
		release := make(chan struct{})
		defer close(release)
		h.Mem(b, local).SetFault(shardtest.Delay(40*time.Millisecond, shardtest.OpRead)) // late after 30 ms
		h.Mem(b, skipped).SetFault(func(context.Context, shardtest.Call) error {
			<-release // ignores cancellation
			return oerr.Errorf("test", oerr.Unavailable, "released")
		})
		h.Expect(key, body)
		if n := h.Events.Count(blob.EventHedged); n != 1 {
			t.Errorf("%d hedged reads, want 1", n)
		}
	})
}

func TestAHedgeForLocalParityNeedsNoRebuildMemory(t *testing.T) {
	blobtest.InBubble(t, "2+2", func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		key, _ := putWithLocalParity(h, body)
		defer blobtest.Occupy(h.Reader.Decoding.Bulk, h.Reader.Decoding.Bulk.Capacity())()
		h.Nodes.Node(1).SetFault(shardtest.Hang(shardtest.OpRead))
		h.Expect(key, body)
	})
}
