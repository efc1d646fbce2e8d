package migrate

import (
	"cmp"
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	nullVersion    = "null"
	maxKeyVersions = 1_000_000 // one key's history is held in memory
	lookupEntries  = 100
)

// version is an object version or a delete marker, as listed.
type version struct {
	id       string // empty in a bucket without versioning
	etag     string
	size     int64
	modified time.Time
	marker   bool
	latest   bool
}

// history is the versions of a key, oldest first.
type history struct {
	key      string
	versions []version
}

// whole reports whether the history ends with the current version. It does not if the key changed
// between two pages of the listing.
func (h history) whole() bool {
	n := len(h.versions)
	return n > 0 && slices.IndexFunc(h.versions, func(v version) bool { return v.latest }) == n-1
}

// storedBucket is a bucket in one of the two stores. Its methods take and return keys as the source
// names them.
type storedBucket struct {
	*store
	bucket    string
	absent    bool
	versioned bool // versioning is enabled or suspended
	locking   bool // object lock is enabled

	prefix               string // of the keys that are listed
	sourceFolder, folder string // a key that starts with the first is stored with the second in its place

	limited      bool // the caller may lack every right except listing and reading objects
	locksUnknown bool // it may not read the object lock configuration
}

func (b *storedBucket) self() address { return address{bucket: b.bucket} }

func (b *storedBucket) at(key string, v version) address {
	return address{b.bucket, b.stored(key), v.id}
}

func (b *storedBucket) stored(key string) string {
	return b.folder + strings.TrimPrefix(key, b.sourceFolder)
}

func (b *storedBucket) atSource(stored string) string {
	return b.sourceFolder + strings.TrimPrefix(stored, b.folder)
}

func (b *storedBucket) entries(ctx context.Context, prefix string, page int) iter.Seq[minio.ObjectInfo] {
	return func(yield func(minio.ObjectInfo) bool) {
		if b.absent {
			return
		}
		for o := range b.client.ListObjectsIter(ctx, b.bucket, minio.ListObjectsOptions{
			Recursive: true, WithVersions: b.versioned, Prefix: b.stored(prefix), MaxKeys: page}) {
			if o.Key = b.atSource(o.Key); o.Key == "" && o.Err == nil {
				continue // the folder's own object, which no key of the source becomes
			}
			if o.Err = b.wrap(o.Err); !yield(o) || o.Err != nil {
				return
			}
		}
		if ctx.Err() != nil { // minio-go ends a cancelled listing like a complete one
			yield(minio.ObjectInfo{Err: context.Cause(ctx)})
		}
	}
}

// first returns the bucket's first entry, or zero if it is empty.
func (b *storedBucket) first(ctx context.Context) minio.ObjectInfo {
	for o := range b.entries(ctx, b.prefix, 1) {
		return o
	}
	return minio.ObjectInfo{}
}

// add appends a listed entry to h, which is newest first until the caller reverses it.
func (b *storedBucket) add(h *history, o *minio.ObjectInfo) error {
	if len(h.versions) == maxKeyVersions {
		return permanentf("key %q has over %d versions; remove old ones", o.Key, maxKeyVersions)
	}
	v := version{etag: o.ETag, size: o.Size, modified: o.LastModified, latest: true}
	if b.versioned {
		v.id, v.marker, v.latest = cmp.Or(o.VersionID, nullVersion), o.IsDeleteMarker, o.IsLatest
	}
	h.key, h.versions = o.Key, append(h.versions, v)
	return o.Err
}

// histories lists the bucket key by key. An error ends the sequence.
func (b *storedBucket) histories(ctx context.Context) iter.Seq2[history, error] {
	return func(yield func(history, error) bool) {
		var h history
		flush := func() bool {
			done := h
			h = history{}
			slices.Reverse(done.versions)
			return done.versions == nil || yield(done, nil)
		}
		for o := range b.entries(ctx, b.prefix, 0) {
			if o.Err == nil && o.Key != h.key && !flush() {
				return
			}
			if err := b.add(&h, &o); err != nil {
				yield(history{}, err)
				return
			}
		}
		flush()
	}
}

// lookup lists one key. A key sorts before all others that it is a prefix of, but not every store
// keeps to that order, so lookup reads a little further.
func (b *storedBucket) lookup(ctx context.Context, key string) ([]version, error) {
	h, others := history{}, 0
	for o := range b.entries(ctx, key, lookupEntries) {
		if o.Err == nil && o.Key != key {
			if others++; others == lookupEntries/2 {
				break
			}
		} else if err := b.add(&h, &o); err != nil {
			return nil, err
		}
	}
	slices.Reverse(h.versions)
	if h.versions != nil && !h.whole() {
		return nil, b.wrap(permanentf("the listing does not start with the current version"))
	}
	return h.versions, nil
}

// pair is a key's history in both stores.
type pair struct {
	key      string
	src, dst []version
	unsure   bool // the listings do not settle it: look the key up
	hidden   bool // found by a hiddenSearch
}

// merge visits every key of either listing, holding one key of each. The destination's is sorted.
// The source's order only affects speed: a key that comes late, or not at all, is marked unsure.
func merge(src, dst iter.Seq2[history, error], visit func(pair)) error {
	next, stop := iter.Pull2(dst)
	defer stop()
	d, dstErr, more := next()
	var highest string
	for s, err := range src {
		if err != nil {
			return err
		}
		for ; more && dstErr == nil && d.key < s.key; d, dstErr, more = next() {
			visit(pair{key: d.key, dst: d.versions, unsure: true})
		}
		if dstErr != nil {
			return dstErr
		}
		p := pair{key: s.key, src: s.versions, unsure: s.key <= highest || !s.whole()}
		if highest = max(highest, s.key); more && d.key == s.key {
			p.dst = d.versions
			d, dstErr, more = next()
		}
		visit(p)
	}
	for ; more && dstErr == nil; d, dstErr, more = next() {
		visit(pair{key: d.key, dst: d.versions, unsure: true})
	}
	return dstErr
}
