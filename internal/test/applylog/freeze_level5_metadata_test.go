package applylog

import (
	"objstore/internal/ident"
	"objstore/metadata"
)

// ask records a query and its answer after the last entry, and returns the answer.
func (l metadataLog) ask(q metadata.Query) *metadata.Answer {
	l.t.Helper()
	encoded := q.Append(nil)
	answer := l.replica.ask(l.t, encoded)
	last := &l.entries[len(l.entries)-1]
	last.Queries = append(last.Queries, query{Query: encoded, Answer: answer})
	decoded, err := metadata.DecodeAnswer(answer)
	check(l.t, err)
	return decoded
}

// askRules records each query whose answer has a rule's origin or the level 5 state of replication.
func (l metadataLog) askRules() {
	l.t.Helper()
	for _, op := range []metadata.QueryOp{
		metadata.QueryChanges, metadata.QueryLog, metadata.QueryReplication, metadata.QueryRetries, metadata.QueryWalk,
	} {
		l.ask(metadata.Query{Op: op, Bucket: bucketID(), Generation: 1})
	}
	l.ask(metadata.Query{Op: metadata.QueryLogs})
}

// longGarbagePages asks for pages that end after 1,000 rows, after more, and with the last row.
func (l metadataLog) longGarbagePages() {
	l.record(l.encode(putBlob("k", 1)), metadata.MaxListKeys+3, true)
	l.ask(metadata.Query{Op: metadata.QueryGarbage})
	page := l.ask(metadata.Query{Op: metadata.QueryGarbage, Max: metadata.MaxListKeys + 1})
	if !page.Truncated {
		l.t.Error("the first long page has all rows")
	}
	l.ask(metadata.Query{Op: metadata.QueryGarbage, Max: metadata.MaxGarbageRows, After: page.Next})
}

// exemptStamps writes user metadata at the limit and one byte above it, beside a stamp.
func (l metadataLog) exemptStamps() {
	const (
		stampName      = "x-amz-meta-objstore-source"
		maxExemptValue = 512 - len("objstore-source")
	)
	full := metadata.Pair{Name: "x-amz-meta-a", Value: long(metadata.MaxUserMeta - len("a"))}
	stamp := metadata.Pair{Name: stampName, Value: long(maxExemptValue)}
	writes := func(n int, headers ...metadata.Pair) []metadata.Command {
		put := putInline("k", n, "body")
		put.Version.Headers = headers
		upload := createUpload(n)
		upload.Upload.Headers = headers
		return []metadata.Command{put, upload}
	}
	l.ok(writes(1, full, stamp)...)
	l.ok(putPart(1, 1, 1), complete(1, 1))
	l.ok(writes(2, metadata.Pair{Name: stampName, Value: long(maxExemptValue + metadata.MaxUserMeta)})...)
	l.refused(writes(3, full, metadata.Pair{Name: stampName, Value: stamp.Value + "x"})...)
	l.refused(writes(3, full, metadata.Pair{Name: "x-amz-meta-b"}, metadata.Pair{Name: stampName})...)
	l.refused(writes(3, full, metadata.Pair{Name: "X-Amz-Meta-Objstore-Source"})...)
	l.refused(writes(3, full, metadata.Pair{Name: stampName}, metadata.Pair{Name: stampName})...)
}

// notifyFrom sets rules for the targets a and b, of which only the first has an origin.
func notifyFrom(address, scheme string) metadata.Command {
	c := notify("a", "b")
	c.Log.Subscribers[0].Origin = metadata.RuleOrigin{Address: address, Scheme: scheme}
	return c
}

func setRuleFrom(address, scheme string) metadata.Command {
	c := setRule("")
	c.Log.Subscribers = []metadata.Subscriber{{Name: metadata.ReplicationSubscriberName,
		Origin: metadata.RuleOrigin{Address: address, Scheme: scheme}}}
	return c
}

// ruleOrigins adds, changes and removes the origins of both kinds of rule.
func (l metadataLog) ruleOrigins() {
	l.ok(versioning(metadata.VersioningEnabled))
	l.subscribe(notifyFrom("192.0.2.1", "https"))
	l.ok(setRuleFrom("192.0.2.1", "https"), putBlob("k", 1), advance("a", 1, 1), watch("n1", 0, 1000))
	l.askRules()
	longest := long(metadata.MaxSubscriberText)
	for _, set := range []func(address, scheme string) metadata.Command{notifyFrom, setRuleFrom} {
		l.ok(set("2001:db8::1", "http"), set("unknown", "unknown"), set("", ""), set("192.0.2.2", ""),
			set("", "https"), set(longest, longest))
		l.refused(set(longest+"x", "http"), set("192.0.2.1", longest+"x"))
	}
	otherName := setRuleFrom("192.0.2.3", "http")
	otherName.Log.Subscribers[0].Name = "a"
	l.ok(otherName, setRuleFrom("192.0.2.1", "http"), setRule(""), notify("a"), notify())
}

func identify(revision uint64, destination string) metadata.Command {
	c := control(metadata.IdentifyDestination, 0)
	c.Replication.Progress.Revision = revision
	c.Replication.Destination = destination
	return c
}

// identifyAs records a destination's identity that is based on the current state.
func (l metadataLog) identifyAs(destination string) {
	l.t.Helper()
	l.ok(identify(l.revision(), destination))
}

// destinations has a retry row before each change of identity, which only a restart removes.
func (l metadataLog) destinations() {
	const maxDestination = 255
	l.refused(identify(0, "first.0"))
	l.ok(versioning(metadata.VersioningEnabled), setRule(""), putBlob("k", 1))
	l.refused(identify(l.revision()-1, "first.0"))
	l.refused(identify(l.revision(), ""), identify(l.revision(), long(maxDestination+1)))
	for _, destination := range []string{
		"first.0", "first.0", "first.1", metadata.DestinationUnknown, "second.0", metadata.DestinationGone,
		metadata.DestinationGone, metadata.DestinationUnknown, metadata.DestinationGone, long(maxDestination),
	} {
		l.report(retryKeys("k"))
		l.identifyAs(destination)
		l.askRules()
	}

	// The identity outlasts a change of filters and a resync, but not a change of bucket or target.
	moved := setRule("k")
	moved.Replication.Rule.Bucket = "other"
	l.ok(setRule("k"), control(metadata.ResyncReplication, 0), moved)
	l.identifyAs("third.0")
	retarget := control(metadata.RetargetReplication, 0)
	retarget.Replication.Incarnation = ident.ID{'u'}
	retarget.Replication.Progress.Revision = l.revision()
	l.ok(retarget, metadata.Command{Op: metadata.OpSetReplication}, setRule(""))
	l.identifyAs(metadata.DestinationGone)
}

// rollbacks deletes versions by their IDs without a rule, with one, and after its first identity.
func (l metadataLog) rollbacks() {
	rollBack := func(n int) {
		oldest := l.version(putBlob("k", n))
		middle := l.version(putBlob("k", n+1))
		newest := l.version(putBlob("k", n+2))
		marker := l.version(deleteKey("k"))
		l.ok(deleteVersion(marker), deleteVersion(middle), l.once(n, deleteVersion(newest)),
			deleteVersion(oldest), deleteVersion(oldest))
		l.askRules()
	}
	l.ok(versioning(metadata.VersioningEnabled))
	rollBack(10)
	l.ok(setRule(""))
	rollBack(20)
	l.identifyAs("first.0")
	rollBack(30)
	l.ok(trimLog(1)) // The rollbacks are now in a gap.
	rollBack(40)
	l.ok(setRule("other"))
	rollBack(50)
}

// rolledBackVersions uncovers each kind of version whose row a rollback rewrites.
func (l metadataLog) rolledBackVersions() {
	uncover := func(n int) {
		l.ok(deleteVersion(l.version(putBlob("k", 100+n))))
		l.askRules()
	}
	const parts = 40 // More than 32 parts are stored in chunks.
	chunked := []metadata.Command{createUpload(2)}
	var numbers []uint16
	for n := uint16(1); n <= parts; n++ {
		chunked = append(chunked, putPart(2, n, 200+int(n)))
		numbers = append(numbers, n)
	}
	chunked = append(chunked, indexed(complete(2, numbers...)))
	replica := putBlob("k", 2)
	replica.Origin.Replica = true
	relayed := setTags()
	relayed.Origin.Replica = true

	l.ok(putInline("k", 1, "null version"), versioning(metadata.VersioningEnabled), setRule(""))
	l.identifyAs(metadata.DestinationUnknown)
	uncover(0)
	for i, commands := range [][]metadata.Command{
		{replica},
		{setTags()},
		{relayed},
		{putBlob("k", 3), setTags()},
		{deleteKey("k")},
		{createUpload(1), putPart(1, 1, 4), complete(1, 1)},
		chunked,
	} {
		l.ok(commands...)
		uncover(2*i + 1)
		uncover(2*i + 2)
	}
}

// expiryIsNoRollback has a lifecycle rule remove a key's last version, which is a delete marker.
func (l metadataLog) expiryIsNoRollback() {
	rules := configure(metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: []byte("rules")})
	rules.RequestID = rawID(9999)
	l.ok(rules, versioning(metadata.VersioningEnabled), setRule("other")) // A selected marker would wait for its copy.
	l.identifyAs("first.0")
	marker := l.result(deleteKey("k"))
	result := l.result(metadata.Command{Op: metadata.OpExpire, LifecycleID: rules.RequestID,
		Expirations: []metadata.Expiration{{Kind: metadata.ExpireMarker, Key: "k", ID: marker.Version,
			Seq: marker.Seq, Due: startMS, Tags: metadata.TagsHash(nil)}}})
	if result.Live[0] {
		l.t.Error("the marker has not expired")
	}
}

func (l metadataLog) resolvedConflicts() {
	resolve := control(metadata.ResolveConflicts, 0)
	failures := retryKeys("a", "b", "c", "d")
	failures.Retries[0].Reason = metadata.RetryConflict
	failures.Retries[1].Reason = metadata.RetryCopying
	failures.Retries[3].Reason = metadata.RetryConflict

	l.refused(resolve)
	l.ok(versioning(metadata.VersioningEnabled), setRule(""), putBlob("a", 1), putBlob("d", 2))
	l.report(failures)
	l.nowMS++
	l.ok(resolve, deleteVersion(l.version(putBlob("k", 3))))
	l.askRules()
	l.identifyAs("first.0")
	l.report(failures)
	l.nowMS++
	l.ok(control(metadata.PauseReplication, 0), resolve, resolve, control(metadata.ResyncReplication, 0), resolve)
	l.identifyAs("second.0")
}

func (l metadataLog) malformedLevel5() {
	l.recordDamaged(identify(1, "first.0"), control(metadata.ResolveConflicts, 0),
		notifyFrom("192.0.2.1", ""), setRuleFrom("192.0.2.1", "https"))
}
