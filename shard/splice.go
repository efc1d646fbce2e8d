package shard

import (
	"context"
	"syscall"
)

// Local is the Endpoint of this node's own drives, which can pass cells to a socket without copying them.
type Local interface {
	Endpoint
	// Splice is like Read, but leaves the cells in the kernel. It returns nil cells and a nil error if it cannot do so for
	// this request; the caller then uses Read.
	Splice(ctx context.Context, req ReadRequest) (cells Spliced, crcs []uint32, err error)
}

// Spliced is a range of a shard that has been read from its drive and waits in the kernel.
type Spliced interface {
	// Send writes header and then the cells to a TCP connection, under the connection's write deadline.
	Send(conn syscall.Conn, header []byte) error
	// Close frees the cells. It must be called exactly once, whether or not they were sent.
	Close()
}
