// Package tcp carries shards between nodes over TCP: Client is a shard.Endpoint for each remote node, Server puts a local
// shard.Endpoint on the connections that internal/wire accepts.
//
// A connection carries one operation at a time; a client checks one out of a small pool for each peer, so that a slow
// write never stands in front of a read, and TCP itself is the back-pressure. A small shard is one writev and one
// acknowledgement: create, data and commit travel together. Large reads come in frames of at most 1 MiB, large writes
// are received into pooled buffers of that size. Checksums travel with the cells; the store checks them before it keeps
// anything, the reader of the object checks them on its side.
//
// A writer that pauses gives its connection back, and continues on any other.
//
// With Config.SmallReads, reads of up to 128 KiB bypass that pool and share one connection to each peer.
//
// Connections are TLS 1.3 with both certificates (wire.ALPNShard), or, when configured so, plaintext, authenticated by
// one-time tickets that were fetched over the mutual TLS of internal/wire. With Config.PreferPlaintext, each dial
// chooses between the two. docs/formats/internode.md has the byte tables.
//
// With a shard.Mover the cells of large shards travel beside the connection, which then carries offers and answers: who
// holds the bytes offers them, who wants them pulls. What cannot be moved is sent on the same connection, so that a shard
// has one writer whatever happens. An offer ends when the puller has said that it has nothing posted; when that can no
// longer be learned, it is abandoned, and its memory stays out of circulation (shard.Offer).
//
// It must not import anything above shard. Client, the endpoints it gives out, Server and Tickets are safe for
// concurrent use; a writer belongs to one goroutine.
//
//	frame.go    header of a frame; codec.go what stands in the frames
//	link.go     one connection: framing, gathered writes, deadlines
//	client.go   Client and its configuration; peer.go connections to one node; dial.go opens them
//	endpoint.go Read, Stat, Delete, List; writer.go Create
//	small.go    reads of up to 128 KiB, which share a connection of internal/wire; slots.go their limits
//	pipeline.go the reads of a batch, which share writes; both sides
//	server.go   Server; serve.go one connection's operations; serve_read.go its reads
//	pause.go    Pause, and the renewal of paused writers; serve_pause.go the server's table of them
//	ticket.go   tickets for plaintext connections; dial_plain.go opens those, or finds that TLS is needed
//	offer.go    offers on the wire; moved.go an endpoint whose cells travel beside the connection (shard.Mover)
//	moving.go   a writer's offers; moved_read.go a read's
//	serve_pull.go, serve_offer.go  the server's side of both; peershare.go each node's share of its buffers
package tcp
