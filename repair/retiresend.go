package repair

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"

	"objstore/internal/ident"
	"objstore/internal/wire"
	"objstore/metadata"
)

// reencodeBatchBytes ends a request with the blob that reaches it.
const reencodeBatchBytes = 256 << 20

// blobQueue holds the blobs of one page that no node has taken.
type blobQueue struct {
	mu      sync.Mutex
	blobs   []metadata.BlobRef
	refusal string // of the last node that stopped taking blobs
}

// take removes the next batch, which has at most n blobs.
func (q *blobQueue) take(n int) (batch []metadata.BlobRef) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for bytes := int64(0); len(q.blobs) > 0 && len(batch) < n && bytes < reencodeBatchBytes; q.blobs = q.blobs[1:] {
		batch, bytes = append(batch, q.blobs[0]), bytes+q.blobs[0].Blob.Size
	}
	return batch
}

// giveBack returns a blob that a node has refused or has had no time for.
func (q *blobQueue) giveBack(b metadata.BlobRef, res shardResult) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.blobs = append(q.blobs, b)
	if res.State == shardRefused {
		q.refusal = res.Why
	}
}

// sendAll has the running nodes re-encode the blobs. Each takes batches at its own pace, until it
// refuses one. The error says why some blobs were left when all nodes had done so.
func (r *retirer) sendAll(ctx context.Context, blobs []metadata.BlobRef) error {
	var nodes []ident.Node
	for id, n := range r.w.deps.Source.View().Nodes {
		if !n.Removed && r.w.deps.Alive(id) {
			nodes = append(nodes, id)
		}
	}
	rand.Shuffle(len(nodes), func(i, j int) { nodes[i], nodes[j] = nodes[j], nodes[i] })
	q := &blobQueue{blobs: blobs, refusal: "no node is running"}
	for len(q.blobs) > 0 {
		if len(nodes) == 0 {
			return errors.New(q.refusal)
		}
		size := min((len(q.blobs)+len(nodes)-1)/len(nodes), maxBatchShards)
		var wg sync.WaitGroup
		for i, node := range nodes {
			wg.Go(func() {
				if !r.feed(ctx, node, q, size) {
					nodes[i] = 0
				}
			})
		}
		wg.Wait()
		nodes = slices.DeleteFunc(nodes, func(n ident.Node) bool { return n == 0 })
	}
	return nil
}

// feed sends batches to a node until the queue is empty. It returns false after a refusal.
func (r *retirer) feed(ctx context.Context, node ident.Node, q *blobQueue, size int) bool {
	for willing := true; willing; {
		batch := q.take(size)
		if len(batch) == 0 {
			return true
		}
		reply := r.w.callMover(ctx, node, wire.MethodReencode, encodeReencodeRequest(batch), len(batch), maxMoveCall)
		for i, res := range reply.Results {
			if res.State == shardLater || res.State == shardRefused {
				q.giveBack(batch[i], res)
			}
			willing = willing && res.State != shardRefused
			r.count(res)
		}
	}
	return false
}

func (r *retirer) count(res shardResult) {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch res.State {
	case shardMoved:
		r.mu.advanced, r.mu.waiting = true, ""
	case shardLost:
		r.mu.pass.unreadable++
	case shardFailed:
		r.mu.pass.failure = res.Why
	}
}
