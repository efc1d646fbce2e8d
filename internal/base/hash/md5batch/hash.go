package md5batch

import (
	"encoding"
	"hash"
	"time"
)

// digest is a hash of crypto/md5.
type digest interface {
	hash.Hash
	encoding.BinaryAppender
	encoding.BinaryUnmarshaler
}

// Hash is the MD5 of one stream. It implements hash.Hash; only WriteBuffers is batched.
type Hash struct {
	digest
	batcher   *Batcher
	period    int64         // in which it was last active, or 0; guarded by batcher.mu
	idleSince time.Time     // the end of the last WriteBuffers
	slack     time.Duration // how long the next one may wait for other streams
}

// WriteBuffers hashes bufs in order. It neither changes nor retains them.
func (h *Hash) WriteBuffers(bufs [][]byte) {
	h.slack = min(h.slack+time.Since(h.idleSince)/slackDivisor, maxWait)
	w := &write{digest: h.digest, rest: bufs, deadline: time.Now().Add(h.slack)}
	if h.batcher.submit(h, w) {
		<-w.done
	} else {
		for _, p := range bufs {
			h.Write(p)
		}
		h.batcher.finishAlone()
	}
	h.idleSince = time.Now()
	h.slack = max(w.deadline.Sub(h.idleSince), 0)
}

// Close says that other streams need not wait for this one. It is idempotent, and Sum still works.
// A Hash that is never closed leaks nothing.
func (h *Hash) Close() {
	b := h.batcher
	b.mu.Lock()
	defer b.mu.Unlock()
	b.mu.active.remove(h)
	b.dispatchLocked()
}
