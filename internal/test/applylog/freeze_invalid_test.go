package applylog

import (
	"slices"

	"objstore/internal/ident"
	"objstore/metadata"
)

func (l metadataLog) invalidPuts() {
	l.refused(edited(func() metadata.Command { return putBlob("k", 1) },
		func(c *metadata.Command) { c.Key = "" },
		func(c *metadata.Command) { c.Body = make([]byte, metadata.MaxInline+1) },
		func(c *metadata.Command) { c.Precondition.IfMatch = make([]string, metadata.MaxETags+1) },
		func(c *metadata.Command) { c.Precondition.IfMatch = []string{long(metadata.MaxETag + 1)} },
		func(c *metadata.Command) { c.Version = nil },
		func(c *metadata.Command) { c.Version.Key = "other" },
		func(c *metadata.Command) { c.Version.Size++ },
		func(c *metadata.Command) { c.Version.DeleteMarker = true },
		func(c *metadata.Command) { c.Version.ETag = long(metadata.MaxETag + 1) },
		func(c *metadata.Command) { c.Version.Headers[0].Name = "" },
		func(c *metadata.Command) { c.Version.Headers[1].Value = long(metadata.MaxUserMeta) },
		func(c *metadata.Command) { c.Version.Checksums = make([]metadata.Checksum, metadata.MaxChecksums+1) },
		func(c *metadata.Command) { c.Version.Checksums[0].Algorithm = 6 },
		func(c *metadata.Command) { c.Version.Parts = make([]metadata.Part, 2) },
		func(c *metadata.Command) { c.Version.Parts[0].Number = 1 },
		func(c *metadata.Command) { c.Version.Parts[0].ETag = long(metadata.MaxETag + 1) },
		func(c *metadata.Command) { c.Version.Parts[0].Size++ },
		func(c *metadata.Command) { c.Version.Parts[0].Blob.Missing = 0b111 },
	)...)
}

func (l metadataLog) invalidCommands() {
	l.record((&metadata.Command{Op: metadata.OpSealSpan}).Append(nil), 1, false)
	l.record((&metadata.Command{Op: metadata.OpSealSpan, RequestID: rawID(1)}).Append(nil), 1, false)
	l.refused(edited(func() metadata.Command { return createSpan("", "m") },
		func(c *metadata.Command) { c.Key = long(metadata.MaxKeyLen + 1) },
		func(c *metadata.Command) { c.Span = nil },
		func(c *metadata.Command) { c.Span.End = long(metadata.MaxKeyLen + 1) },
		func(c *metadata.Command) { c.Span.Start = "z" },
		func(c *metadata.Command) { c.Span.Sealed = true },
		func(c *metadata.Command) { c.Span.Versioning = 1 },
	)...)
	l.refused(edited(func() metadata.Command { return createUpload(1) },
		func(c *metadata.Command) { c.Upload = nil },
		func(c *metadata.Command) { c.Upload.Key = "other" },
		func(c *metadata.Command) { c.Upload.Algorithm = 6 },
		func(c *metadata.Command) { c.Upload.Done = &metadata.UploadDone{} },
	)...)
	l.refused(edited(func() metadata.Command { return putPart(1, 1, 1) },
		func(c *metadata.Command) { c.UploadID = ident.ID{} },
		func(c *metadata.Command) { c.Part.Number = 0 },
		func(c *metadata.Command) { c.Part.Blob = nil },
	)...)
	l.refused(edited(func() metadata.Command { return complete(1, 1) },
		func(c *metadata.Command) { c.Version = nil },
		func(c *metadata.Command) { c.Complete = nil },
		func(c *metadata.Command) { c.ETag = long(metadata.MaxETag + 1) },
		func(c *metadata.Command) { c.Complete[0].ETag = long(metadata.MaxETag + 1) },
		func(c *metadata.Command) {
			c.Complete = slices.Repeat([]metadata.CompletePart{{ETag: long(90)}}, metadata.MaxParts)
		},
	)...)
	for _, b := range edited(func() metadata.Blob { return *blob(1) },
		func(b *metadata.Blob) { b.ID = ident.ID{} },
		func(b *metadata.Blob) { b.K = 0 },
		func(b *metadata.Blob) { b.Digests = nil },
		func(b *metadata.Blob) { b.Missing = 1 << 4 },
		func(b *metadata.Blob) { b.Size = 0 },
	) {
		l.refused(metadata.Command{Op: metadata.OpAbandon, Abandoned: []metadata.Blob{b}})
	}
	l.refused(metadata.Command{Op: metadata.OpAbortUpload, Key: "k"}, metadata.Command{Op: metadata.OpDeleteVersion},
		blobsOp(metadata.OpAbandon), repairDone(1, 0, 0),
		metadata.Command{Op: metadata.OpReportBad, Reports: slices.Repeat([]metadata.Report{{Key: long(900)}}, metadata.MaxBatch)})
}

// malformed records entries that do not decode.
func (l metadataLog) malformed() {
	l.record([]byte{1}, 1, false)
	l.record(slices.Repeat([]byte{1}, metadata.MaxCommandSize+1), 1, false)
	done := createUpload(1)
	done.Upload.Done = &metadata.UploadDone{List: [32]byte{1}}
	for _, c := range []metadata.Command{putInline("k", 1, "body"), putBlob("k", 1), done} {
		valid := l.encode(c)
		for at := 1; at < len(valid); at++ { // byte 0 is the version, and an unknown one stops the replica
			for _, value := range []byte{0, 4, 0x80} {
				damaged := slices.Clone(valid)
				damaged[at] = value
				if _, err := metadata.DecodeCommand(damaged); err != nil {
					l.record(damaged, 1, false)
				}
			}
		}
	}
}
