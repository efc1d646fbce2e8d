package shard

import (
	"context"
	"errors"
)

// BufReader is an Endpoint whose drives can read straight into a pool buffer.
//
// A read from a drive cannot be interrupted. Read promises not to touch dst after it returns, so
// it has the drive read into other memory, and copies. ReadBuf saves that copy. Instead it keeps a
// reference to the buffer, so the pool cannot hand the memory out while the drive may write to it.
type BufReader interface {
	// ReadBuf is Read into dst, which lies inside buf. It also returns when ctx ends. If the drive
	// may still write to dst then, the error wraps a *PendingRead. The caller may release buf at
	// any time, but after an error it must not use dst again before AwaitRead has returned.
	ReadBuf(ctx context.Context, req ReadRequest, buf *Buf, dst []byte) (crcs []uint32, err error)
}

// PendingRead is the error of a ReadBuf that stopped waiting for its drive.
type PendingRead struct {
	Err  error           // why it stopped
	Done <-chan struct{} // closed when the drive has finished with the buffer and released it
}

func (p *PendingRead) Error() string { return p.Err.Error() }
func (p *PendingRead) Unwrap() error { return p.Err }

// AwaitRead returns when the read that ended with err can no longer write to its destination.
// On a hung drive that may be never.
func AwaitRead(err error) {
	if p, ok := errors.AsType[*PendingRead](err); ok {
		<-p.Done
	}
}

// ReadBuf calls ep's ReadBuf if it has one and buf is not nil, and otherwise its Read.
func ReadBuf(ctx context.Context, ep Endpoint, req ReadRequest, buf *Buf, dst []byte) ([]uint32, error) {
	if r, ok := ep.(BufReader); ok && buf != nil {
		return r.ReadBuf(ctx, req, buf, dst)
	}
	return ep.Read(ctx, req, dst)
}
