package write_test

import (
	"context"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestAReplacementIsCommittedOnlyWhenAllItsShardsReadBack(t *testing.T) {
	beforeStat := func(h *blobtest.Harness, harm func(shard.Ref) bool) {
		h.Nodes.Node(2).SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpStat {
				harm(c.Ref)
			}
			return nil
		})
	}
	for name, harm := range map[string]func(h *blobtest.Harness){
		"not acknowledged": func(h *blobtest.Harness) { h.Dial(lyingNode{h.Nodes, 2}) },
		"other bytes":      func(h *blobtest.Harness) { h.Dial(wrongStats{h.Nodes}) },
		"lost":             func(h *blobtest.Harness) { beforeStat(h, h.Nodes.Node(2).Drop) },
		"corrupt": func(h *blobtest.Harness) {
			beforeStat(h, func(ref shard.Ref) bool { return h.Nodes.Node(2).Corrupt(ref, 9) })
		},
		"unreadable": func(h *blobtest.Harness) {
			h.Nodes.Node(2).SetFault(shardtest.Fail(oerr.Unavailable, shardtest.OpStat))
		},
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			commits := 0
			replace := func() error {
				req := newRequest(h, func(*metadata.Blob) error {
					commits++
					return nil
				})
				req.Replaces = ident.New()
				return h.Writer.Write(t.Context(), req)
			}
			harm(h)
			err := replace()
			synctest.Wait()
			if err == nil || commits != 0 || h.Nodes.Shards() != 0 {
				t.Fatalf("%v, after %d commits and with %d shards left", err, commits, h.Nodes.Shards())
			}
			h.Dial(h.Nodes)
			h.Nodes.SetFault(nil)
			if err := replace(); err != nil || commits != 1 {
				t.Errorf("with healthy drives: %v, after %d commits", err, commits)
			}
		})
	}
}

// wrongStats are drives whose shards have good blocks, but not the digests that they acknowledged.
type wrongStats struct{ shard.Dialer }

type wrongStat struct{ shard.Endpoint }

func (d wrongStats) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := d.Dialer.Endpoint(node, length)
	return wrongStat{ep}, transport
}

func (e wrongStat) Stat(ctx context.Context, ref shard.Ref, verify bool) (shard.Info, error) {
	info, err := e.Endpoint.Stat(ctx, ref, verify)
	info.Digest++
	return info, err
}

// A restored backup names the old blob, and recovery finds the new one by that ID alone.
func TestTheIDOfAReplacementDerivesFromTheOldOne(t *testing.T) {
	h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
	old := ident.New()
	req := newRequest(h, func(b *metadata.Blob) error {
		if b.ID != metadata.SuccessorID(old, b.PG, b.ID) {
			t.Errorf("%s in placement group %d is no successor of %s", b.ID, b.PG, old)
		}
		return nil
	})
	req.Replaces = old
	h.Must(h.Writer.Write(t.Context(), req))
}
