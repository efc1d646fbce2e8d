// Package shard is the vocabulary of shards and the interfaces through which they are stored and fetched: on this
// node's drives (shard/store), over TCP (shard/tcp) or over RDMA (shard/rdma). shard/shardtest holds the one
// conformance and fault suite that each of them passes.
//
// A blob is the erasure-coded body of one object or part. It has k data and m parity shards of equal length; shard i
// lives on the i-th drive of the blob's placement group. A shard is a run of cells, one for each stripe; every 64 KiB
// of it (a block; the last may be shorter) carries a CRC32C seeded with the blob's identity and the block's position,
// computed once by the gateway that encoded it and checked by whoever stores it and by whoever uses it.
package shard

import (
	"context"

	"objstore/internal/ident"
)

// BlockSize is the unit of checksums, in bytes. Block b of a shard is bytes [b*BlockSize, min((b+1)*BlockSize, Length)).
const BlockSize = 64 << 10

// Align is the unit of drive I/O, in bytes: cells, and so shard lengths, are multiples of it.
const Align = 4 << 10

// SegmentLimit is the shard length, in bytes, below which a shard is a record in a segment. Longer ones are
// files, and one of exactly this length may be either.
const SegmentLimit = 1 << 20

// Ref names one shard on one drive as the caller's map has it.
type Ref struct {
	Drive       ident.Drive
	Incarnation ident.Incarnation
	Epoch       uint64 // map epoch the caller used; a store that knows a newer one for this drive says StaleEpoch
	Blob        ident.ID
	Index       uint8 // 0..k-1 data, k..n-1 parity
}

// Spec is everything a shard's header records. It is complete before the first byte is sent.
type Spec struct {
	Ref
	K, M     uint8
	CellSize uint32 // bytes; cells of full stripes
	Length   uint64 // bytes of cells in this shard: a multiple of Align, > 0
	BodyLen  uint64 // bytes of the blob's body

	Bucket  ident.ID
	Key     string // the object's key, for recovery from drives alone; never part of a path
	Version ident.ID
	Part    uint16 // multipart part number, 0 for a single-part object

	Writer  WriterID // who is writing, for Abandon
	Attempt uint32   // 1 for the first try; attempt n+1 is opened only after n ended
	Repair  bool     // a rebuild: replaces a torn or corrupt shard of the same (blob, index)
}

// WriterID identifies the gateway process that puts a blob, for orphan collection (PROTOCOLS D).
type WriterID struct {
	Node    ident.Node
	StartID ident.ID // random for each process start
	Put     uint64   // counts the puts of that process
}

// Ack is a durable acknowledgement: the shard is on stable storage, with its directory entry.
type Ack struct {
	Drive       ident.Drive
	Incarnation ident.Incarnation
	Digest      uint64 // Digest of the shard's CRC table, computed by the store from what it wrote
}

// State of a shard as its drive sees it.
type State uint8

const (
	StateUnknown State = iota // could not be found out
	StateOK                   // sealed; with Verify also: every block and both ends read and right
	StateMissing              // authoritatively absent from this incarnation
	StateCorrupt              // sealed, but read and wrong; or torn; or unreadable on a drive that can be read elsewhere
	StateWriting              // a writer or a delete is active
)

var stateNames = [...]string{"unknown", "ok", "missing", "corrupt", "writing"}

func (s State) String() string { return stateNames[s] }

// Info describes one shard on its drive.
type Info struct {
	Spec
	State  State
	Digest uint64 // when sealed
	Path   string // absolute file path on its node
	Offset uint64 // bytes from the start of Path to the shard's header
	Size   uint64 // bytes from the header to the end of the shard, header and footer included
	Detail string // for StateCorrupt: what was read and what was expected, or why it could not be read
}

// ReadRequest asks for bytes [Offset, Offset+Length) of a shard's cells. Offset is a multiple of BlockSize; Length is
// a multiple of BlockSize or ends at the shard's end.
type ReadRequest struct {
	Ref
	Offset uint64
	Length uint64
	// Digest is what the commit says of the whole shard; a shard that has another one is Corrupt, however well its
	// blocks agree with its own checksums. 0 is not checked.
	Digest uint64
}

// Endpoint is the drives of one node, local or remote. All methods are safe for concurrent use and end by ctx's
// deadline at the latest; nothing waits on a stuck drive without one. Errors carry an oerr.Kind: ShardMissing (the drive
// answered: absent), Corrupt, StaleEpoch, WrongIncarnation, DriveFenced, DriveFull, Busy, Exists, InProgress,
// InvalidArgument, Unavailable (node or drive not reachable: state unknown), DeadlineExceeded.
type Endpoint interface {
	// Create begins a shard. Transports may delay the first network traffic to the first Append or Commit, and report
	// Create's error there. The writer dies with ctx.
	Create(ctx context.Context, spec Spec) (Writer, error)
	// Read fills dst (len(dst) == req.Length) and returns the CRCs of the blocks read, as stored. It does NOT check
	// them: the reader of the object does (CheckBlocks), after the transfer, before use. dst stays the caller's; it
	// may have been written to when an error returns. If buf is nil, dst is not touched after return. Otherwise dst
	// lies inside buf, and the error may wrap a *PendingRead.
	Read(ctx context.Context, req ReadRequest, buf *Buf, dst []byte) (crcs []uint32, err error)
	// ReadChecked is Read, and verifies every block once. A block that differs from its stored checksum is Corrupt.
	ReadChecked(ctx context.Context, req ReadRequest, buf *Buf, dst []byte) error
	// ReadBatch is ReadChecked for each read, and sets each Err. The reads fail separately, but one that hangs may
	// delay the others until ctx ends.
	ReadBatch(ctx context.Context, reads []*BatchRead)
	// Stat says what the drive has. verify reads and checks every block, header and footer, from the drive, not from
	// the page cache where that is possible.
	Stat(ctx context.Context, ref Ref, verify bool) (Info, error)
	// Delete removes a shard, durably, and cancels an open writer of it. Deleting what is not there succeeds.
	Delete(ctx context.Context, refs []Ref) []error
	// List returns up to max shards of a drive in (blob, index) order, starting after (after, afterIndex); headers are
	// not read, so only Ref, State, Length and Digest are set. It is a drive's inventory.
	List(ctx context.Context, drive ident.Drive, after ident.ID, afterIndex uint8, max int) ([]Info, error)
	// CountingItself serves Counted. An endpoint that chooses between transports returns a copy of itself that tells
	// count which of them carried the bytes. Any other returns nil.
	CountingItself(count Count) Endpoint
}

// Writer writes one shard from one goroutine. Exactly one of Commit and Abort ends it; Abort after either is a no-op.
//
// A shard is written at the pace of the client that uploads it. Unless it pauses, a writer keeps a
// connection until its commit, and the buffers of a small shard too, so a few hundred slow clients
// would use up both.
//
// A paused writer keeps the claim on its shard, its checksums and one open file. Without an open
// descriptor, Linux may forget a failed writeback, and the commit's sync would succeed. A failed
// pause or resume is not repeated on another connection, because the gateway would have to keep its
// buffers until the server has answered. As after any failed shard, the upload succeeds if enough
// others remain.
type Writer interface {
	// Append adds data, which lies inside buf, and its block CRCs (one for each BlockSize, the last block may be
	// short only at the shard's end). Who stores them checks the CRCs first: what was damaged on its way is Corrupt, here
	// or in Commit, and never acknowledged. The total appended must be Spec.Length at Commit. A writer that needs data
	// after returning retains buf and releases it when done; data must not change until then.
	Append(ctx context.Context, buf *Buf, data []byte, crcs []uint32) error
	// AppendChecked is Append for data that has just passed CheckBlocks for its place in the shard, in the same
	// memory, or from which the caller computed crcs. The writer need not verify it again.
	AppendChecked(ctx context.Context, buf *Buf, data []byte, crcs []uint32) error
	// Pause lets the writer wait for a long time without holding anything scarce. It returns when the drive's node
	// has taken over everything that was appended. From then on, the writer holds no connection, and no buffer on
	// either node. The next Append, Commit or Abort continues it. Pause makes nothing durable. An error ends the
	// writer, as in Append.
	Pause(ctx context.Context) error
	// Commit returns after the shard, its end mark and its directory entry are on stable storage.
	Commit(ctx context.Context) (Ack, error)
	// Abort drops the shard. It does not wait for the drive.
	Abort(cause error)
}

// Dialer finds the endpoint for a node, local, TCP or RDMA; the selection rule lives in its implementation.
type Dialer interface {
	// Endpoint returns the endpoint to use for one shard of this length on this node, and the transport's name for
	// the byte counters: "local", "tcp" or "rdma". It does not block; an unreachable node shows in the calls.
	Endpoint(node ident.Node, length uint64) (ep Endpoint, transport string)
}
