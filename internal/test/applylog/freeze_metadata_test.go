package applylog

import (
	"cmp"
	"fmt"

	"objstore/internal/ident"
	"objstore/metadata"
)

// metadataLog records commands of a metadata group. Every log starts with one span for all keys of one bucket.
type metadataLog struct{ *recorder }

func metadataScripts() []script[metadataLog] {
	return []script[metadataLog]{
		{"spans", metadataLog.spans}, {"objects", metadataLog.objects}, {"uploads", metadataLog.uploads},
		{"many-parts", metadataLog.manyParts}, {"repair", metadataLog.repair}, {"retries", metadataLog.retries},
		{"seal-limit", metadataLog.sealLimit}, {"invalid-puts", metadataLog.invalidPuts},
		{"invalid-commands", metadataLog.invalidCommands}, {"malformed", metadataLog.malformed},
	}
}

// rawID returns an identifier whose bytes contain counter.
func rawID(n int) ident.ID { return ident.ID(fmt.Appendf(nil, "%09d-%s", n, counter)) }

func bucketID() ident.ID { return ident.ID{'b'} }

// encode fills in the fields that every command has, unless they are set.
func (l metadataLog) encode(c metadata.Command) []byte {
	c.RequestID, c.Bucket = cmp.Or(c.RequestID, rawID(len(l.entries))), cmp.Or(c.Bucket, bucketID())
	c.Generation = cmp.Or(c.Generation, 1)
	c.Epoch = cmp.Or(c.Epoch, 1)
	c.Now = l.nowMS
	return c.Append(nil)
}

func (l metadataLog) ok(commands ...metadata.Command) {
	l.t.Helper()
	for _, c := range commands {
		l.record(l.encode(c), 1, true)
	}
}

func (l metadataLog) refused(commands ...metadata.Command) {
	l.t.Helper()
	for _, c := range commands {
		l.record(l.encode(c), 1, false)
	}
}

// okVersion1 records the first version of a command that has two.
func (l metadataLog) okVersion1(c metadata.Command) {
	l.t.Helper()
	data := l.encode(c)
	data[0] = 1
	l.record(data, 1, true)
}

func createSpan(start, end string) metadata.Command {
	return metadata.Command{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: bucketID(), Start: start, End: end, Generation: 1}}
}

// blob returns a 2+2 blob whose shard 0 is missing.
func blob(n int) *metadata.Blob {
	return &metadata.Blob{ID: rawID(n), PG: 7, Epoch: 1, K: 2, M: 2, CellSize: 4096, Size: 9000, Missing: 1,
		Digests: []uint64{10, 11, 12, 13}, WriterNode: 3, WriterStart: rawID(0), WriterPut: 5}
}

func checksum() metadata.Checksum { return metadata.Checksum{Algorithm: 2, Value: []byte{1, 2, 3, 4}} }

func headers() []metadata.Pair {
	return []metadata.Pair{{Name: "Content-Type", Value: "text/plain"}, {Name: "x-amz-meta-a", Value: "b"}}
}

func putInline(key string, version int, body string) metadata.Command {
	return metadata.Command{Op: metadata.OpPut, Key: key, Body: []byte(body), Version: &metadata.Version{
		ID: rawID(version), Size: int64(len(body)), ETag: "etag", Headers: headers(), Checksums: []metadata.Checksum{checksum()}}}
}

func putBlob(key string, n int) metadata.Command {
	c, b := putInline(key, n, ""), blob(n)
	c.Version.Size, c.Version.Parts = b.Size, []metadata.Part{{Size: b.Size, Blob: b}}
	return c
}

func deleteKey(key string) metadata.Command { return metadata.Command{Op: metadata.OpDelete, Key: key} }

func createUpload(upload int) metadata.Command {
	return metadata.Command{Op: metadata.OpCreateUpload, Key: "k", Upload: &metadata.Upload{ID: rawID(upload), Headers: headers(), Algorithm: 2, Composite: true}}
}

func putPart(upload int, number uint16, n int) metadata.Command {
	b := blob(n)
	return metadata.Command{Op: metadata.OpPutPart, Key: "k", UploadID: rawID(upload),
		Part: &metadata.Part{Number: number, Size: b.Size, ETag: "part", Checksum: new(checksum()), Blob: b}}
}

func complete(upload int, numbers ...uint16) metadata.Command {
	c := metadata.Command{Op: metadata.OpCompleteUpload, Key: "k", UploadID: rawID(upload), Version: &metadata.Version{ID: rawID(1000 + upload)},
		ETag: "etag-2", Checksums: []metadata.Checksum{checksum()}}
	for _, number := range numbers {
		c.Complete = append(c.Complete, metadata.CompletePart{Number: number, ETag: "part", Checksum: checksum().Value})
	}
	return c
}

func landed(n int, shard uint8) metadata.Command {
	return metadata.Command{Op: metadata.OpLanded, Landings: []metadata.Landing{{Key: "k", Blob: rawID(n), Index: shard, Drive: 1, Incarnation: 1, Digest: 10 + uint64(shard)}}}
}

func reportBad(n int, shard uint8) metadata.Command {
	return metadata.Command{Op: metadata.OpReportBad, Reports: []metadata.Report{{Key: "k", Blob: rawID(n), Index: shard}}}
}

func repairDone(n int, shard uint8, state metadata.RepairState) metadata.Command {
	return metadata.Command{Op: metadata.OpRepairDone, Repairs: []metadata.RepairOutcome{{Blob: rawID(n), Index: shard, State: state}}}
}

func blobsOp(op metadata.Op, blobs ...int) metadata.Command {
	c := metadata.Command{Op: op, Key: "k"}
	for _, n := range blobs {
		c.Blobs = append(c.Blobs, rawID(n))
	}
	return c
}

func (l metadataLog) spans() {
	seal, drop := metadata.Command{Op: metadata.OpSealSpan}, metadata.Command{Op: metadata.OpDropSpan}
	l.ok(createSpan("", ""), putBlob("k", 1), createUpload(1), putPart(1, 1, 2), metadata.Command{Op: metadata.OpSetMinEpoch, MinEpoch: 2})
	l.refused(createSpan("a", "b"), createSpan("", "b"), seal, drop, putBlob("k", 3), landed(1, 0), metadata.Command{Op: metadata.OpSealSpan, Generation: 2})
	l.okVersion1(landed(1, 0))
	l.ok(deleteKey("k"), seal, seal)
	l.refused(createSpan("", ""), deleteKey("k"))
	l.ok(drop, drop, blobsOp(metadata.OpGarbageDone, 1, 2, 3), drop)
	l.refused(deleteKey("k"))
	l.ok(createSpan("", "m"), createSpan("m", ""), putBlob("a", 4), putBlob("z", 5))
}

func (l metadataLog) objects() {
	l.ok(putInline("k", 1, ""), putInline("k", 2, "body"), putBlob("k", 3), putBlob("k", 4), putInline("a/\x00\xff", 5, "body"), deleteKey("absent"))
	l.refused(putBlob("other", 3), putBlob("other", 4))
	l.nowMS += 1000
	for _, c := range []metadata.Command{putInline("k", 6, "new"), deleteKey("k")} {
		for _, c.Precondition = range []metadata.Precondition{{IfNoneMatchAny: true}, {IfNoneMatch: []string{"etag"}}, {IfMatch: []string{"other"}}} {
			l.refused(c)
		}
		c.Precondition = metadata.Precondition{IfMatch: []string{"etag"}}
		l.ok(c)
		c.Key = "absent"
		l.refused(c)
	}
}

func (l metadataLog) uploads() {
	abort := metadata.Command{Op: metadata.OpAbortUpload, Key: "k", UploadID: rawID(2)}
	l.refused(putPart(1, 1, 1), complete(1, 1), abort)
	l.ok(putBlob("k", 9), createUpload(1), putPart(1, 1, 1), putPart(1, 1, 2), putPart(1, 2, 3), putPart(1, 3, 4), putPart(1, 4, 5), landed(2, 0))
	l.refused(createUpload(1), putPart(1, 5, 5), complete(1, 3, 1), complete(1, 5))
	l.refused(edited(func() metadata.Command { return complete(1, 1, 3) },
		func(c *metadata.Command) { c.Complete[0].ETag = "other" },
		func(c *metadata.Command) { c.Complete[0].Checksum = []byte{9} },
		func(c *metadata.Command) { c.MinPartSize = 5 << 20 },
		func(c *metadata.Command) { c.Precondition.IfNoneMatchAny = true },
	)...)
	l.ok(complete(1, 1, 3), complete(1, 1, 3), createUpload(2), putPart(2, 1, 6), abort, createUpload(3), putPart(3, 1, 7))
	l.refused(complete(1, 1), createUpload(1))
	l.okVersion1(complete(1, 1))
	l.okVersion1(complete(3, 1))
	l.nowMS += 24*60*60*1000 - 1 // completed uploads are remembered for a day
	l.ok(createUpload(4), complete(1, 1, 3))
	l.nowMS++
	l.ok(createUpload(5))
	l.refused(complete(1, 1, 3))
}

// manyParts makes an object whose part list needs rows of its own.
func (l metadataLog) manyParts() {
	l.ok(createUpload(1))
	var numbers []uint16
	for n := uint16(1); n <= 150; n++ {
		l.ok(putPart(1, n, int(n)))
		numbers = append(numbers, n)
	}
	l.ok(complete(1, numbers...), landed(150, 0), reportBad(1, 2), deleteKey("k"))
}

func (l metadataLog) repair() {
	l.ok(putBlob("k", 1), reportBad(1, 0), reportBad(1, 1), reportBad(1, 2), reportBad(99, 0),
		repairDone(1, 0, metadata.RepairLost), repairDone(1, 3, metadata.RepairLost), repairDone(1, 1, metadata.RepairAbsent),
		repairDone(99, 0, metadata.RepairSuperseded), landed(1, 1), landed(1, 1), landed(99, 0), putBlob("k", 2))
	abandon := blobsOp(metadata.OpAbandon, 1, 2, 3, 4) // garbage, live, placed, unknown
	abandon.Abandoned = []metadata.Blob{*blob(3)}
	l.ok(abandon, abandon)
	l.okVersion1(abandon)
	l.ok(blobsOp(metadata.OpGarbageDone, 1, 3))
	l.refused(putBlob("k", 3))
}

func (l metadataLog) retries() {
	const dedupEpoch = 1 << 17
	put := putBlob("k", 1)
	put.RequestID, put.FirstIndex = rawID(9999), 1
	for range 2 {
		l.ok(put, put)
		l.index += dedupEpoch
		l.ok(deleteKey("absent"))
	}
	l.refused(put)
}

// sealLimit seals a span whose open uploads have more parts than one entry removes.
func (l metadataLog) sealLimit() {
	const uploads, parts = 2001, 10
	l.record(l.encode(createUpload(1)), uploads, true)
	for n := range uint16(parts) {
		l.record(l.encode(metadata.Command{Op: metadata.OpPutPart, Key: "k", UploadID: rawID(1), Part: &metadata.Part{Number: n + 1}}), uploads, true)
	}
	l.refused(metadata.Command{Op: metadata.OpSealSpan})
	l.ok(metadata.Command{Op: metadata.OpSealSpan}, metadata.Command{Op: metadata.OpDropSpan})
}
