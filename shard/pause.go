package shard

import "context"

// Pauser is a Writer that can wait for a long time without holding anything scarce.
//
// A shard is written at the pace of the client that uploads it. An ordinary writer keeps a
// connection until its commit, and the buffers of a small shard too, so a few hundred slow clients
// would use up both.
//
// A paused writer keeps the claim on its shard, its checksums and one open file. Without an open
// descriptor, Linux may forget a failed writeback, and the commit's sync would succeed. A failed
// pause or resume is not repeated on another connection, because the gateway would have to keep its
// buffers until the server has answered. As after any failed shard, the upload succeeds if enough
// others remain.
type Pauser interface {
	// Pause returns when the drive's node has taken over everything that was appended. From then
	// on, the writer holds no connection, and no buffer on either node. The next Append, Commit or
	// Abort continues it. Pause makes nothing durable. An error ends the writer, as in Append.
	Pause(ctx context.Context) error
}

// Pause pauses w if it is a Pauser. Call it only at format level format.PausedWrites or above.
func Pause(ctx context.Context, w Writer) error {
	if p, ok := w.(Pauser); ok {
		return p.Pause(ctx)
	}
	return nil
}
