package metadata

import (
	"encoding/binary"

	"objstore/internal/oerr"
)

// commandVersion is the first byte of every command. It is the version of apply's behaviour, too: a change of what
// apply does to any row gets a new number, and a binary that does not know an entry's number stops the replica instead
// of guessing (PROTOCOLS A).
const commandVersion = 1

// secondVersion is that of the ops whose effect has changed; their encoding is the same. OpCompleteUpload leaves the hash
// of its part list behind, OpLanded is refused below the span's minimum map epoch, OpAbandon leaves a blob that is garbage
// already to its g/ row.
const secondVersion = 2

// indexedVersion is version 3 of OpCompleteUpload, again with the same encoding. It stores the size of each chunk of the
// part list, and records a refusal without its text.
const indexedVersion = 3

// codeOnlyFlag in the version byte is Command.CodeOnly. It goes with every op and version.
const codeOnlyFlag = 0x80

// newestVersion declares the command versions of each op: this binary applies 1 up to the result. An op that is not
// listed has none, so a replica stops at it. Some ops also have statedVersion, writeIDVersion and originVersion.
func newestVersion(op Op) byte {
	switch op {
	case OpCreateSpan, OpSealSpan, OpDropSpan, OpSetMinEpoch, OpPut, OpDelete, OpCreateUpload, OpPutPart, OpAbortUpload,
		OpReportBad, OpRepairDone, OpGarbageDone,
		OpDeleteVersion, OpSetTags, OpSetRetention, OpSetLegalHold, OpConfigure, OpExpire, OpCountUsage, OpIndexBlobs,
		OpSetDefaultEncryption, OpSetBucketKey, OpReplaceBlob, OpTrimWrites,
		OpSetNotifications, OpRenewWatch, OpAdvanceCursor, OpTrimLog, OpAcknowledgeGaps,
		OpSetReplication, OpControlReplication, OpReplicationProgress:
		return commandVersion
	case OpLanded, OpAbandon:
		return secondVersion
	case OpCompleteUpload:
		return indexedVersion
	}
	return 0
}

func hasSecond(op Op) bool { return newestVersion(op) >= secondVersion }

func (c *Command) version() byte {
	if c.hasOrigin() {
		return originVersion
	}
	if c.hasWriteID() {
		return writeIDVersion
	}
	if c.statesTime() {
		return statedVersion
	}
	if c.Op == OpCompleteUpload && c.IndexParts {
		return indexedVersion
	}
	if hasSecond(c.Op) && !c.first {
		return secondVersion
	}
	return commandVersion
}

// nowOffset is where Stamp finds Now: after version and op.
const nowOffset = 2

const (
	commandOp = "metadata.command"
	minHeader = nowOffset + 8 // bytes
)

// Append encodes c: version, op, Now (8 bytes big-endian, at a fixed place for Stamp), body, then what all commands
// have, then what Op names.
func (c *Command) Append(b []byte) []byte {
	version := c.version()
	if c.CodeOnly {
		version |= codeOnlyFlag
	}
	b = append(b, version, byte(c.Op))
	b = binary.BigEndian.AppendUint64(b, uint64(c.Now))
	body := c.Body
	if c.Op != OpPut {
		body = nil
	}
	b = appendBytes(b, body)
	b = append(b, c.RequestID[:]...)
	b = binary.AppendUvarint(b, c.FirstIndex)
	b = append(b, c.Bucket[:]...)
	b = binary.AppendUvarint(b, c.Generation)
	b = binary.AppendUvarint(b, c.Epoch)
	b = appendStr(b, c.Key)
	return c.appendTrailer(c.appendOp(b))
}

// Growth is what a command adds to the drives of its group.
type Growth uint8

const (
	GrowsNot  Growth = iota // it removes something, or says what became of something
	GrowsRows               // rows about a body that is elsewhere, or is to come
	GrowsBody               // a body
)

// GrowthOf says what an encoded command adds. What cannot be decoded adds nothing: it is refused by apply.
func GrowthOf(data []byte) Growth {
	if len(data) <= minHeader {
		return GrowsNot
	}
	switch Op(data[1]) {
	case OpPut:
		if data[minHeader] != 0 { // the body's length comes first
			return GrowsBody
		}
		return GrowsRows
	case OpCreateUpload, OpPutPart, OpSetTags, OpIndexBlobs:
		return GrowsRows
	}
	return GrowsNot
}

func (c *Command) appendOp(b []byte) []byte {
	switch c.Op {
	case OpCreateSpan:
		b = appendSpan(b, orZero(c.Span))
	case OpSetMinEpoch:
		b = binary.AppendUvarint(b, c.MinEpoch)
	case OpPut:
		b = appendVersion(b, orZero(c.Version))
		b = appendPrecondition(b, &c.Precondition)
	case OpDelete:
		b = appendPrecondition(b, &c.Precondition)
	case OpCreateUpload:
		b = appendUpload(b, orZero(c.Upload))
	case OpPutPart:
		b = append(b, c.UploadID[:]...)
		b = appendPart(b, orZero(c.Part))
	case OpCompleteUpload:
		b = append(b, c.UploadID[:]...)
		b = append(b, orZero(c.Version).ID[:]...)
		b = appendList(b, c.Complete, appendCompletePart)
		b = appendPrecondition(b, &c.Precondition)
		b = appendInt(b, c.MinPartSize)
		b = appendList(b, c.Checksums, appendChecksum)
		b = appendStr(b, c.ETag)
	case OpAbortUpload:
		b = append(b, c.UploadID[:]...)
	case OpLanded:
		b = appendList(b, c.Landings, appendLanding)
	case OpReportBad:
		b = appendList(b, c.Reports, appendReport)
	case OpRepairDone:
		b = appendList(b, c.Repairs, appendOutcome)
	case OpGarbageDone:
		b = appendList(b, c.Blobs, appendID)
	case OpAbandon:
		b = appendList(b, c.Blobs, appendID)
		b = appendList(b, c.Abandoned, appendBlob)
	case OpDeleteVersion:
		b = appendPrecondition(appendBool(c.Target.append(b), c.BypassGovernance), &c.Precondition)
	case OpSetTags, OpSetRetention, OpSetLegalHold:
		b = append(appendBool(c.Target.append(b), c.BypassGovernance), c.Expect[:]...)
		b = c.Lock.append(appendList(b, c.Tags, appendPair))
	case OpConfigure:
		b = c.Settings.append(append(b, byte(c.Setting)))
	case OpExpire:
		b = appendList(append(b, c.LifecycleID[:]...), c.Expirations, appendExpiration)
	case OpIndexBlobs:
		b = binary.AppendUvarint(b, uint64(c.Count))
	case OpSetDefaultEncryption:
		b = c.DefaultEncryption.append(b)
	case OpSetBucketKey:
		b = appendBytes(appendBucketKey(b, orZero(c.BucketKey)), c.OldWrapped)
	case OpReplaceBlob:
		b = appendBlob(append(b, c.OldBlob[:]...), orZero(c.NewBlob))
	case OpSetNotifications, OpRenewWatch, OpAdvanceCursor, OpTrimLog, OpAcknowledgeGaps:
		b = c.Log.append(b)
	case OpSetReplication, OpControlReplication, OpReplicationProgress:
		b = c.appendReplication(b)
	}
	return b
}

func orZero[T any](p *T) *T {
	if p == nil {
		return new(T)
	}
	return p
}

// DecodeCommand reads what Append wrote. Body is part of b itself; everything else is a copy. The error is
// InvalidArgument.
func DecodeCommand(b []byte) (*Command, error) {
	if err := checkHeader(b); err != nil {
		return nil, oerr.E(commandOp, oerr.InvalidArgument, err)
	}
	if len(b) > MaxCommandSize {
		return nil, oerr.Errorf(commandOp, oerr.InvalidArgument, "read a command of %d bytes, expected at most %d", len(b), MaxCommandSize)
	}
	if len(b) < minHeader {
		return nil, oerr.Errorf(commandOp, oerr.InvalidArgument, "read a command of %d bytes, expected at least %d", len(b), minHeader)
	}
	version := b[0] &^ codeOnlyFlag
	c := &Command{Op: Op(b[1]), first: version == commandVersion && hasSecond(Op(b[1])), Now: int64(binary.BigEndian.Uint64(b[nowOffset:]))}
	c.IndexParts = c.Op == OpCompleteUpload && version >= indexedVersion
	c.CodeOnly = b[0]&codeOnlyFlag != 0
	// The body comes before all strings, so that their one copy does not hold it a second time.
	head := dec{op: commandOp, kind: oerr.InvalidArgument, b: b, pos: minHeader}
	n := head.num(uint64(head.left()))
	if body := head.take(int(n)); len(body) > 0 {
		c.Body = body
	}
	if head.err != nil {
		return nil, head.err
	}
	if len(c.Body) > 0 && c.Op != OpPut {
		return nil, oerr.Errorf(commandOp, oerr.InvalidArgument, "read a body of %d bytes with op %d, expected none", n, c.Op)
	}
	d := newDec(commandOp, oerr.InvalidArgument, b[head.pos:])
	c.RequestID = d.id()
	c.FirstIndex = d.uv()
	c.Bucket = d.id()
	c.Generation = d.uv()
	c.Epoch = d.uv()
	c.Key = d.str()
	c.readOp(d)
	c.readTrailer(d, version)
	if err := d.end(); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *Command) readOp(d *dec) {
	switch c.Op {
	case OpCreateSpan:
		s := readSpan(d)
		c.Span = &s
	case OpSealSpan, OpDropSpan, OpCountUsage, OpTrimWrites:
	case OpSetMinEpoch:
		c.MinEpoch = d.uv()
	case OpPut:
		v := readVersion(d)
		c.Version = &v
		c.Precondition = readPrecondition(d)
	case OpDelete:
		c.Precondition = readPrecondition(d)
	case OpCreateUpload:
		u := readUpload(d)
		c.Upload = &u
	case OpPutPart:
		c.UploadID = d.id()
		p := readPart(d)
		c.Part = &p
	case OpCompleteUpload:
		c.UploadID = d.id()
		c.Version = &Version{ID: d.id()}
		c.Complete = list(d, 3, readCompletePart)
		c.Precondition = readPrecondition(d)
		c.MinPartSize = d.int()
		c.Checksums = list(d, minChecksum, readChecksum)
		c.ETag = d.str()
	case OpAbortUpload:
		c.UploadID = d.id()
	case OpLanded:
		c.Landings = list(d, minLanding, readLanding)
	case OpReportBad:
		c.Reports = list(d, minReport, readReport)
	case OpRepairDone:
		c.Repairs = list(d, minOutcome, readOutcome)
	case OpGarbageDone:
		c.Blobs = list(d, minID, readID)
	case OpAbandon:
		c.Blobs = list(d, minID, readID)
		c.Abandoned = list(d, minBlob, readBlob)
	case OpDeleteVersion:
		c.Target, c.BypassGovernance, c.Precondition = readVersionID(d), d.bool(), readPrecondition(d)
	case OpSetTags, OpSetRetention, OpSetLegalHold:
		c.Target, c.BypassGovernance, c.Expect = readVersionID(d), d.bool(), d.id()
		c.Tags, c.Lock = list(d, minPair, readPair), readLock(d)
	case OpConfigure:
		c.Setting, c.Settings = readSetting(d), readBucketSettings(d)
	case OpExpire:
		c.LifecycleID, c.Expirations = d.id(), list(d, minExpiration, readExpiration)
	case OpIndexBlobs:
		c.Count = int(d.num(MaxListKeys))
	case OpSetDefaultEncryption:
		c.DefaultEncryption = readDefaultEncryption(d)
	case OpSetBucketKey:
		c.BucketKey, c.OldWrapped = new(readBucketKey(d)), d.bytes()
	case OpReplaceBlob:
		c.OldBlob, c.NewBlob = d.id(), new(readBlob(d))
	case OpSetNotifications, OpRenewWatch, OpAdvanceCursor, OpTrimLog, OpAcknowledgeGaps:
		c.Log = readLogCommand(d)
	case OpSetReplication, OpControlReplication, OpReplicationProgress:
		c.readReplication(d)
	default:
		d.unknownf("read op %d, expected one of version %d", c.Op, commandVersion)
	}
}
