package s3

import (
	"cmp"
	"context"
	"net/http"
	"strings"

	"objstore/internal/edge/batchget"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

const opBatchGet = "BatchGetObjects"

// batch is one batched GET (docs/formats/batch-get.md). A small GET spends most of its time on the
// signature, the metadata query and system calls, so a batch shares them among its entries.
//
// Invariant: an entry reveals no more than a GET of it would. It passes the same checks in the same
// order, and once it has failed, nothing about its object reaches the manifest or the layout.
type batch struct {
	*batchget.Request
	q       *request
	items   []batchItem       // one for each entry
	results []batchget.Result // one for each entry

	opened *object.Batch       // nil if no entry was looked up
	ranges []object.BatchRange // the bodies to send
	total  int64               // their bytes

	newEncryption *metadata.EncryptionMode // of a plain PUT; nil until rewriteGain needs it
	noGains       bool                     // The bucket's settings could not be read.

	undecided error // see decideEntry
	fault     error // the first entry's error that is the server's, for the log
}

// batchItem is the state of one entry.
type batchItem struct {
	version metadata.VersionID
	tags    objectTags
	err     error
}

func batchGetObjects(q *request) error {
	key, err := ownKeyHeaders.parse(q.r)
	if err != nil {
		return err
	}
	req, err := q.readBatch()
	if err != nil {
		return err
	}
	if err := q.authorizeAgain(); err != nil {
		return err
	}
	n := len(req.Entries)
	b := &batch{Request: req, q: q, items: make([]batchItem, n), results: make([]batchget.Result, n)}
	q.batch = b
	allowed, err := b.authorize()
	if err != nil {
		return err
	}
	if err := q.holdRefusals(n, n-len(allowed)); err != nil {
		return err
	}
	if len(allowed) > 0 {
		if err := q.askRDMA(); err != nil {
			return err
		}
		if b.opened, err = b.lookUp(allowed, !b.Head); err != nil {
			return err
		}
		defer b.opened.Close()
		if err := b.resolveAll(allowed, key); err != nil {
			return err
		}
	}
	if err := b.recordFailures(); err != nil {
		return err
	}
	if err := b.respond(); err != nil {
		return err
	}
	b.countEntries()
	return nil
}

// readBatch reads, verifies and parses the body.
func (q *request) readBatch() (*batchget.Request, error) {
	if q.hasRDMAToken() && q.grant.Mode != auth.Literal { // the body says where to write
		return nil, apierr.Errorf(apierr.InvalidRequest,
			"With an RDMA token, x-amz-content-sha256 must be the SHA-256 of the batch's JSON body.")
	}
	p, err := q.openBody(batchget.MaxRequestBytes, apierr.MaxMessageLengthExceeded, false)
	if err != nil {
		return nil, err
	}
	defer p.close()
	body, err := q.readBatchText(p)
	if err != nil {
		return nil, err
	}
	if err := p.verify(); err != nil {
		return nil, err
	}
	req, err := batchget.ParseRequest(body)
	if err != nil {
		return nil, invalidBatch(err)
	}
	return req, nil
}

func invalidBatch(cause error) error {
	return apierr.Errorf(apierr.InvalidArgument, "Invalid batch: %s.", oerr.Message(cause))
}

// lookUp opens the entries with these indexes.
func (b *batch) lookUp(indexes []int, withBody bool) (*object.Batch, error) {
	entries := make([]object.BatchEntry, len(indexes))
	for position, i := range indexes {
		e := &b.Entries[i]
		entries[position] = object.BatchEntry{Key: e.Key, Version: b.items[i].version, Offset: e.Offset, Length: -1}
		if e.Length != nil {
			entries[position].Length = *e.Length
		}
	}
	opened, err := b.q.openBatch(entries, withBody)
	if oerr.Is(err, oerr.InvalidArgument) { // its text says which limit the batch exceeds
		return nil, invalidBatch(err)
	}
	return opened, err
}

// resolveAll authorizes the versions that were found, and only then reports on their keys.
func (b *batch) resolveAll(indexes []int, key *sse.Key) error {
	locked := false
	for position, i := range indexes {
		if err := b.q.checkClient(); err != nil {
			return err
		}
		if found := b.opened.Results[position]; found.Err == nil {
			b.items[i].err = b.authorizeOpened(i, found.Version)
			mode := found.Version.Encryption.Mode
			locked = locked || mode == metadata.SSEC || (mode != metadata.Unencrypted && !b.Head)
		}
	}
	if locked {
		err := b.q.unlockInTime(func(ctx context.Context) error {
			b.opened.Unlock(ctx, key)
			return ctx.Err()
		})
		if err != nil {
			return err
		}
	}
	for position, i := range indexes {
		if b.items[i].err == nil {
			b.items[i].err = b.resolve(i, position)
		}
	}
	return nil
}

// resolve checks entry i against its lookup, which has the given position in b.opened. If the entry
// passes, it gets its result and its range.
func (b *batch) resolve(i, position int) error {
	e, found := &b.Entries[i], b.opened.Results[position]
	if found.Err != nil {
		return found.Err
	}
	v := found.Version
	if e.IfMatch != "" {
		cond := conditions{match: []string{e.IfMatch}}
		if err := cond.check(v, false); err != nil {
			return err
		}
	}
	length, ok := e.Clip(v.Size)
	if !ok {
		return apierr.Errorf(apierr.InvalidRange, "Offset %d is not inside the object's %d bytes.", e.Offset, v.Size)
	}
	b.results[i] = batchget.Result{Status: batchget.StatusOK, ETag: v.ETag, VersionID: b.q.shownVersionID(v), Size: v.Size}
	if len(v.Checksums) > 0 && strings.EqualFold(b.q.r.Header.Get("X-Amz-Checksum-Mode"), "ENABLED") {
		if a := algorithmByID(v.Checksums[0].Algorithm); a != nil {
			b.results[i].Checksum = a.name + ":" + checksumText(&v.Checksums[0], v.PartCount())
		}
	}
	if b.Head && b.q.r.Header[batchget.GainHeader] != nil {
		b.results[i].RewriteGain = b.rewriteGain(e.Key, v)
	}
	if !b.Head && length > 0 {
		b.results[i].Length = length
		b.ranges = append(b.ranges, object.BatchRange{Entry: position, Offset: e.Offset, Length: length})
	}
	return nil
}

// recordFailures gives the failed entries their results. It returns an error that concerns them all.
func (b *batch) recordFailures() error {
	for i := range b.items {
		if b.items[i].err == nil {
			continue
		}
		if err := b.q.checkClient(); err != nil {
			return err
		}
		e := apierr.From(b.q.hideMissing(target{b.q.bucket, b.Entries[i].Key}, b.items[i].err))
		if e.Code == apierr.NoSuchBucket || e.Code == apierr.ClientClosed {
			return e
		}
		b.results[i] = batchget.Result{Status: e.Code.Status(), Code: e.Code.String(), Message: e.Text()}
		if e.Code.Status() >= http.StatusInternalServerError {
			b.fault = cmp.Or(b.fault, error(e))
		}
	}
	return nil
}

func (b *batch) countEntries() {
	counts := map[int]int{}
	for i := range b.results {
		counts[b.results[i].Status]++
	}
	for status, n := range counts {
		b.q.h.deps.Metrics.ObserveBatchEntries(status, n)
	}
}
