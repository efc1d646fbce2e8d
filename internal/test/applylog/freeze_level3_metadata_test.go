package applylog

import (
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/metadata"
)

// pgIndex indexes a span in steps, while blobs on both sides of the index's position change.
func (l metadataLog) pgIndex() {
	index := func(count int) metadata.Command { return metadata.Command{Op: metadata.OpIndexBlobs, Count: count} }
	elsewhere := putBlob("b", 4)
	elsewhere.Version.Parts[0].Blob.PG = 3
	l.ok(putBlob("k", 2), elsewhere, putBlob("c", 20), createUpload(1), putPart(1, 1, 5), putPart(1, 2, 21), putPart(1, 3, 6),
		index(0), index(1), landed(2, 0), landed(5, 0), index(3), putBlob("a", 1), putBlob("d", 22), deleteKey("b"), deleteKey("c"),
		reportBad(2, 1), indexed(complete(1, 1, 2)), index(metadata.MaxListKeys), index(1))
	l.refused(index(metadata.MaxListKeys + 1))
	l.ok(landed(21, 0), versioning(metadata.VersioningEnabled), putBlob("k", 30), deleteVersion(metadata.VersionID{Null: true}),
		createUpload(2), putPart(2, 1, 31), putPart(2, 1, 32), metadata.Command{Op: metadata.OpAbortUpload, Key: "k", UploadID: rawID(2)})
}

const masterKey = "default"

// keyID has no counter, so it stays the same in a repeated command.
func keyID() ident.ID { return ident.ID{'k'} }

func setBucketKey(name, old, wrapped string) metadata.Command {
	return metadata.Command{Op: metadata.OpSetBucketKey, OldWrapped: []byte(old),
		BucketKey: &metadata.BucketKey{Name: name, ID: keyID(), Wrapped: []byte(wrapped)}}
}

func (l metadataLog) bucketKeys() {
	rewrap := func() metadata.Command { return setBucketKey(masterKey, "first", "second") }
	l.refused(rewrap())
	l.ok(setBucketKey(masterKey, "", "first"))
	l.refused(edited(rewrap,
		func(c *metadata.Command) { c.OldWrapped = nil },
		func(c *metadata.Command) { c.BucketKey.ID = rawID(1) },
		func(c *metadata.Command) { c.BucketKey = nil },
		func(c *metadata.Command) { c.BucketKey.Name = long(metadata.MaxKeyName + 1) },
		func(c *metadata.Command) { c.BucketKey.Wrapped = []byte(long(metadata.MaxWrappedKey + 1)) },
	)...)
	l.ok(rewrap())
	l.record(l.encode(setBucketKey(counter, "", "wrapped")), metadata.MaxBucketKeys, false)
	l.ok(setBucketKey(masterKey, "second", "third"), metadata.Command{Op: metadata.OpSealSpan}, metadata.Command{Op: metadata.OpDropSpan})
}

func encryptionModes() []metadata.EncryptionMode {
	return []metadata.EncryptionMode{metadata.SSES3, metadata.SSEKMS, metadata.SSEC}
}

func encryption(mode metadata.EncryptionMode) metadata.Encryption {
	e := metadata.Encryption{Mode: mode, Salt: sse.Salt{1}, KeyID: keyID()}
	if mode.UsesKMS() {
		e.KeyName = masterKey
	}
	if mode == metadata.SSEKMS {
		e.Context = `{"team":"storage"}`
	}
	return e
}

func encryptPart(p *metadata.Part) {
	p.Salt, p.Blob.Size = sse.Salt{2}, sse.StoredSize(p.Size)
}

// encrypted turns a put, the creation of an upload or a part into its encrypted form.
func encrypted(mode metadata.EncryptionMode, c metadata.Command) metadata.Command {
	switch {
	case c.Op == metadata.OpCreateUpload:
		c.Upload.Encryption = encryption(mode)
	case c.Op == metadata.OpPutPart:
		encryptPart(c.Part)
	case len(c.Version.Parts) > 0:
		c.Version.Encryption = encryption(mode)
		encryptPart(&c.Version.Parts[0])
	default:
		c.Version.Encryption, c.Body = encryption(mode), []byte(long(int(sse.StoredSize(c.Version.Size))))
	}
	return c
}

func (l metadataLog) encryptedObjects() {
	l.refused(encrypted(metadata.SSES3, putBlob("k", 1)), encrypted(metadata.SSEKMS, createUpload(1))) // there is no bucket key
	l.ok(setBucketKey(masterKey, "", "wrapped"), metadata.Command{Op: metadata.OpCountUsage}, metadata.Command{Op: metadata.OpIndexBlobs})
	for i, mode := range encryptionModes() {
		n := 10 * (i + 1)
		l.ok(encrypted(mode, putInline("k", n, "")), encrypted(mode, putInline("k", n+1, long(metadata.MaxInline))), setTags(),
			encrypted(mode, putBlob("k", n+2)), landed(n+2, 0), reportBad(n+2, 1))
		l.refused(encrypted(mode, putInline("k", n+3, long(metadata.MaxInline+1))))
	}
	otherKey, locked := encrypted(metadata.SSES3, putBlob("k", 2)), encrypted(metadata.SSEKMS, putBlob("k", 3))
	otherKey.Version.Encryption.KeyID = rawID(1)
	locked.Version.Tags, locked.Version.Lock.Hold = someTags(), metadata.HoldOn
	l.refused(otherKey)
	l.ok(configure(metadata.EnableLock, metadata.BucketSettings{}), locked, deleteKey("k"), deleteVersion(metadata.VersionID{Null: true}))
}

func (l metadataLog) encryptedUploads() {
	l.ok(setBucketKey(masterKey, "", "wrapped"), createUpload(9))
	l.refused(encrypted(metadata.SSES3, putPart(9, 1, 1)))
	for i, mode := range encryptionModes() {
		upload, n := i+1, 10*(i+1)
		empty := metadata.Command{Op: metadata.OpPutPart, Key: "k", UploadID: rawID(upload), Part: &metadata.Part{Number: 3}}
		l.ok(encrypted(mode, createUpload(upload)), encrypted(mode, putPart(upload, 1, n)), encrypted(mode, putPart(upload, 2, n+1)), empty)
		l.refused(putPart(upload, 4, n+2))
		l.ok(indexed(complete(upload, 1, 2)), indexed(complete(upload, 1, 2)), landed(n+1, 0))
	}
}

func setDefault(e metadata.DefaultEncryption) metadata.Command {
	return metadata.Command{Op: metadata.OpSetDefaultEncryption, DefaultEncryption: e}
}

func (l metadataLog) defaultEncryption() {
	for _, e := range []metadata.DefaultEncryption{
		{Mode: metadata.SSEC}, {Mode: metadata.SSES3, KeyName: masterKey}, {Mode: metadata.SSEKMS, KeyName: long(metadata.MaxKeyName + 1)},
	} {
		l.refused(setDefault(e))
	}
	l.ok(createUpload(1), setDefault(metadata.DefaultEncryption{Mode: metadata.SSES3}), setDefault(metadata.DefaultEncryption{}),
		setDefault(metadata.DefaultEncryption{Mode: metadata.SSEKMS, KeyName: "other", BucketKeyEnabled: true}), setBucketKey(masterKey, "", "wrapped"))
	l.refused(putBlob("k", 1), createUpload(2))
	l.ok(putPart(1, 1, 2), indexed(complete(1, 1)), encrypted(metadata.SSES3, putBlob("k", 3)), encrypted(metadata.SSEC, putBlob("k", 4)),
		setDefault(metadata.DefaultEncryption{BlockCustomerKeys: true}), putBlob("k", 5))
	l.refused(encrypted(metadata.SSEC, putBlob("k", 6)), encrypted(metadata.SSEC, createUpload(2)))
}

func (l metadataLog) invalidEncryption() {
	build := func() metadata.Command { return encrypted(metadata.SSEKMS, putBlob("k", 1)) }
	l.refused(edited(build,
		func(c *metadata.Command) { c.Version.Encryption.Salt = sse.Salt{} },
		func(c *metadata.Command) { c.Version.Encryption.KeyID = ident.ID{} },
		func(c *metadata.Command) { c.Version.Encryption.KeyName = "" },
		func(c *metadata.Command) { c.Version.Encryption.Mode = metadata.SSES3 },
		func(c *metadata.Command) { c.Version.Encryption.Context = long(metadata.MaxEncryptionContext + 1) },
		func(c *metadata.Command) { c.Version.Parts[0].Blob.Size-- },
		func(c *metadata.Command) { c.Version.Size++ },
		func(c *metadata.Command) {
			p := &c.Version.Parts[0]
			p.Salt, p.Size = sse.Salt{}, p.Blob.Size
		},
	)...)
	upload := encrypted(metadata.SSEC, createUpload(1))
	upload.Upload.Encryption.KeyName = masterKey
	l.refused(upload)
}

func (l metadataLog) malformedLevel3() {
	l.recordDamaged(encrypted(metadata.SSEKMS, putBlob("k", 1)), encrypted(metadata.SSEC, createUpload(1)), setBucketKey(masterKey, "old", "new"),
		setDefault(metadata.DefaultEncryption{Mode: metadata.SSEKMS, KeyName: masterKey}), metadata.Command{Op: metadata.OpIndexBlobs, Count: 1})
}
