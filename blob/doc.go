// Package blob is the layer between objects and drives. A blob is the erasure-coded body of one
// object or part. The object engine and repair both reach its shards through this layer, so the
// rules that keep data readable exist once.
//
// The layer knows no versions or ciphers, and proposes nothing to a metadata group. It emits events
// and never logs. Its types are safe for concurrent use unless they say otherwise.
//
// # The life of a blob
//
// A client stores 20 MiB at 2+2:
//
//  1. write/admit.go reserves buffer memory (memory.go) for a slab, which is a run of whole stripes.
//  2. write/attempt.go picks an ID, and a placement group whose four drives (drives.go) have been
//     answering (health.go).
//  3. write/stream.go fills one slab after another, adds parity and checksums (write/encode.go), and
//     appends each to the four shards.
//  4. write/attempt.go waits until three drives, the write quorum, have acknowledged the right
//     digest. It waits briefly for the fourth, and otherwise lists that shard as missing.
//  5. write/settle.go has the caller commit the blob. If a slot has moved meanwhile, write/rebase.go
//     copies its shard, and the commit is repeated. The shards of a refused blob are deleted, but
//     only once its commit can never be applied.
//
// An operator then drains one of the four drives:
//
//  6. placement/evacuate.go plans a new drive for each of its slots.
//  7. Repair runs read/rebuild.go, which reads the shard from the old drive or decodes it from two
//     others. copy.go commits the new copy only if it has the digest from step 4.
//
// Meanwhile a client reads the object:
//
//  8. The engine takes a lease (readlease/table.go) before it looks up the key. Garbage collection
//     spares the blob until that lease ends, even if the object is deleted.
//  9. read/download.go cuts the range into windows. For each, read/fetch.go reads and verifies the
//     data shards. holders.go says in which order to ask the old and the new drive.
//  10. If a shard is missing, corrupt or late (read/hedge.go), read/decode.go uses parity instead.
//
// # Files
//
// Each subfolder maps its own files. This package has what read and write share:
//
//	drives.go   the drives of a blob's shards; holders.go: the same while a slot moves
//	health.go   what this process has seen of each drive; lag.go: which are too slow for repair
//	memory.go   admission to buffer memory
//	copy.go     writing one shard of an existing blob; digester.go: the digests of its shards
//	event.go    what an operator may want to count
//
// The tests of read and write use the harness in blobtest.
package blob
