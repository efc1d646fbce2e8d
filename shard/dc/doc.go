// Package dc moves bytes between staging memory of this node and memory that a client registered, through DC
// initiators: the server's side of S3 over RDMA. It owns the adapters' ports used for that (rails), the pool of
// initiators on each, the staging memory, and the address handles of peers. It knows no token text, no HTTP and no
// keys of objects; it must not import s3.
//
// An Order is one transfer, owned by one goroutine. It borrows staging memory for each work request and an initiator for
// each batch. What is posted completes, or is stopped, before its Close returns: when the permit of internal/edge/clientwait or
// the context ends, the initiator goes to ERR, which is the only way to stop posted work. A success of Close
// means that every byte has been acknowledged, and that what the client has in memory was read back where that was due.
//
// Fabric is safe for concurrent use.
//
//	config.go     settings and limits
//	fabric.go     Fabric: opening, closing, Stats
//	ports.go      which ports are opened
//	selftest.go   a port moves bytes to itself before it serves
//	device.go     an open device: memory, pool, mending; shard/internal/clientport supervises it
//	initiator.go  one DC initiator with its completion queue: start, drain, mend
//	staging.go    memory that is registered once and lent in slots; share.go: the same for shard/rc
//	handle.go     address handles, cached for each peer
//	slotshare.go  one client's share of the staging memory
//	lease.go      starting an Order on the best port; its client's share of the initiators
//	pathprobe.go  testing a path that has failed, outside any request
//	portprobe.go  testing a client's port, at its request
//	witness.go    testing an own port against another node's
//	order.go      Order as a reader and a writer of the window
//	batch.go      one batch of work requests on a borrowed initiator
//	dma.go        transfers to and from registered pool buffers, without staging
//	place.go      Place: pieces of a shard to their places in the window, for another node's GET
//	placepool.go  staging memory that drives read into, for placements
//	probe.go      reading back what was written
package dc
