// Package copier copies object versions between two S3 stores, for objstore migrate and for
// replication. It uses only the S3 API, and keeps no state but a stamp on each copy.
//
// A Store and a Bucket may be used concurrently. A Transfer belongs to one key.
//
// To replicate one key, survey.go reads its versions in both stores, plan.go pairs them by their
// stamps, and sync.go has copy.go send each one that the destination lacks.
//
//	store.go       requests to either store; transport.go bounds them; element.go is their XML
//	answers.go     tells a store's answers from a proxy's
//	listing.go     listings, grouped by key
//	stamp.go       how a copy names its original; inspect.go reads that
//	digest.go      the digests in stamps, which every release must make alike
//	copy.go        one version's bytes; multipart.go for those in parts
//	upload.go      one upload, and how a later attempt adopts it; openuploads.go aborts the others
//	rounds.go      parallel parts and their retries; window.go limits those in flight
//	headers.go     the metadata of copies
//	delete.go      delete markers and removals
//	lock.go        the lock that a copy gets and keeps
//	checksum.go    what a copy is checked against
//	encryption.go  the encryption of copies
//	attributes.go  tags, retention and legal holds
//	times.go       modification times
//
// Migrate makes two histories equal, and has its own plan. Replication only adds to one:
//
//	replicator.go      the API and its errors; request.go has its arguments
//	settings.go        what is known of both buckets; identity.go asks the destination
//	bounds.go          limits on the destination's responses
//	probe.go           whether a store and a bucket can be a destination
//	survey.go          which versions of a key to read
//	plan.go            what to do with the key, without I/O; sync.go does it
//	current.go         rollbacks, expiry and conflicts: what the destination must serve
//	expiry.go          versions that a user has kept, and the destination has expired
//	archive.go         what differs for a rule without delete markers
//	tail.go            how the next request for a key goes on without a plan
//	admit.go           whether a version may be sent
//	syncattributes.go  which store's tags and locks win
//	minio.go           where MinIO differs from S3
//
// # Why replication compares histories
//
// A second site needs each version once and in order, and may run another vendor's store. S3 can
// add a version only on top of a key, and chooses its ID. Responses get lost, leaders change, both
// sites delete versions, and after a failover the copies must flow the other way. So the change log
// only says which key to look at. The copier compares the key's two histories and adds what is
// missing, which makes a first copy, a retry and a resync one operation. Stamps are read in both
// directions, so a version is not sent back to a store that has its original, and replication
// continues in a bucket that migrate has filled. Delete markers have no metadata, and are matched
// by their place.
//
// A private protocol could keep version IDs and make every write idempotent, but other stores would
// still need this one. A table of copies at the source would cost a Raft write for each version,
// and would be lost with the site, just when the way back needs it.
//
// A new key takes one request to the destination, or three after a failure or a change of leader
// (four in MinIO). Another version of a key takes at most five.
//
// # What replication cannot know
//
// Stamps are its only memory, which has these limits:
//
//   - If the stores no longer have any version of a key in common, versions that have expired at
//     the destination are copied again.
//   - If a copy did not keep its time, or its stamp does not record that, a user's restore of it is
//     recognized only while the copy exists. Afterwards it looks like a copy that arrived late.
//     Failing back then succeeds, although the other site may serve the version that it replaced.
//   - A copy with neither a stamp nor its original's time looks like a new write, if the original
//     was already hidden by entries that were not copied. On the way back it is a conflict, or is
//     copied over a marker. Such copies can also be sent back if markers lie between them.
//   - A write at the destination that equals a version of the source looks like another tool's copy,
//     so changes that the source makes later are copied over it. If the destination keeps no times and
//     the metadata leaves no room for a stamp, so are earlier ones.
//   - Whether a version was already hidden is judged by the two sites' clocks.
//   - A marker that the source has removed stands in for one that follows it directly.
//   - A marker that lands on a concurrent write stays if its response is lost or its removal fails.
//     The hidden version can be read by its ID.
//   - If a user both writes and deletes the key in that moment, MinIO reports the user's marker as
//     the new one. It is removed, and the key is a conflict.
//   - In other vendors' stores, a late marker looks like a user's deletion. A resync lists the key.
//   - A marker that a lifecycle rule of release 0.4 or of another vendor added looks like a user's.
package copier
