// Package direct has the nodes that hold an object's data shards write them into a client's memory themselves: the body
// crosses the network once, and no adapter of the node that was asked (the gateway) is the ceiling. The gateway orders
// runs of at most shard.MaxPlacement bytes of one shard each, several in a call between members (internal/wire); the node reads and
// checks its own blocks, writes the pieces that were asked for with its own DC initiators (shard/dc), and answers what
// became of them.
//
// Clients reuse memory, keys and targets from request to request: a write that lands after the answer corrupts the next
// request. So an order has a budget, after which the node posts nothing and stops what it posted, and the gateway answers
// the client only when every node that it ordered has said that nothing is posted any more, or when the order's budget and
// AnswerGrace have passed. A budget counts from when the order was sent, not from when it is read: the order says what
// the node's own clock showed then, as the gateway knows it from earlier answers. A process that was stopped with an order
// unread does not carry it out later.
//
// A node that freezes after its last look at the clock can still write late. A client with a revocable key closes that gap:
// the gateway answers without waiting, and says whether every write is proven to have ended (Transfer.WritesEnded).
//
// Whatever keeps a node from placing something is an error of Place, with a Reason; the caller then moves the same bytes
// another way. The same bytes may be written twice, in any order: they are the same bytes.
//
// It knows no tokens, no HTTP and no keys of objects; it must not import s3. Gateway and Server are safe for concurrent
// use.
//
//	codec.go     orders and answers on the wire (docs/formats/internode.md)
//	reason.go    why something was not placed
//	gateway.go   Gateway: pacing, nodes, counts
//	transfer.go  Transfer: the orders of one GET; exchange.go sends one of them
//	avoid.go     nodes that have failed to place, and their probes
//	pace.go      bytes in flight to one client; clock.go what is known of other nodes' clocks
//	server.go    Server: carrying orders out; read.go their buffers and reads
//	running.go   orders that can be cancelled
package direct
