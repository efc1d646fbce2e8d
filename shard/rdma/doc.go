// Package rdma moves cells between the registered memory of two nodes: Fabric is the shard.Mover of one node. It owns the
// devices, the registration of the node's transfer memory, the queue pairs to every other node, and the budget of what
// is in flight. It knows no shards and no drives; shard/tcp says who offers what, and sends what cannot be moved.
//
// Both directions are pulled. Who holds bytes names a slab of its memory (address, length, key); who wants them takes a
// permit from its own device's budget and reads with RDMA READ. The budget is the incast control, and no node can
// write to another's memory: queue pairs and regions allow remote reading only.
//
//	Fabric → rail (one device port, its registrations, its budget) → path (one other node over one rail)
//	       → endpoint (one generation of a path: 4 queue pairs and a completion queue)
//
// An endpoint is made by hello, reply, ready over the calls of internal/wire; nobody posts before ready, and each side
// first reads a page of the other's to see that the path carries full packets. Any failed transfer retires its endpoint:
// queue pairs to ERR, completions drained, destroyed, in this order; only then is memory that the other side could
// still have read free again. The path is then made anew, after a pause that grows with each failure in a row.
//
// Every pull ends: by completion, by the device's finite retries, or because an endpoint without progress is retired. The
// exception is a device that does not destroy its queue pairs: it keeps the pulls and the memory that they may touch, and is
// opened again beside that.
//
// It must not import anything above shard. Everything exported is safe for concurrent use.
//
//	config.go    Config, limits; class.go the traffic class
//	device.go    what is used of internal/verbs, as interfaces; memory.go addresses and keys of the transfer memory
//	plan.go      which ports become rails; address.go their GIDs and P_Keys; pairing.go which rail of a peer each connects to
//	skipped.go   ports that become rails after the start
//	rail.go      a device port and its health; shard/internal/rdmadev supervises the device
//	fabric.go    Fabric: peers, the Mover; offer.go offers and descriptors
//	peer.go      the choice of a rail; failover.go the backup rail of an offer
//	path.go      when a connection is made; handshake.go how; hello.go the byte layout
//	endpoint.go  queue pairs and their work; retire.go their end; pull.go one transfer
//	stats.go     counters and the state that is shown
package rdma
