package applylog

import (
	"slices"

	"objstore/metadata"
)

const dayMS = 24 * 60 * 60 * 1000

// result applies a command that must succeed.
func (l metadataLog) result(c metadata.Command) metadata.Result {
	l.t.Helper()
	l.ok(c)
	res, err := metadata.DecodeResult(l.entries[len(l.entries)-1].Result)
	check(l.t, err)
	return *res
}

// version applies a command and returns the version that it wrote.
func (l metadataLog) version(c metadata.Command) metadata.VersionID {
	l.t.Helper()
	res := l.result(c)
	return res.VersionID()
}

func configure(setting metadata.Setting, s metadata.BucketSettings) metadata.Command {
	return metadata.Command{Op: metadata.OpConfigure, Setting: setting, Settings: s}
}

func versioning(state uint8) metadata.Command {
	return configure(metadata.SetVersioning, metadata.BucketSettings{Versioning: state})
}

func setLock(c metadata.LockConfig) metadata.Command {
	return configure(metadata.SetLock, metadata.BucketSettings{Lock: c})
}

func deleteVersion(target metadata.VersionID) metadata.Command {
	return metadata.Command{Op: metadata.OpDeleteVersion, Key: "k", Target: target}
}

func indexed(c metadata.Command) metadata.Command {
	c.IndexParts = true
	return c
}

func (l metadataLog) versions() {
	null := metadata.VersionID{Null: true}
	l.ok(putInline("k", 1, "gone"), deleteVersion(null), putBlob("k", 2), versioning(metadata.VersioningEnabled))
	first := l.version(putBlob("k", 3))
	second := l.version(putInline("k", 4, "body"))
	marker := l.version(deleteKey("k"))
	conditional := deleteVersion(first)
	conditional.Precondition.IfMatch = []string{"other"}
	l.refused(conditional, deleteVersion(metadata.VersionID{}), metadata.Command{Op: metadata.OpSealSpan})
	l.ok(landed(2, 0), reportBad(3, 1), deleteVersion(marker), deleteVersion(first), deleteVersion(first),
		createUpload(1), putPart(1, 1, 5), indexed(complete(1, 1)), indexed(complete(1, 1)),
		versioning(metadata.VersioningSuspended), putBlob("k", 6), deleteKey("k"), putInline("k", 7, "null"),
		deleteVersion(null), deleteVersion(second), deleteKey("absent"))
}

func (l metadataLog) locks() {
	retain := func(target metadata.VersionID, mode metadata.RetentionMode, days int64) metadata.Command {
		return metadata.Command{Op: metadata.OpSetRetention, Key: "k", Target: target,
			Lock: metadata.Lock{Retention: metadata.Retention{Mode: mode, Until: startMS + days*dayMS}}}
	}
	hold := func(state metadata.LegalHold) metadata.Command {
		return metadata.Command{Op: metadata.OpSetLegalHold, Key: "k", Lock: metadata.Lock{Hold: state}}
	}
	bypass := func(c metadata.Command) metadata.Command {
		c.BypassGovernance = true
		return c
	}
	put, upload := putBlob("k", 1), createUpload(1)
	put.Version.Lock = retain(metadata.VersionID{}, metadata.Compliance, 2).Lock
	upload.Upload.Lock.Hold = metadata.HoldOn
	l.refused(put, upload, hold(metadata.HoldOn), setLock(metadata.LockConfig{Enabled: true}))
	l.ok(configure(metadata.EnableLock, metadata.BucketSettings{}), setLock(metadata.LockConfig{Enabled: true, Mode: metadata.Governance, Days: 1}))
	compliance, governance := l.version(put), l.version(putBlob("k", 2))
	l.refused(versioning(metadata.VersioningSuspended), bypass(deleteVersion(compliance)), deleteVersion(governance),
		bypass(retain(compliance, metadata.Compliance, 1)), retain(governance, metadata.Compliance, 2))
	l.ok(retain(compliance, metadata.Compliance, 3), bypass(retain(governance, metadata.Governance, 0)), deleteVersion(governance),
		setLock(metadata.LockConfig{Enabled: true, Mode: metadata.Governance, Years: 1}), upload, putPart(1, 1, 3))
	held := l.version(indexed(complete(1, 1)))
	l.refused(bypass(deleteVersion(held)))
	l.ok(hold(metadata.HoldOff), bypass(deleteVersion(held)), deleteKey("k"), setLock(metadata.LockConfig{Enabled: true}))
	l.nowMS += 3*dayMS - 1
	l.refused(deleteVersion(compliance))
	l.nowMS++
	l.ok(deleteVersion(compliance))
}

func someTags() []metadata.Pair { return []metadata.Pair{{Name: "a", Value: "b"}, {Name: "ü"}} }

func setTags() metadata.Command {
	return metadata.Command{Op: metadata.OpSetTags, Key: "k", Tags: someTags()}
}

func (l metadataLog) tags() {
	l.refused(setTags())
	put, upload := putInline("k", 1, "body"), createUpload(1)
	put.Version.Tags, upload.Upload.Tags = someTags(), someTags()
	l.ok(put, metadata.Command{Op: metadata.OpSetTags, Key: "k", Expect: rawID(1)}, setTags(), upload, putPart(1, 1, 2), indexed(complete(1, 1)),
		configure(metadata.SetTags, metadata.BucketSettings{Tags: someTags()}), configure(metadata.SetTags, metadata.BucketSettings{}))
	l.refused(edited(setTags,
		func(c *metadata.Command) { c.Target.Seq = 99 },
		func(c *metadata.Command) { c.Expect = rawID(99) },
		func(c *metadata.Command) { c.Tags = slices.Repeat(c.Tags, metadata.MaxObjectTags) },
		func(c *metadata.Command) { c.Tags[0].Name = "" },
		func(c *metadata.Command) { c.Lock.Retention.Until = 1 },
	)...)
	l.ok(versioning(metadata.VersioningEnabled), deleteKey("k"))
	retried := setTags()
	retried.RequestID = rawID(9999)
	l.refused(retried)
	l.record(l.encode(retried), 1, true) // a retry gets the code without the text, which record takes for success
}

func (l metadataLog) expiry() {
	rules := configure(metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: []byte("rules")})
	rules.RequestID = rawID(9999)
	expire := func(list ...metadata.Expiration) metadata.Command {
		return metadata.Command{Op: metadata.OpExpire, LifecycleID: rules.RequestID, Expirations: list}
	}
	of := func(kind metadata.ExpiryKind, v metadata.Result) metadata.Expiration {
		return metadata.Expiration{Kind: kind, Key: "k", ID: v.Version, Seq: v.Seq, Due: startMS, Tags: metadata.TagsHash(nil), Successor: v.Seq + 1}
	}
	wantSkipped := func(c metadata.Command, want ...bool) {
		l.t.Helper()
		if got := l.result(c).Live; !slices.Equal(got, want) {
			l.t.Errorf("skipped %v, want %v", got, want)
		}
	}
	l.ok(rules, createUpload(1), putPart(1, 1, 9))
	upload := metadata.Expiration{Kind: metadata.ExpireUpload, Key: "k", ID: rawID(1)}
	wantSkipped(expire(of(metadata.ExpireCurrent, l.result(putBlob("k", 1))), upload, upload), false, false, true)

	l.ok(versioning(metadata.VersioningEnabled))
	older, newer := l.result(putBlob("k", 2)), l.result(putBlob("k", 3))
	wantSkipped(expire(edited(func() metadata.Expiration { return of(metadata.ExpireNoncurrent, older) },
		func(e *metadata.Expiration) { e.Due++ },
		func(e *metadata.Expiration) { e.ID = rawID(99) },
		func(e *metadata.Expiration) { e.Tags = metadata.TagsHash(someTags()) },
		func(e *metadata.Expiration) { e.KeepNewer = 1 },
		func(e *metadata.Expiration) { e.Successor = 99 },
		func(e *metadata.Expiration) { e.Kind = metadata.ExpireCurrent },
	)...), true, true, true, true, true, true)
	wantSkipped(expire(of(metadata.ExpireNoncurrent, older), of(metadata.ExpireCurrent, newer), of(metadata.ExpireNoncurrent, newer)), false, false, false)
	marker := l.result(deleteKey("alone"))
	alone := of(metadata.ExpireMarker, marker)
	alone.Key = "alone"
	wantSkipped(expire(alone), false)

	l.refused(expire(), expire(metadata.Expiration{Key: "k"}))
	l.ok(configure(metadata.SetLifecycle, metadata.BucketSettings{}))
	l.refused(expire(upload))
}

// usage counts a span that has more rows than one entry covers, with writes between the entries.
func (l metadataLog) usage() {
	count := metadata.Command{Op: metadata.OpCountUsage}
	quota := func(bytes int64) metadata.Command {
		return configure(metadata.SetQuota, metadata.BucketSettings{QuotaBytes: bytes})
	}
	l.record(l.encode(putInline(counter, 1, "x")), 1100, true)
	l.ok(createUpload(1), putPart(1, 1, 2), count, deleteKey("000000"), deleteKey("001099"), count, putBlob("k", 3), count, count, quota(20_000))
	l.refused(putBlob("other", 4), putPart(1, 2, 4))
	l.ok(putBlob("k", 4), putPart(1, 1, 5), quota(0), putBlob("other", 6))
}

func (l metadataLog) partIndex() {
	l.ok(createUpload(1))
	var numbers []uint16
	for n := uint16(1); n <= 150; n++ {
		l.ok(putPart(1, n, int(n)))
		numbers = append(numbers, n)
	}
	l.refused(indexed(complete(1, 151)))
	l.ok(indexed(complete(1, numbers...)), landed(150, 0), reportBad(1, 2), setTags(), deleteKey("k"))
}

func (l metadataLog) invalidSettings() {
	l.refused(configure(0, metadata.BucketSettings{}), versioning(metadata.VersioningOff), setLock(metadata.LockConfig{}),
		configure(metadata.SetQuota, metadata.BucketSettings{QuotaBytes: -1}),
		configure(metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: make([]byte, metadata.MaxLifecycle+1)}))
}

func (l metadataLog) malformedLevel2() {
	put, done := putBlob("k", 1), createUpload(1)
	put.Version.Tags = someTags()
	done.Upload.Done = &metadata.UploadDone{Seq: 1}
	expire := metadata.Command{Op: metadata.OpExpire, Expirations: []metadata.Expiration{{Kind: metadata.ExpireMarker, Key: "k"}}}
	l.recordDamaged(put, done, expire, setTags(), deleteVersion(metadata.VersionID{Null: true}), versioning(1))
}

// recordDamaged records copies of the commands that do not decode. Those with an unknown flag stop the replica, and are left out.
func (l metadataLog) recordDamaged(commands ...metadata.Command) {
	for _, c := range commands {
		valid := l.encode(c)
		for at := 2; at < len(valid); at++ {
			for _, value := range []byte{0, 0x80} {
				damaged := slices.Clone(valid)
				damaged[at] = value
				if _, err := metadata.DecodeCommand(damaged); err != nil && metadata.CheckSupported(damaged) == nil {
					l.record(damaged, 1, false)
				}
			}
		}
	}
}
