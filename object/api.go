package object

import (
	"context"
	"hash"
	"io"
	"time"

	"objstore/blob/read"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/metadata"
	"objstore/shard"
)

// BucketInfo is a bucket as ListBuckets shows it.
type BucketInfo struct {
	Name    string
	Created int64  // Unix milliseconds
	Owner   string // canonical ID of its creator
}

// Body is what a put reads. The engine reads Reader into its stripe buffers and, beside the encode, feeds the bytes in
// order to each of Digests (on a goroutine of its own for large bodies, inline for small ones), so that no digest ever
// stalls the encode. When the body has ended, Length bytes long, and all digests have caught up, Seal is called once,
// before the commit; an error from it abandons the put and is returned as it is.
type Body struct {
	Reader  io.Reader // must yield exactly Length bytes, then io.EOF; any other error abandons the put and is returned
	Length  int64     // bytes
	Digests []hash.Hash
	Seal    func() (Sealed, error)
	// Interrupt makes a blocked Read fail, soon; another goroutine calls it, at most once, to give up a client that holds
	// a slab, sends nothing and has others waiting. nil: no Read blocks for long.
	Interrupt func()
	// AdmitTimeout replaces Config.AdmitTimeout for this body, unless it is zero.
	AdmitTimeout time.Duration
	// Pulled says that this node fetches the body itself, by RDMA. Its client cannot stall it, so it is neither read before
	// it has memory nor interrupted.
	Pulled bool
	// DMA, if not nil, reads the same body as Reader, straight into the engine's buffers.
	DMA shard.DMA

	lazy bool // reading takes memory of its own, so it must not begin before the put has its
}

// Sealed is what the edge learnt from the body.
type Sealed struct {
	ETag      string // without quotes
	Checksums []metadata.Checksum
}

// PutRequest stores an object.
type PutRequest struct {
	Bucket, Key  string
	Body         Body
	Headers      []metadata.Pair
	Precondition metadata.Precondition
	Tags         []metadata.Pair
	Lock         metadata.Lock
	Encryption   Encryption
	// StatedTime, unless zero, is the version's ModTime in Unix milliseconds. It is lowered to the
	// cluster's clock, and raised above the time of every version that the key keeps.
	StatedTime int64
	// WriteID, unless zero, makes all requests with this key and ID take effect at most once.
	WriteID metadata.WriteID
}

// PutResult is the version that was committed.
type PutResult struct {
	Version metadata.Version
	// Repeated says that an earlier request with the same WriteID decided the outcome. It is also set
	// beside the error if that request was refused. A repeated Version has no Parts.
	Repeated bool
}

// Object is an object opened for reading: its metadata, and its body through WriteTo. Close it.
type Object struct {
	metadata.Version
	// WriteRange writes body bytes [off, off+n) to w in order. Every byte was checked before it was written. After an
	// error nothing may be concluded from what w got: the edge must abort the connection.
	WriteRange func(ctx context.Context, w read.Client, off, n int64) error
	Close      func()
	// Unlock is nil unless the object is encrypted. It fetches the key or checks the customer's, and can add the checksums
	// that an opaque mode hides. WriteRange calls it if necessary, without a customer key. It must not run beside other calls.
	Unlock func(ctx context.Context, customerKey *sse.Key, withChecksums bool) error
}

// ListRequest asks for one page.
type ListRequest struct {
	Bucket, Prefix, Delimiter string
	After                     string // keys and common prefixes strictly greater than this
	Max                       int    // 0..1000
}

// ListResult is one page; Entries and Prefixes are each in order.
type ListResult struct {
	Entries   []metadata.Entry
	Prefixes  []string
	Truncated bool
	Next      string // last key or common prefix given, when Truncated
}

// CopyRequest copies an object (or a range of it as a part).
type CopyRequest struct {
	SrcBucket, SrcKey string
	SrcCondition      func(*metadata.Version) error // x-amz-copy-source-if-*; nil is none
	DstBucket, DstKey string
	Headers           []metadata.Pair // replacing headers; nil copies the source's
	Precondition      metadata.Precondition
	// Digests makes the digests and Seal for a body of this length: the copy's ETag and checksums.
	Digests func(src *metadata.Version) ([]hash.Hash, func() (Sealed, error))
	// For UploadPartCopy:
	UploadID   ident.ID
	PartNumber int
	Range      func(size int64) (off, n int64, err error) // nil is the whole source
	SrcParts   metadata.PartSelection                     // the source's parts to look up; it must cover Range

	SrcVersion  metadata.VersionID
	ReplaceTags bool // store Tags instead of the source's tags
	Tags        []metadata.Pair
	Lock        metadata.Lock // the source's lock is never copied

	Encryption     Encryption // the source's is never copied; a part uses only CustomerKey
	SrcCustomerKey *sse.Key

	StatedTime int64 // as in PutRequest; a part has none
}

// CopyResult is the new version or part.
type CopyResult struct {
	Source  metadata.Version
	Version metadata.Version // CopyObject
	Part    metadata.Part    // UploadPartCopy

	Encryption metadata.Encryption // of the new version or the upload
}

// CreateUploadRequest opens a multipart upload.
type CreateUploadRequest struct {
	Bucket, Key string
	Headers     []metadata.Pair
	Algorithm   uint8
	Composite   bool
	Tags        []metadata.Pair
	Lock        metadata.Lock
	Encryption  Encryption
}

// PutPartRequest stores one part.
type PutPartRequest struct {
	Bucket, Key string
	UploadID    ident.ID
	Number      int
	Body        Body
	// ExtraDigests, if set, is called with the open upload before the body is read. The hashes that it returns see every
	// byte, like Body.Digests.
	ExtraDigests func(upload *metadata.Upload) []hash.Hash
	CustomerKey  *sse.Key // if the upload was created with one
}

// CompleteRequest stitches parts together.
type CompleteRequest struct {
	Bucket, Key  string
	UploadID     ident.ID
	Parts        []metadata.CompletePart
	MinPartSize  int64
	Precondition metadata.Precondition
	// Checksum computes the object's checksum and ETag from its parts, as the group has them; it may refuse (BadDigest).
	Seal func(upload *metadata.Upload, parts []metadata.Part) (Sealed, error)
	// CustomerKey is required only if the upload has a checksum algorithm. Without it, the object gets no checksum.
	CustomerKey *sse.Key
	StatedTime  int64 // as in PutRequest
}

// ListUploadsRequest asks for one page of open uploads.
type ListUploadsRequest struct {
	Bucket, Prefix, Delimiter string
	KeyMarker                 string
	UploadIDMarker            ident.ID
	Max                       int
}

// ListUploadsResult is one page.
type ListUploadsResult struct {
	Uploads   []metadata.Upload
	Prefixes  []string
	Truncated bool
	NextKey   string
	NextID    ident.ID
}

// ListPartsResult is one page.
type ListPartsResult struct {
	Upload    metadata.Upload
	Parts     []metadata.Part
	Truncated bool
	Next      int
	// Unlock is nil unless the upload's encryption is opaque. It adds the checksums to Parts.
	Unlock func(ctx context.Context, customerKey *sse.Key) error
}
