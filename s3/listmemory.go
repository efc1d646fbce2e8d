package s3

import "objstore/metadata"

// What the entries of a listing take in memory. Their XML is sent in pieces: see sendSoFar.
const (
	entryBytes = 192 // without its key
	// maxEntryBytes counts an entry twice, because it may also be in a message from another node.
	maxEntryBytes = 2 * (entryBytes + metadata.MaxKeyLen)
	shortPage     = slotBytes / maxEntryBytes // entries that a request slot covers

	bucketEntryBytes = 96 // the name is shared with the cluster's map
)

// pageSize is what a page of a listing turned out to take.
type pageSize struct {
	bytes     int64
	truncated bool
}

func sizeOfPage[E any](entries []E, key func(*E) string, prefixes []string, truncated bool) pageSize {
	bytes := entryBytes * (len(entries) + len(prefixes))
	for i := range entries {
		bytes += len(key(&entries[i]))
	}
	for _, prefix := range prefixes {
		bytes += len(prefix)
	}
	return pageSize{int64(bytes), truncated}
}

// readPage reads a page of up to limit entries, and holds memory for it. Nearly all clients ask for
// 1,000 entries, and most get a few. So if memory is short, it first tries a short page,
// and waits only if there are more entries. The result always comes from a single read.
func readPage[P any](q *request, limit int, read func(limit int) (P, pageSize, error)) (none P, _ error) {
	if most := int64(limit) * maxEntryBytes; !q.tryHold(most) {
		if page, size, err := read(min(limit, shortPage)); err != nil ||
			((limit <= shortPage || !size.truncated) && q.tryHold(size.bytes)) {
			return page, err
		}
		if err := q.hold(most); err != nil {
			return none, err
		}
	}
	page, size, err := read(limit)
	q.shrink(size.bytes + min(size.bytes, slotBytes)) // with the XML that waits for the client
	return page, err
}

// holdBucketList holds memory for the list of all buckets, from which ListBuckets picks its page.
func (q *request) holdBucketList() error {
	return q.hold(int64(q.h.deps.Engine.BucketCount()) * bucketEntryBytes)
}
