package metadata

import (
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
)

// Limits, enforced in Validate of each command. All in bytes unless said otherwise.
const (
	MaxKeyLen      = 1024    // S3's limit, UTF-8
	MaxInline      = 8 << 10 // bodies up to this size live in the metadata row
	MaxUserMeta    = 2 << 10 // S3's limit: sum of names and values
	MaxHeaders     = 8 << 10 // all stored headers together
	MaxParts       = 10000
	MaxListKeys    = 1000    // keys in one List answer
	MaxCommandSize = 1 << 20 // one log entry
)

// Pair is a stored header: a system header ("Content-Type") or user metadata ("x-amz-meta-…"), as it is to be returned.
type Pair struct{ Name, Value string }

// Checksum is one x-amz-checksum value.
type Checksum struct {
	Algorithm uint8 // 1 CRC32, 2 CRC32C, 3 CRC64NVME, 4 SHA1, 5 SHA256; checksum.go has the later ones
	Composite bool  // computed over the parts' checksums; ETag-style "-N" suffix at the edge
	Value     []byte
}

// Blob is where the shards of one body are. Rows store the placement group and the missing shards, never drives.
type Blob struct {
	ID       ident.ID
	PG       ident.PG
	Epoch    uint64 // map epoch of the write
	K, M     uint8
	CellSize uint32
	Size     int64    // body bytes
	Missing  uint32   // bitmap of shard indexes without a durable acknowledgement
	Digests  []uint64 // one for each of the K+M shards (shard.Digest)
	// Who wrote it; also in each shard's header.
	WriterNode  ident.Node
	WriterStart ident.ID
	WriterPut   uint64
}

// Part is one run of body bytes: the whole body of a single-part object (Number 0), or one part of a multipart object.
type Part struct {
	Number   uint16 // 1..10000; 0 for single-part
	Size     int64
	ETag     string // without quotes
	ModTime  int64  // Unix milliseconds
	Checksum *Checksum
	Blob     *Blob    // nil when Size is 0 or the body is inline
	Salt     sse.Salt // zero unless Blob is encrypted
}

// Version is one object version: all that HEAD needs, and where the body is.
type Version struct {
	ID           ident.ID // chosen by the gateway before the first byte; "null" at the edge in unversioned buckets
	Seq          uint64   // assigned in apply: the span's counter
	Key          string
	DeleteMarker bool
	Size         int64
	ETag         string // without quotes
	ModTime      int64  // Unix milliseconds: max(leader's clock or stated time, this key's previous + 1), settled in apply
	Headers      []Pair
	Checksums    []Checksum
	Parts        []Part
	Inline       bool // the body is in the d/ row
	// Omitted is set only in answers to QueryGetSelected. Use PartCount and PartAt where it may be.
	Omitted OmittedParts

	Versioned  bool // it was written while versioning was enabled; otherwise it is its key's null version
	Tags       []Pair
	Lock       Lock
	Encryption Encryption
	// Bucket is not stored with the version. Answers have it, and the object engine fills it in after a write.
	Bucket BucketState
	// Replication is not stored either. The object engine fills it in when it opens one version.
	Replication ReplicationStatus

	changed lastChange // assigned in apply
}

// Multipart reports whether the object was made by CompleteMultipartUpload.
func (v *Version) Multipart() bool {
	return v.Omitted != OmittedParts{} || len(v.Parts) > 0 && v.Parts[0].Number != 0
}

// Precondition is checked against the key's current version in apply.
type Precondition struct {
	IfNoneMatchAny bool     // "*": fails when a current version exists
	IfNoneMatch    []string // ETags without quotes: fails when the current version has one of them
	IfMatch        []string // ETags; "*" matches any current version; NoSuchKey when there is none
}

// Op says which command an entry is. Values are part of the log format: append, never reuse.
type Op uint8

const (
	OpCreateSpan     Op = 1  // Span
	OpSealSpan       Op = 2  // bucket delete: seals if there is no l/ and no v/ row, else BucketNotEmpty; open uploads go to g/
	OpDropSpan       Op = 3  // after group 0 removed the bucket: drops what a sealed span still has, but its g/ and j/ rows
	OpSetMinEpoch    Op = 4  // raises the span's minimum map epoch
	OpPut            Op = 5  // Key, Version, Body (inline), Precondition
	OpDelete         Op = 6  // Key, Precondition: removes the current version, or with versioning adds a delete marker. Absent is success
	OpCreateUpload   Op = 7  // Key, Upload
	OpPutPart        Op = 8  // Key, UploadID, Part: checked against the u/ row; a replaced part goes to g/
	OpCompleteUpload Op = 9  // Key, UploadID, Complete, Precondition, Version.ID
	OpAbortUpload    Op = 10 // Key, UploadID
	OpLanded         Op = 11 // Landings: late or repaired shards; clears Missing bits and r/ rows. Refused below the minimum map epoch
	OpReportBad      Op = 12 // Reports: a check found shards missing or corrupt; makes r/ rows where the blob is referenced
	OpRepairDone     Op = 13 // Repairs: terminal states other than repaired: superseded, absent, lost
	OpGarbageDone    Op = 14 // Blobs: all drives have answered; drops their g/ rows
	OpAbandon        Op = 15 // Blobs with Key: live if referenced or garbage (Result.Live), else an a/ row; a later commit is refused
	OpDeleteVersion  Op = 16 // Key, Target, Precondition, BypassGovernance. Absent is success. This and later ops need format.Versioning
	OpSetTags        Op = 17 // Key, Target, Expect, Tags
	OpSetRetention   Op = 18 // Key, Target, Expect, Lock.Retention, BypassGovernance
	OpSetLegalHold   Op = 19 // Key, Target, Expect, Lock.Hold
	OpConfigure      Op = 20 // Setting, Settings
	OpExpire         Op = 21 // LifecycleID, Expirations
	OpCountUsage     Op = 22 // extends an incomplete Usage by one page of rows
	OpIndexBlobs     Op = 23 // Count: extends the span's index of blobs by placement group. It needs format level 3

	OpSetDefaultEncryption Op = 24 // DefaultEncryption. This and the next need format.Encryption
	OpSetBucketKey         Op = 25 // BucketKey, OldWrapped

	OpReplaceBlob Op = 26 // Key, OldBlob, NewBlob, Epoch. NoSuchKey if OldBlob is not referenced. It needs format.Reencoding
	OpTrimWrites  Op = 27 // removes the outcomes of expired write IDs. It needs format level 4
)

// Command is one log entry of a metadata group. Only the fields that Op names are encoded.
type Command struct {
	Op        Op
	RequestID ident.ID // dedup window: a retry with the same id gets the first result
	// FirstIndex is the group's applied index when the request was first tried; 0 until a try may have been proposed. A
	// retry older than the dedup window is answered OutcomeUnknown and never applied.
	FirstIndex uint64
	Bucket     ident.ID // names the span together with Key
	Generation uint64   // the span generation the caller's map has
	Epoch      uint64   // the map epoch the caller's placement used
	Now        int64    // Unix milliseconds, stamped by the leader before it proposes; the only time there is in apply

	Key          string
	Version      *Version
	Body         []byte // inline body, ≤ MaxInline
	Precondition Precondition
	UploadID     ident.ID
	Upload       *Upload
	Part         *Part
	Complete     []CompletePart
	MinPartSize  int64 // of all parts but the last (5 MiB at the S3 edge)
	Checksums    []Checksum
	ETag         string // of the completed object, computed by the gateway from the parts it listed
	Span         *Span
	MinEpoch     uint64
	Landings     []Landing
	Reports      []Report
	Repairs      []RepairOutcome
	Blobs        []ident.ID
	// Abandoned may give the placement of some of Blobs (OpAbandon), so that their garbage rows know it.
	Abandoned []Blob
	// IndexParts selects version 3 of OpCompleteUpload. Set it only in a cluster at format level 2 or higher.
	IndexParts bool
	// StatedTime, unless zero, is the ModTime that OpPut, OpDelete or OpCompleteUpload asks for, in Unix
	// milliseconds. Set it only in a cluster at format level 4 or higher. It implies IndexParts.
	StatedTime int64
	// WriteID, unless zero, makes OpPut, OpDelete or OpDeleteVersion take effect at most once.
	// Set it only in a cluster at format level 4 or higher.
	WriteID WriteID
	// Origin and PutKind describe a write in the change log; see SetOrigin. They imply IndexParts.
	Origin  Origin
	PutKind ChangeKind // ChangePost or ChangeCopy; 0 is ChangePut
	// CodeOnly keeps a refusal's text out of the dedup window. The router sets it from format.ErrorCodes on.
	CodeOnly bool

	Target           VersionID
	Expect           ident.ID // unless zero, Target must resolve to the version with this Version.ID
	BypassGovernance bool
	Tags             []Pair
	Lock             Lock
	Setting          Setting
	Settings         BucketSettings
	LifecycleID      ident.ID // of the rules that Expirations follow
	Expirations      []Expiration

	Count int // the most blobs that OpIndexBlobs adds, ≤ MaxListKeys

	DefaultEncryption DefaultEncryption
	BucketKey         *BucketKey
	OldWrapped        []byte // the wrapping that BucketKey replaces; empty for a new key

	OldBlob ident.ID
	NewBlob *Blob // has the same bytes as OldBlob, and an ID from SuccessorID

	Log         LogCommand
	Replication *ReplicationCommand

	first bool // version 1 of an op that has a second one: it has the effect of that time
}

// Span is a key range of one bucket, as its group keeps it.
type Span struct {
	Bucket     ident.ID
	Start, End string // [Start, End); End "" is no bound
	Generation uint64
	MinEpoch   uint64
	Seq        uint64 // last sequence number handed out
	Sealed     bool
	Versioning uint8 // VersioningOff, VersioningEnabled or VersioningSuspended
}

// Upload is an open multipart upload.
type Upload struct {
	ID        ident.ID
	Key       string
	Created   int64 // Unix milliseconds
	Headers   []Pair
	Algorithm uint8 // checksum algorithm asked for at creation, 0 none
	Composite bool  // checksum type
	Done      *UploadDone
	Tags      []Pair // for the object
	Lock      Lock

	Encryption Encryption
}

// UploadDone is left for 24 h after Complete, so that a repeated Complete gets the first answer.
type UploadDone struct {
	Version  ident.ID
	ETag     string
	At       int64
	Checksum *Checksum
	List     [32]byte // ListHash of the parts that were listed; zero in rows of older commands
	Seq      uint64   // of the version; 0 if it is a null version
}

// CompletePart is one part as CompleteMultipartUpload lists it.
type CompletePart struct {
	Number   uint16
	ETag     string
	Checksum []byte // when given
}

// Landing says that a shard is now durable on its drive. Who proposes it has found the drive at this incarnation in the map
// of the command's Epoch: a span whose minimum epoch is higher refuses the command, and so what an incarnation acknowledged
// before it was replaced is never recorded as being on its successor.
type Landing struct {
	Key         string
	Blob        ident.ID
	Index       uint8
	Drive       ident.Drive
	Incarnation ident.Incarnation
	Digest      uint64 // must equal the committed digest
}

// Report says that a check found a shard missing or corrupt.
type Report struct {
	Key     string
	Version ident.ID
	Blob    ident.ID
	Index   uint8
}

// RepairState is how a repair row ends.
type RepairState uint8

const (
	RepairSuperseded RepairState = iota + 1 // the blob is no longer referenced
	RepairAbsent                            // authoritatively absent
	RepairLost                              // fewer than k good shards: kept, reported
)

// RepairOutcome ends one repair row.
type RepairOutcome struct {
	Blob  ident.ID
	Index uint8
	State RepairState
}

// Result is what apply answers. Kind is an oerr.Kind: 0 means success here.
type Result struct {
	Code    uint8 // 0 success, else 1 + oerr.Kind
	Detail  string
	Version ident.ID // of the object put, deleted or completed
	Seq     uint64
	ModTime int64
	ETag    string
	Live    []bool // OpAbandon: for each of Blobs, whether it was left alone: it is referenced, or its g/ row sees to it
	Index   uint64 // log index that produced it; set by the host

	Versioned    bool // Version is not a null version
	DeleteMarker bool // Version is a delete marker
	Bucket       BucketState

	// Repeated says that the command changed nothing, because its WriteID was used before. The result
	// is then that of the first attempt, so this command's blob should go to OpAbandon.
	Repeated   bool
	Checksums  []Checksum // of a repeated OpPut, as the first attempt stored them
	Encryption Encryption // likewise
}

// RepairRow is one shard to rebuild. Rows are made in the batch that makes them necessary.
type RepairRow struct {
	Blob     Blob // as the referencing row has it now
	Index    uint8
	Bucket   ident.ID
	Key      string
	Version  ident.ID
	Part     uint16
	UploadID ident.ID // set while the part belongs to an open upload
	Priority uint8    // remaining redundancy when the row was made: good shards - k
	Created  int64    // Unix milliseconds
	Checked  bool     // from a failed check: repair at once; from a commit: when ≥ 30 s old
	Lost     bool
}

// GarbageRow is a blob whose shards are to be removed from all n drives.
type GarbageRow struct {
	Blob    Blob
	Bucket  ident.ID
	Key     string
	Created int64
}

// Entry is one row of a listing.
type Entry struct {
	Key       string
	Version   ident.ID
	Size      int64
	ETag      string
	ModTime   int64
	Algorithm uint8 // checksum algorithm, 0 none
	Composite bool
}

// QueryOp says which question a Query asks. Values are part of the wire format.
type QueryOp uint8

const (
	QueryGet         QueryOp = 1 // Key: the newest version, which may be a delete marker, with its inline body if WithBody
	QueryList        QueryOp = 2 // Prefix, Delimiter, After, Max
	QueryUploads     QueryOp = 3 // Prefix, After (key), AfterUpload, Max; the uploads have no Headers, Tags and Encryption
	QueryUpload      QueryOp = 4 // Key, UploadID
	QueryParts       QueryOp = 5 // Key, UploadID, AfterPart, Max
	QueryRepair      QueryOp = 6 // group-wide: After (opaque cursor), Max
	QueryGarbage     QueryOp = 7 // group-wide: After (opaque cursor), Max; see MaxGarbageRows
	QueryBlobs       QueryOp = 8 // group-wide: all referenced blobs, for the verify pass: After (opaque cursor), Max
	QueryReferenced  QueryOp = 9 // Key, Blobs: which of them are referenced, in open uploads included, or were and are garbage now
	QuerySpans       QueryOp = 10
	QueryRepairCount QueryOp = 11 // group-wide: pending and lost rows
	QueryGetSelected QueryOp = 12 // QueryGet with only the parts that Select names; needs format level 2, see GetQuery
	QueryBlobOrder   QueryOp = 13 // group-wide: Blobs and Garbage of all spans, by blob ID: After (a blob ID), Max; needs format.Recovery
	QueryBlobRows    QueryOp = 14 // QueryReferenced with the rows of those blobs, in Blobs and Garbage; needs format.Moves
	QueryGetVersion  QueryOp = 15 // QueryGetSelected for the version Target. This and later queries need format.Versioning
	QueryVersions    QueryOp = 16 // Prefix, Delimiter, After and Target (the markers), Max, WithTags: Versions and Prefixes
	QueryBucket      QueryOp = 17 // the bucket's settings and usage, in Buckets
	QueryBuckets     QueryOp = 18 // group-wide: Buckets, without lifecycle rules and tags: After (opaque cursor), Max
)

// Query is a question to one metadata group.
type Query struct {
	Op          QueryOp
	Bucket      ident.ID
	Generation  uint64
	Key         string
	WithBody    bool
	Prefix      string
	Delimiter   string
	After       string // keys (or common prefixes) strictly after this; for group-wide queries an opaque cursor
	AfterUpload ident.ID
	AfterPart   uint16
	UploadID    ident.ID
	Max         int // ≤ MaxListKeys
	Blobs       []ident.ID
	Select      PartSelection
	Target      VersionID
	WithTags    bool
	PGs         []ident.PG // ascending
	Lookups     []Lookup
	KeyName     string // of a master key
	Position    uint64 // in the change log
}

// Answer holds what the query asked for; the rest is zero.
type Answer struct {
	Version    *Version
	Body       []byte
	Entries    []Entry
	Prefixes   []string // common prefixes; with Entries in one order by the caller
	Truncated  bool
	Next       string // cursor or last key, when Truncated
	Uploads    []Upload
	Upload     *Upload
	Parts      []Part
	Repairs    []RepairRow
	Garbage    []GarbageRow
	Blobs      []BlobRef
	Referenced []bool
	Spans      []Span
	Pending    int64
	Lost       int64
	Versions   []VersionEntry
	Buckets    []BucketStatus
	Found      []LookupResult

	DefaultEncryption DefaultEncryption
	Keys              []BucketKey

	Logs    []LogState
	Changes []Change

	Replication *ReplicationAnswer
}

// BlobRef is a blob and the row that references it.
type BlobRef struct {
	Blob     Blob
	Bucket   ident.ID
	Key      string
	Version  ident.ID
	Part     uint16
	UploadID ident.ID
}
