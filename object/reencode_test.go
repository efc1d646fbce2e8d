package object

import (
	"context"
	"testing"
	"testing/synctest"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// wrongReads flips a bit in what each drive returns, and makes the block checksums match.
type wrongReads struct{ shard.Dialer }

type wrongEndpoint struct{ shard.Endpoint }

func (d wrongReads) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := d.Dialer.Endpoint(node, length)
	return wrongEndpoint{ep}, transport
}

func (e wrongEndpoint) Read(ctx context.Context, req shard.ReadRequest, dst []byte) ([]uint32, error) {
	_, err := e.Endpoint.Read(ctx, req, dst)
	dst[0] ^= 1
	return shard.AppendCRCs(nil, req.Blob, req.Index, req.Offset/shard.BlockSize, dst), err
}

func TestOnlyTheCommittedBytesAreReencoded(t *testing.T) {
	bothSizes(t, func(t *testing.T, size int) {
		h, body := newHarness(t, erasure.Profile{K: 2, M: 1}, 0), randomBody(1, size)
		v := h.put("key", body).Version
		old := &metadata.BlobRef{Blob: *h.blob("key"), Bucket: h.source.View().Buckets[testBucket].ID, Key: "key", Version: v.ID}
		reencode := func() error { return h.e.Reencode(t.Context(), old, func(int64) error { return nil }) }

		h.dial(wrongReads{h.nodes})
		if err := reencode(); !oerr.IsCorrupt(err) {
			t.Errorf("re-encoding wrong bytes: %v", err)
		}
		h.expectShards("key", 0)
		if sealed := h.nodes.Node(1).Calls(shardtest.OpCommit); sealed != 1 {
			t.Errorf("a drive sealed %d shards, expected only that of the PUT", sealed)
		}

		synctest.Wait()
		h.dial(h.nodes)
		h.must(reencode())
		if h.blob("key").ID == old.Blob.ID {
			t.Error("the blob was not replaced")
		}
		h.expect("key", body)
		h.refuses(oerr.NoSuchKey, reencode())
	})
}
