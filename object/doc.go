// Package object is the engine a gateway runs: put, get, list, multipart, copy. It knows no HTTP. Bodies are erasure
// coded and streamed with bounded memory; metadata goes through metadata/router, shards through shard.Dialer.
//
// A put chooses a blob id and a placement group, cuts the body into slabs (runs of stripes, contiguous for each shard),
// encodes them, sends each shard on a goroutine of its own, waits by the rule of PROTOCOLS D and commits. A get reads
// the windows it needs from the k data shards, checks every block, and turns to the other shards for what is bad,
// missing or late. Memory is admitted before it is taken (admission.go), so nothing holds buffers while it waits for
// more; but for the beginning of a large body, in memory that is for these alone (trial.go).
//
// It must not import net/http, s3 or a transport. All methods of Engine are safe for concurrent use.
//
//	api.go        requests and results
//	engine.go     Config, Deps, New, Close
//	bucket.go     buckets, through the node's view of group 0
//	settings.go   a bucket's settings and usage; quota.go: the quota check before a large body is read
//	put.go        Put, Delete, the commit of a blob
//	versions.go   opening, deleting, listing and updating versions
//	write.go      placing a blob, the second try of a small one
//	attempt.go    one blob on one placement group; bodies of one slab; the acknowledgement rule
//	stream.go     bodies of several slabs
//	intake.go     a body as it comes, and whether it comes: clients that stall are found out while they are waited for
//	trial.go      large bodies that wait for memory show first that they come
//	settle.go     after the commit: late shards, abandoned blobs
//	rebase.go     a blob whose slots moved or whose drives were replaced before its commit
//	slab.go       slabs; encode.go: their parity and checksums; digest.go: the body's digests
//	dma.go        bodies that an adapter moves to and from slabs; wide.go: their larger slabs
//	encrypt.go    slabs of ciphertext; decrypt.go: plaintext from windows; opaque.go: encrypted checksums
//	checksum.go   which checksums the format level can store
//	objectkey.go  the key of a version or upload; unlock.go: versions that were opened without it
//	bucketkeys.go keys from the KMS; defaultencryption.go: which mode a write gets; expiring.go: their caches
//	get.go        Open, ranges
//	openbatch.go  OpenBatch; batchlookup.go: its lookups; batchread.go: its ranges on their way to the client
//	batchmemory.go  the heap memory of open batches
//	gatequeue.go  each user's share of memory, and whose turn it is
//	slice.go      small ranges of a batch that share a buffer; slicefill.go: their reads, node by node
//	reading.go    one body on its way to its client: memory, slow clients
//	parts.go      the blobs of a range; window.go: the sizes of their windows; readahead.go: which are fetched early
//	cache.go      windows that readers share; loaded.go: one window in memory
//	fetch.go      one window of a blob: what is read when; shardread.go: one read; hedge.go: late reads
//	localparity.go  this node's parity shard in place of a remote data shard
//	rebuild.go    what could not be read, out of what could
//	salvage.go    a window in which more than m shards have bad blocks
//	place.go      placement groups and drives as a view has them
//	holders.go    where a shard is looked for while its slot moves
//	drives.go     what was seen of each drive: latency, trouble
//	announce.go   batches of landings and of reports of bad shards
//	multipart.go, copy.go, list.go, registry.go, admission.go, splitgate.go, batch.go, event.go
package object
