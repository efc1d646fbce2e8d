package write_test

import (
	"bytes"
	"context"
	"crypto/md5"
	"crypto/sha256"
	"fmt"
	"hash"
	"math/bits"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestEveryDigestSeesTheWholeBodyBeforeTheSeal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		for _, size := range []int{0, 1, 8 << 10, blobtest.OneSlab, 256<<10 + 1, 1 << 20, blobtest.ManySlabs} {
			body := blobtest.RandomBody(1, size)
			hs := []hash.Hash{md5.New(), sha256.New(), md5.New()}
			wantMD5, wantSHA := md5.Sum(body), sha256.Sum256(body)
			sealed := 0
			req := &object.PutRequest{Bucket: blobtest.Bucket, Key: "key", Body: object.Body{Reader: bytes.NewReader(body), Length: int64(size), Digests: hs,
				Seal: func() (object.Sealed, error) {
					sealed++
					if !bytes.Equal(hs[0].Sum(nil), wantMD5[:]) || !bytes.Equal(hs[1].Sum(nil), wantSHA[:]) || !bytes.Equal(hs[2].Sum(nil), wantMD5[:]) {
						t.Errorf("%d bytes: a digest is wrong at the seal", size)
					}
					return object.Sealed{ETag: "e"}, nil
				}}}
			if _, err := h.Engine.Put(t.Context(), req); err != nil || sealed != 1 {
				t.Errorf("%d bytes: sealed %d times, %v", size, sealed, err)
			}
		}
	})
}

// lyingNode acknowledges another shard than it was given.
type lyingNode struct {
	*shardtest.Cluster
	node ident.Node
}

func (l lyingNode) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := l.Cluster.Endpoint(node, length)
	if node == l.node {
		ep = lyingEndpoint{ep}
	}
	return ep, transport
}

type lyingEndpoint struct{ shard.Endpoint }

func (l lyingEndpoint) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := l.Endpoint.Create(ctx, spec)
	return lyingWriter{w}, err
}

type lyingWriter struct{ shard.Writer }

func (l lyingWriter) Commit(ctx context.Context) (shard.Ack, error) {
	ack, err := l.Writer.Commit(ctx)
	ack.Digest++
	return ack, err
}

func TestAnAcknowledgementOfOtherBytesDoesNotCount(t *testing.T) {
	for _, size := range []int{blobtest.OneSlab, blobtest.ManySlabs} {
		blobtest.InBubble(t, fmt.Sprint(size), func(t *testing.T) {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
			h.Dial(lyingNode{h.Nodes, 2})
			body := blobtest.RandomBody(1, size)
			h.Put("key", body)
			if n := bits.OnesCount32(h.Blob("key").Missing); n != 1 || h.RepairRows() != 1 {
				t.Errorf("%d shards missing, %d repair rows", n, h.RepairRows())
			}
			h.Expect("key", body)
		})
	}
}
