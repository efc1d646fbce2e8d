package object_test

import (
	"context"
	"testing"
	"testing/synctest"

	"objstore/blob"
	"objstore/blob/blobtest"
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

func (e wrongEndpoint) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	_, err := e.Endpoint.Read(ctx, req, nil, dst)
	dst[0] ^= 1
	return shard.AppendCRCs(nil, req.Blob, req.Index, req.Offset/shard.BlockSize, dst), err
}

func TestOnlyTheCommittedBytesAreReencoded(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h, body := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0), blobtest.RandomBody(1, size)
		v := h.Put("key", body).Version
		old := &metadata.BlobRef{Blob: *h.Blob("key"), Bucket: h.Source.View().Buckets[blobtest.Bucket].ID,
			Key: "key", Version: v.ID}
		reencode := func() error { return h.Engine.Reencode(t.Context(), old, func(int64) error { return nil }) }

		h.Dial(wrongReads{h.Nodes})
		if err := reencode(); !oerr.IsCorrupt(err) {
			t.Errorf("re-encoding wrong bytes: %v", err)
		}
		h.ExpectShards("key", 0)
		if sealed := h.Nodes.Node(1).Calls(shardtest.OpCommit); sealed != 1 {
			t.Errorf("a drive sealed %d shards, expected only that of the PUT", sealed)
		}

		synctest.Wait()
		h.Dial(h.Nodes)
		h.Must(reencode())
		if h.Blob("key").ID == old.Blob.ID {
			t.Error("the blob was not replaced")
		}
		h.Expect("key", body)
		h.ExpectError(oerr.NoSuchKey, reencode())
	})
}

func TestAnInterruptedReencodingKeepsTheOldBlob(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0)
		v := h.Put("key", make([]byte, 2*blob.SlabBytes)).Version
		old := &metadata.BlobRef{Blob: *h.Blob("key"), Bucket: h.Source.View().Buckets[blobtest.Bucket].ID,
			Key: "key", Version: v.ID}
		h.ExpectError(oerr.Unavailable, h.Engine.Reencode(t.Context(), old, func(int64) error { return errNoLeader }))
		if h.Blob("key").ID != old.Blob.ID {
			t.Error("the blob was replaced")
		}
		h.ExpectShards("key", 0)
	})
}
