package applylog

import (
	"bytes"
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/metadata"
)

func stated(ms int64, c metadata.Command) metadata.Command {
	c.StatedTime = ms
	return c
}

func (l metadataLog) statedTimes() {
	completion := stated(5000, complete(1, 1))
	l.ok(stated(2000, putBlob("k", 1)), stated(1000, putBlob("k", 2)), stated(startMS+dayMS, putBlob("future", 3)),
		stated(1000, deleteKey("future")), versioning(metadata.VersioningEnabled), stated(500, putBlob("k", 4)),
		stated(3000, deleteKey("k")), createUpload(1), putPart(1, 1, 5), completion, completion,
		versioning(metadata.VersioningSuspended), putBlob("k", 6), stated(1, putBlob("k", 7)), stated(1, deleteKey("k")))
}

func (l metadataLog) moreChecksums() {
	const largest = metadata.MaxChecksum + 12 + 16 // with the nonce and tag of encryption
	put := func(algorithm uint8, size int) metadata.Command {
		c := putInline("k", int(algorithm), "body")
		c.Version.Checksums = []metadata.Checksum{{Algorithm: algorithm, Value: []byte(long(size))}}
		return c
	}
	l.ok(put(metadata.SHA512, largest), put(metadata.MD5, 16), put(metadata.XXHash64, 8), put(metadata.XXHash3, 8),
		put(metadata.XXHash128, 16))
	l.refused(put(metadata.SHA512, largest+1))

	upload, part := createUpload(1), putPart(1, 1, 1)
	upload.Upload.Algorithm = metadata.SHA512
	part.Part.Checksum = &metadata.Checksum{Algorithm: metadata.SHA512, Value: []byte(long(64))}
	l.ok(upload, part)
	completion := indexed(complete(1, 1))
	completion.Complete[0].Checksum = []byte(long(31))
	l.refused(completion)
	completion.Complete[0].Checksum = []byte(long(32)) // half of a SHA-512 is enough
	l.ok(completion)
}

func replaceBlob(n int) metadata.Command {
	next := blob(n)
	next.PG = 8
	next.K, next.M = 3, 1
	next.ID = metadata.SuccessorID(rawID(n), next.PG, ident.ID{})
	return metadata.Command{Op: metadata.OpReplaceBlob, Key: "k", OldBlob: rawID(n), NewBlob: next}
}

// replaceBlobs re-encodes a noncurrent version, a current one, and parts before and after their completion.
func (l metadataLog) replaceBlobs() {
	l.ok(metadata.Command{Op: metadata.OpCountUsage}, metadata.Command{Op: metadata.OpIndexBlobs},
		versioning(metadata.VersioningEnabled), putBlob("k", 1), putBlob("k", 2))
	l.refused(edited(func() metadata.Command { return replaceBlob(1) },
		func(c *metadata.Command) { c.NewBlob = nil },
		func(c *metadata.Command) { c.NewBlob.PG++ },
		func(c *metadata.Command) { c.NewBlob.Size++ },
		func(c *metadata.Command) { c.OldBlob = rawID(2) },
	)...)
	l.ok(replaceBlob(1), replaceBlob(2), createUpload(1), putPart(1, 1, 3), putPart(1, 2, 4), replaceBlob(3),
		indexed(complete(1, 1, 2)), replaceBlob(4))
	l.refused(replaceBlob(1))
}

// once gives a command the write ID n, which expires in a minute.
func (l metadataLog) once(n int, c metadata.Command) metadata.Command {
	c.WriteID = metadata.WriteID{ID: rawID(n), Deadline: l.nowMS/1000 + 60}
	return c
}

func (l metadataLog) writeIDs() {
	l.ok(versioning(metadata.VersioningEnabled))
	first := l.version(l.once(1, putBlob("k", 1)))
	for _, c := range []metadata.Command{
		l.once(1, putBlob("k", 2)), l.once(1, putBlob("other", 3)), l.once(2, stated(1000, deleteKey("k"))),
		l.once(3, deleteVersion(first)), l.once(4, encrypted(metadata.SSEC, putBlob("k", 4))),
	} {
		l.ok(c, c)
	}
	l.refused(l.once(1, deleteKey("k")), l.once(1, putInline("k", 5, "another size")))
	l.refused(edited(func() metadata.Command { return l.once(5, deleteKey("k")) },
		func(c *metadata.Command) { c.WriteID.ID = ident.ID{} },
		func(c *metadata.Command) { c.WriteID.Deadline = startMS/1000 - 1 },
		func(c *metadata.Command) { c.WriteID.Deadline = startMS/1000 + metadata.MaxWriteLifetimeSeconds + 1 },
	)...)

	conditional := l.once(6, putBlob("k", 6))
	conditional.Precondition.IfMatch = []string{"other"}
	l.refused(conditional)
	if res := l.result(l.once(6, putBlob("k", 7))); res.Code == 0 { // a repeated refusal has no text
		l.t.Error("a final refusal did not bind the next attempt")
	}
	l.refused(l.once(7, encrypted(metadata.SSES3, putBlob("k", 8)))) // a missing bucket key is not final
	l.ok(l.once(7, putBlob("k", 9)))
}

// writeWindow trims outcomes under a clock that runs, jumps ahead and keeps stepping back.
func (l metadataLog) writeWindow() {
	trim := metadata.Command{Op: metadata.OpTrimWrites}
	first := l.once(1, deleteKey("k"))
	l.ok(trim, first, trim)
	l.nowMS += 600_000
	l.ok(first, trim)
	l.nowMS = startMS
	l.refused(first)
	for _, stepMS := range []int64{200_000, 30 * dayMS, -dayMS} {
		for range 20 { // more than the periods and ranges that a window keeps
			l.nowMS += stepMS
			l.ok(l.once(2, deleteKey("k")))
		}
	}
}

func (l metadataLog) malformedLevel4() {
	small := deleteVersion(metadata.VersionID{Null: true})
	small.WriteID.Deadline = 1
	replica := deleteKey("k")
	replica.Origin.Replica = true
	l.recordDamaged(small, replica, stated(1, deleteKey("k")), withOrigin(l.once(1, stated(1, deleteKey("k")))),
		replaceBlob(1), notify("a"), setRule(""), progress(1, retryKeys("k")))

	// The encoder writes neither a stated time for this op, nor an error text of this length.
	data := l.encode(small)
	l.record(append(data[:len(data)-1], 1, 2), 1, false)
	text := func(n int) []byte { return append(binary.AppendUvarint(nil, uint64(n)), long(n)...) }
	failure := retryKeys("k")
	failure.Retries[0].Error = long(metadata.MaxRetryError)
	data = l.encode(progress(1, failure))
	l.record(bytes.Replace(data, text(metadata.MaxRetryError), text(metadata.MaxRetryError+1), 1), 1, false)
}
