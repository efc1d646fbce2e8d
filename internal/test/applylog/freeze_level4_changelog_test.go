package applylog

import (
	"fmt"

	"objstore/internal/ident"
	"objstore/metadata"
)

func withOrigin(c metadata.Command) metadata.Command {
	c.Origin = metadata.Origin{RequestID: "request", Caller: "ann", Address: "192.0.2.1"}
	return c
}

func logOp(op metadata.Op, c metadata.LogCommand) metadata.Command {
	c.BucketName, c.BucketCreated = "bucket", startMS
	return metadata.Command{Op: op, Log: c}
}

func notify(targets ...string) metadata.Command {
	var list []metadata.Subscriber
	for _, name := range targets {
		list = append(list, metadata.Subscriber{Name: name, Target: name, Author: "ann", Config: []byte("rules")})
	}
	return logOp(metadata.OpSetNotifications, metadata.LogCommand{Subscribers: list})
}

// subscriberID is the ID of the subscribers that subscribe adds.
func subscriberID() ident.ID { return ident.ID{'s'} }

// subscribe applies a command that adds subscribers. A log can call it once.
func (l metadataLog) subscribe(c metadata.Command) {
	l.t.Helper()
	c.RequestID = subscriberID()
	l.ok(c)
}

func advance(name string, position, handled uint64) metadata.Command {
	return logOp(metadata.OpAdvanceCursor, metadata.LogCommand{
		Advance: metadata.CursorAdvance{Name: name, ID: subscriberID(), Position: position, Handled: handled}})
}

func trimLog(keepBytes int64) metadata.Command {
	return logOp(metadata.OpTrimLog, metadata.LogCommand{KeepBytes: keepBytes})
}

// changes logs every kind of change but expiry. Most of them also mark their version for replication.
func (l metadataLog) changes() {
	l.ok(withOrigin(putBlob("k", 1)), notify("a"), withOrigin(deleteKey("k")), deleteKey("absent"),
		configure(metadata.EnableLock, metadata.BucketSettings{}), setRule(""))
	first := l.version(putBlob("k", 2))
	retention := metadata.Retention{Mode: metadata.Governance, Until: startMS + dayMS}
	for _, c := range []metadata.Command{
		l.once(1, putBlob("k", 3)), l.once(1, putBlob("k", 4)), setTags(), {Op: metadata.OpSetTags, Key: "k"},
		{Op: metadata.OpSetRetention, Key: "k", Lock: metadata.Lock{Retention: retention}},
		{Op: metadata.OpSetLegalHold, Key: "k", Lock: metadata.Lock{Hold: metadata.HoldOn}},
		createUpload(1), putPart(1, 1, 5), complete(1, 1), stated(1000, deleteKey("k")), deleteVersion(first),
	} {
		l.ok(withOrigin(c))
	}
	put := func() metadata.Command { return withOrigin(putInline("k", 6, "body")) }
	l.ok(edited(put,
		func(c *metadata.Command) { c.PutKind = metadata.ChangePost },
		func(c *metadata.Command) { c.PutKind = metadata.ChangeCopy },
		func(c *metadata.Command) { c.Origin.Replica = true },
	)...)
	relayed := setTags()
	relayed.Origin.Replica = true
	l.ok(relayed, setTags(), relayed)
	l.refused(edited(put,
		func(c *metadata.Command) { c.PutKind = metadata.ChangeComplete },
		func(c *metadata.Command) { c.Origin.Caller = long(metadata.MaxOriginText + 1) },
	)...)
}

func (l metadataLog) loggedExpiry() {
	l.ok(notify("a"))
	l.expiry()
}

func (l metadataLog) subscribers() {
	l.refused(edited(func() metadata.Command { return notify("a") },
		func(c *metadata.Command) { c.Log.LimitBytes = metadata.MinLogLimit - 1 },
		func(c *metadata.Command) { c.Log.BucketName = long(metadata.MaxSubscriberText + 1) },
		func(c *metadata.Command) {
			c.Log.Subscribers[0].Config = []byte(long(metadata.MaxSubscriberConfig + 1))
		},
	)...)
	l.refused(notify(""), notify("a", "a"), notify(names("t", metadata.MaxNotificationSubscribers+1)...), trimLog(-1))
	l.ok(notify(), trimLog(0))
	l.subscribe(notify("a", "b"))
	l.ok(putBlob("k", 1), putBlob("k", 2), advance("a", 2, 2), advance("a", 1, 1), advance("b", 1, 1), notify("b", "c"))
	l.refused(advance("a", 2, 0), advance("c", 2, 0), advance("b", 3, 0), advance("b", 1, 2))
	retarget := notify("b")
	retarget.Log.Subscribers[0].Target = "other"
	l.ok(retarget, notify(), putBlob("k", 3))
}

// gaps overflows the log, takes a part of the gap back, and acknowledges the rest.
func (l metadataLog) gaps() {
	acknowledge := func(name string, missed uint64) metadata.Command {
		return logOp(metadata.OpAcknowledgeGaps, metadata.LogCommand{
			Seen: metadata.SeenGaps{Name: name, ID: subscriberID(), Gaps: 1, Missed: missed}})
	}
	small := notify("a", "b")
	small.Log.LimitBytes = metadata.MinLogLimit
	l.subscribe(small)
	l.record(l.encode(putInline(long(1000), 1, "")), 200, true)
	giveUp := advance("a", 200, 0)
	giveUp.Log.Advance.GivenUp = 3
	l.ok(advance("a", 5, 5), advance("a", 20, 5), advance("b", 190, 190), giveUp, giveUp, trimLog(3000),
		acknowledge("b", 1), acknowledge("a", 200))
	l.refused(acknowledge("absent", 1))
}

func watch(name string, position uint64, lifetimeMS int64) metadata.Command {
	c := advance(name, position, 0)
	c.Op, c.Log.LifetimeMS = metadata.OpRenewWatch, lifetimeMS
	return c
}

func (l metadataLog) watches() {
	l.refused(watch("", 0, 1000), watch("n1", 0, metadata.MaxWatchLifetimeMS+1))
	l.subscribe(watch("n1", 0, 1000))
	l.ok(watch("n2", 0, 1000), putBlob("k", 1), watch("n1", 9, 2000), watch("n1", 1, 2000), watch("n2", 1, 1000),
		watch("n2", 0, 0))
	l.record(l.encode(watch(counter, 0, 1000)), metadata.MaxWatchSubscribers, false)
	l.nowMS += 1000
	l.ok(trimLog(0))
	l.nowMS -= dayMS
	l.ok(trimLog(0))
}

// deletedLog deletes a bucket with subscribers of all kinds. Its log outlives it by a day.
func (l metadataLog) deletedLog() {
	l.subscribe(notify("a", "b"))
	l.ok(watch("n1", 0, 1000), versioning(metadata.VersioningEnabled), setRule(""))
	l.ok(deleteVersion(l.version(l.once(1, putInline("k", 1, "body")))),
		metadata.Command{Op: metadata.OpSealSpan}, metadata.Command{Op: metadata.OpDropSpan})
	l.refused(watch("n2", 0, 1000), notify("c"))
	l.ok(watch("n1", 0, 2000), advance("a", 2, 2))
	l.nowMS += metadata.DeletedLogLifetimeMS - 1
	l.ok(trimLog(0))
	l.nowMS++
	l.ok(trimLog(0))
	l.refused(advance("b", 2, 2))
}

func setRule(prefixes ...string) metadata.Command {
	rule := &metadata.ReplicationRule{Target: "dr", Incarnation: ident.ID{'t'}, Bucket: "copy", Author: "ann"}
	for _, prefix := range prefixes {
		rule.Filters = append(rule.Filters, metadata.ReplicationFilter{Prefix: prefix, DeleteMarkers: true})
	}
	c := logOp(metadata.OpSetReplication, metadata.LogCommand{})
	c.Replication = &metadata.ReplicationCommand{Rule: rule, Document: []byte("XML")}
	return c
}

func control(action metadata.ReplicationAction, recovery int64) metadata.Command {
	return metadata.Command{Op: metadata.OpControlReplication,
		Replication: &metadata.ReplicationCommand{Action: action, Recovery: recovery}}
}

func progress(revision uint64, p metadata.ReplicationProgress) metadata.Command {
	p.Revision = revision
	return metadata.Command{Op: metadata.OpReplicationProgress, Replication: &metadata.ReplicationCommand{Progress: p}}
}

// revision returns that of the replication state, which it learns by resuming.
func (l metadataLog) revision() uint64 {
	l.t.Helper()
	return l.result(control(metadata.ResumeReplication, 0)).Seq
}

// report records progress that is based on the current state.
func (l metadataLog) report(p metadata.ReplicationProgress) {
	l.t.Helper()
	l.ok(progress(l.revision(), p))
}

func retryKeys(keys ...string) (p metadata.ReplicationProgress) {
	for _, key := range keys {
		p.Retries = append(p.Retries, metadata.Retry{Key: key, Reason: metadata.RetryRefused, Position: 1,
			FirstSeq: 1, LastSeq: 2, Attempts: 3, Error: "denied"})
	}
	return p
}

func (l metadataLog) replicationRules() {
	l.refused(setRule(""), control(metadata.PauseReplication, 0), control(0, 0))
	l.ok(versioning(metadata.VersioningEnabled))
	l.subscribe(setRule("a", "b"))
	build := func() metadata.Command { return setRule("a") }
	l.refused(edited(build,
		func(c *metadata.Command) { c.Replication.Rule.Bucket = "" },
		func(c *metadata.Command) { c.Replication.Document = []byte(long(metadata.MaxReplicationDocument + 1)) },
	)...)
	l.refused(setRule(names("p", metadata.MaxReplicationFilters+1)...), versioning(metadata.VersioningSuspended),
		advance(metadata.ReplicationSubscriberName, 0, 0))
	l.report(retryKeys("a", "b"))
	l.ok(setRule("b", "a"), build())
	l.ok(edited(build,
		func(c *metadata.Command) { c.Replication.Rule.Filters[0].DeleteMarkers = false },
		func(c *metadata.Command) { c.Replication.Rule.Filters[0].Prefix = "" },
		func(c *metadata.Command) { c.Replication.Rule.Bucket = "other" },
		func(c *metadata.Command) { c.Replication.Rule.Target = "other" },
	)...)

	retarget := control(metadata.RetargetReplication, 0)
	retarget.Replication.Incarnation = ident.ID{'u'}
	l.refused(retarget)
	retarget.Replication.Progress.Revision = l.revision()
	remove := metadata.Command{Op: metadata.OpSetReplication}
	l.ok(retarget, control(metadata.PauseReplication, 0), control(metadata.ResumeReplication, startMS),
		control(metadata.ResyncReplication, 0), remove, remove, versioning(metadata.VersioningSuspended))
}

func (l metadataLog) replicationProgress() {
	l.ok(versioning(metadata.VersioningEnabled), setRule(""))
	first := metadata.SkippedVersion{Key: "k", Version: l.version(putBlob("k", 1)), Reason: "SSE-C"}
	second := metadata.SkippedVersion{Key: "k", Version: l.version(putBlob("k", 2))}
	for _, p := range []metadata.ReplicationProgress{
		{Cursor: 3}, {WalkID: 9999}, {Resolved: []string{""}}, {Resolved: names("k", metadata.MaxProgressRows+1)},
		{Retries: []metadata.Retry{{Key: "k"}}}, {Skipped: []metadata.SkippedVersion{{Key: "k"}}},
	} {
		l.refused(progress(l.revision(), p))
	}
	l.refused(progress(l.revision()-1, retryKeys("k")))
	l.report(retryKeys("a", "a", "b"))
	l.nowMS++
	l.report(metadata.ReplicationProgress{Cursor: 2, Resolved: []string{"b", "absent"},
		Retries: []metadata.Retry{{Key: "a", Reason: metadata.RetryConflict, Position: 2}, {Key: "c", Reason: metadata.RetryCopying}},
		Skipped: []metadata.SkippedVersion{first, first, second}})
	l.ok(deleteVersion(first.Version))
	l.report(metadata.ReplicationProgress{Cursor: 1, Skipped: []metadata.SkippedVersion{first}})
	l.ok(setRule("k")) // narrower, with a skipped version, so it starts afresh

	for batch := range metadata.MaxRetries / metadata.MaxProgressRows {
		l.report(retryKeys(names(fmt.Sprint("k", batch), metadata.MaxProgressRows)...))
	}
	l.refused(progress(l.revision(), retryKeys("k")))
}

// replicationWalks drops changes during a walk, and after the last one. A walk's ID is the index of the entry that starts it.
func (l metadataLog) replicationWalks() {
	l.ok(versioning(metadata.VersioningEnabled), putBlob("a", 1))
	first := l.index
	l.ok(setRule(""), putBlob("b", 2))
	second := l.index
	l.ok(trimLog(1), putBlob("c", 3), trimLog(1))
	l.report(metadata.ReplicationProgress{WalkID: first, WalkAfter: "b", WalkKeys: 2})
	l.report(metadata.ReplicationProgress{WalkID: first, WalkAfter: "a", WalkKeys: 1})
	l.report(metadata.ReplicationProgress{WalkID: first, WalkDone: true})
	l.report(metadata.ReplicationProgress{WalkID: second, WalkDone: true})
	l.ok(putBlob("d", 4), trimLog(1))
}
