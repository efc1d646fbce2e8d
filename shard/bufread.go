package shard

import (
	"errors"
)

// PendingRead is the error of a read into a pool buffer that stopped waiting for its drive.
//
// A read from a drive cannot be interrupted. Without a buffer, Endpoint.Read promises not to touch
// dst after it returns, so it has the drive read into other memory, and copies. With a buffer it
// saves that copy. Instead it keeps a reference to the buffer, so the pool cannot hand the memory out
// while the drive may write to it. The caller may release the buffer at any time, but after an error
// it must not use dst again before AwaitRead has returned.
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
