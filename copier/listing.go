package copier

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
	NullVersion    = "null"
	maxKeyVersions = 1_000_000 // one key's history is held in memory
	lookupEntries  = 100
)

// Version is an object version or a delete marker, as listed.
type Version struct {
	ID       string // empty in a bucket without versioning
	ETag     string
	Size     int64
	Modified time.Time
	Marker   bool
	Latest   bool
}

// History is the versions of a key, oldest first.
type History struct {
	Key      string
	Versions []Version
}

// Whole reports whether the history ends with the current version. It does not if the key changed
// between two pages of the listing.
func (h History) Whole() bool {
	n := len(h.Versions)
	return n > 0 && slices.IndexFunc(h.Versions, func(v Version) bool { return v.Latest }) == n-1
}

// Bucket is a bucket in one of the two stores. Its methods take and return keys as the source
// names them.
type Bucket struct {
	*Store
	Bucket    string
	Absent    bool
	Versioned bool // versioning is enabled or suspended
	Locking   bool // object lock is enabled

	otherVendor bool // a destination that is not objstore
	retention   defaultRetention

	Prefix               string // of the keys that are listed
	SourceFolder, Folder string // a key that starts with the first is stored with the second in its place

	Limited      bool // the caller may lack every right except listing and reading objects
	LocksUnknown bool // it may not read the object lock configuration
}

// Self returns the address of the bucket.
func (b *Bucket) Self() Address { return Address{Bucket: b.Bucket} }

// At returns the address of a version, or of the key if v is zero.
func (b *Bucket) At(key string, v Version) Address {
	return Address{b.Bucket, b.Stored(key), v.ID}
}

// Stored returns the name that a source's key has in this bucket.
func (b *Bucket) Stored(key string) string {
	return b.Folder + strings.TrimPrefix(key, b.SourceFolder)
}

func (b *Bucket) atSource(stored string) string {
	return b.SourceFolder + strings.TrimPrefix(stored, b.Folder)
}

func (b *Bucket) entries(ctx context.Context, prefix string, page int) iter.Seq[minio.ObjectInfo] {
	return func(yield func(minio.ObjectInfo) bool) {
		if b.Absent {
			return
		}
		for o := range b.Client.ListObjectsIter(b.listingContext(ctx), b.Bucket, minio.ListObjectsOptions{
			Recursive: true, WithVersions: b.Versioned, Prefix: b.Stored(prefix), MaxKeys: page}) {
			if o.Key = b.atSource(o.Key); o.Key == "" && o.Err == nil {
				continue // the folder's own object, which no key of the source becomes
			}
			if o.Err = b.Wrap(o.Err); !yield(o) || o.Err != nil {
				return
			}
		}
		if ctx.Err() != nil { // minio-go ends a cancelled listing like a complete one
			yield(minio.ObjectInfo{Err: context.Cause(ctx)})
		}
	}
}

// First returns the bucket's first entry, or zero if it is empty.
func (b *Bucket) First(ctx context.Context) minio.ObjectInfo {
	for o := range b.entries(ctx, b.Prefix, 1) {
		return o
	}
	return minio.ObjectInfo{}
}

// add appends a listed entry to h, which is newest first until the caller reverses it.
func (b *Bucket) add(h *History, o *minio.ObjectInfo) error {
	if len(h.Versions) == maxKeyVersions {
		return Permanentf("key %q has over %d versions; remove old ones", o.Key, maxKeyVersions)
	}
	v := Version{ETag: o.ETag, Size: o.Size, Modified: o.LastModified, Latest: true}
	if b.Versioned {
		v.ID = cmp.Or(o.VersionID, NullVersion)
		v.Marker = o.IsDeleteMarker
		v.Latest = o.IsLatest
	}
	h.Key, h.Versions = o.Key, append(h.Versions, v)
	return o.Err
}

// Histories lists the bucket key by key. An error ends the sequence.
func (b *Bucket) Histories(ctx context.Context) iter.Seq2[History, error] {
	return func(yield func(History, error) bool) {
		var h History
		flush := func() bool {
			done := h
			h = History{}
			slices.Reverse(done.Versions)
			return done.Versions == nil || yield(done, nil)
		}
		for o := range b.entries(ctx, b.Prefix, 0) {
			if o.Err == nil && o.Key != h.Key && !flush() {
				return
			}
			if err := b.add(&h, &o); err != nil {
				yield(History{}, err)
				return
			}
		}
		flush()
	}
}

// Lookup lists one key. A key sorts before all others that it is a prefix of, but not every store
// keeps to that order, so lookup reads a little further.
func (b *Bucket) Lookup(ctx context.Context, key string) ([]Version, error) {
	return b.newest(ctx, key, maxKeyVersions+1, lookupEntries)
}

// newest is Lookup for at most limit versions, in pages of this size.
func (b *Bucket) newest(ctx context.Context, key string, limit, page int) ([]Version, error) {
	h, others := History{}, 0
	for o := range b.entries(ctx, key, page) {
		if o.Err == nil && o.Key != key {
			others++
			if others == page/2 {
				break
			}
		} else if err := b.add(&h, &o); err != nil {
			return nil, err
		} else if len(h.Versions) == limit {
			break
		}
	}
	slices.Reverse(h.Versions)
	if h.Versions != nil && !h.Whole() {
		return nil, b.Wrap(Permanentf("the listing does not start with the current version"))
	}
	return h.Versions, nil
}

// The states of versioning.
const (
	Enabled   = "Enabled"
	Suspended = "Suspended"
)

// Load reads the bucket's versioning and object lock configuration.
func (b *Bucket) Load(ctx context.Context) (versioning, lock Element, err error) {
	if err = b.Decode(ctx, b.Self(), "versioning", &versioning); err != nil {
		return versioning, lock, err
	}
	status := versioning.Child("Status").Text
	if b.Versioned = status == Enabled || status == Suspended; b.Versioned {
		err = b.Decode(ctx, b.Self(), "object-lock", &lock)
	}
	b.Locking = lock.Child("ObjectLockEnabled").Text == Enabled
	b.retention = defaultRetentionOf(lock)
	return versioning, lock, err
}
