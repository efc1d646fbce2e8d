package copier

import (
	"context"
	"crypto/md5"
	"encoding/xml"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	abortTimeout = 10 * time.Second
	owedTimeout  = 2 * time.Second // it can delay a node's shutdown
	maxOpenKeys  = 16 << 10        // more than a bucket's replication has pending and failed
	markedTerms  = 256             // how many terms back an upload is recognized
)

// Uploads is what multipart uploads share, so that one large object has as many parts in flight as
// many objects together. It is safe for concurrent use.
type Uploads struct {
	window *window
	borrow func() (release func(), ok bool) // see Config.Borrow
	mu     struct {
		sync.Mutex
		open map[Address]bool
	}
}

// NewUploads allows at most this many parts in flight.
func NewUploads(parts int) *Uploads {
	u := &Uploads{window: newWindow(max(parts, 1))}
	u.mu.open = map[Address]bool{}
	return u
}

// Open reports whether a key may have an upload that is running, or was left for another attempt.
func (u *Uploads) Open(b *Bucket, key string) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.mu.open[Address{Bucket: b.Bucket, Key: key}]
}

func (u *Uploads) setOpen(b *Bucket, key string, open bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	at := Address{Bucket: b.Bucket, Key: key}
	if !open {
		delete(u.mu.open, at)
	} else if len(u.mu.open) < maxOpenKeys {
		u.mu.open[at] = true
	}
}

// AbortUpload tries to abort an upload, even after ctx has ended, and reports whether it did.
func (t *Transfer) AbortUpload(ctx context.Context, id string) bool {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	return t.Dst.Client.AbortMultipartUpload(ctx, t.Dst.Bucket, t.Dst.Stored(t.Key), id) == nil
}

// StartUpload creates a multipart upload, and returns its ID.
func (t *Transfer) StartUpload(ctx context.Context, h http.Header) (string, error) {
	to := t.Dst.At(t.Key, Version{})
	doc, _, err := t.Dst.Send(ctx, Call{Method: http.MethodPost, To: to, Query: to.query("uploads"), header: h})
	if err != nil {
		return "", err
	}
	var created struct {
		ID string `xml:"UploadId"`
	}
	err = xml.Unmarshal(doc, &created)
	return created.ID, t.Dst.Wrap(err)
}

// isUploadMark recognizes the part by its ETag or, where that is random, by its checksum.
func isUploadMark(p minio.ObjectPart, mark []byte) bool {
	return strings.Contains(p.ETag, fmt.Sprintf("%x", md5.Sum(mark))) ||
		(p.Size == int64(len(mark)) && slices.ContainsFunc(checksumAlgorithms, func(a minio.ChecksumType) bool {
			return p.Checksum(a) == a.EncodeToString(mark)
		}))
}

// AbortMarked aborts the uploads of selected keys that have one of these marks. They can then no
// longer complete, even if their writer is still running.
func (b *Bucket) AbortMarked(ctx context.Context, prefix string, selects func(key string) bool, marks ...[]byte) error {
	return b.abortMarkedUnless(ctx, prefix, selects, marks, func(minio.ObjectMultipartInfo) (bool, error) { return false, nil })
}

// abortMarkedUnless is AbortMarked, but asks about each upload before it aborts it.
func (b *Bucket) abortMarkedUnless(ctx context.Context, prefix string, selects func(key string) bool, marks [][]byte,
	keeps func(minio.ObjectMultipartInfo) (bool, error),
) error {
	visit := func(u minio.ObjectMultipartInfo) error {
		last, err := b.Client.ListObjectParts(ctx, b.Bucket, u.Key, u.UploadID, ownerPart-1, 1)
		if err != nil || len(last.ObjectParts) != 1 ||
			!slices.ContainsFunc(marks, func(mark []byte) bool { return isUploadMark(last.ObjectParts[0], mark) }) {
			return b.Wrap(err)
		}
		if keep, err := keeps(u); keep || err != nil {
			return err
		}
		return b.Wrap(b.Client.AbortMultipartUpload(ctx, b.Bucket, u.Key, u.UploadID))
	}
	listing, size := b.listingContext(ctx), 0
	if b.replicating {
		size = pageEntries // a store's default may be larger
	}
	for key, id := "", ""; ; {
		page, err := b.Client.ListMultipartUploads(listing, b.Bucket, b.Stored(prefix), key, id, "", size)
		if err != nil {
			return b.Wrap(err)
		}
		for _, u := range page.Uploads {
			if !selects(b.atSource(u.Key)) {
				continue
			}
			if err := visit(u); err != nil && Response(err).Code != "NoSuchUpload" {
				return err
			}
		}
		if !page.IsTruncated {
			return nil
		}
		key, id = page.NextKeyMarker, page.NextUploadIDMarker
	}
}

func only(key string) func(string) bool { return func(other string) bool { return other == key } }

func (r *Replicator) uploadMark(term uint64) []byte {
	return fmt.Appendf(nil, "objstore replication %s %d", Digest(r.cfg.Owner), term)
}

// ownMarks returns the upload marks of this leader and of the owner's earlier ones.
func (r *Replicator) ownMarks() (marks [][]byte) {
	for back := range min(r.cfg.Term, markedTerms) + 1 {
		marks = append(marks, r.uploadMark(r.cfg.Term-back))
	}
	return marks
}

// AbortStaleUploads aborts the uploads that this owner's earlier Replicators have left, except those
// of keys that are still to be copied. Sync adopts or aborts these.
func (r *Replicator) AbortStaleUploads(ctx context.Context) error {
	s, err := r.load(ctx)
	if err != nil {
		return err
	}
	all := func(string) bool { return true }
	return s.dst.abortMarkedUnless(ctx, "", all, s.rules.Adopts, func(found minio.ObjectMultipartInfo) (bool, error) {
		key := found.Key
		if s.newTransfer(key).mayBeOwed(ctx) {
			r.uploads.setOpen(&s.dst, key, true)
		}
		return r.uploads.Open(&s.dst, key), nil
	})
}

// settleUploads follows a Sync that ended with err, and aborts the key's uploads unless another
// attempt can use them. After a cancellation there is one, except if the rule has been removed.
func (r *Replicator) settleUploads(ctx context.Context, t *Transfer, err error) {
	cancelled := ctx.Err() != nil
	if !r.uploads.Open(t.Dst, t.Key) || (Transient(err) && !cancelled) {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
	defer cancel()
	if cancelled && t.mayBeOwed(ctx) {
		return
	}
	if t.Dst.AbortMarked(ctx, t.Key, only(t.Key), t.Adopts...) == nil { // or the next leader tries again
		r.uploads.setOpen(t.Dst, t.Key, false)
	}
}

// mayBeOwed is false if the source says that none of the key's recent large versions awaits replication.
func (t *Transfer) mayBeOwed(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, owedTimeout)
	defer cancel()
	versions, err := t.Src.newest(ctx, t.Key, firstEntries, firstEntries)
	return Transient(err) || slices.ContainsFunc(versions, func(v Version) bool {
		if !t.inParts(v) {
			return false
		}
		h, err := t.Src.Head(ctx, t.Src.At(t.Key, v), 0)
		status := h.Get("X-Amz-Replication-Status")
		return Transient(err) || status == "PENDING" || status == "FAILED"
	})
}
