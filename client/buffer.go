package client

import (
	"errors"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// MaxBuffer is the largest Buffer in bytes: tokens have 32 bits for a size, and known servers take less than all of
// them.
const MaxBuffer = 4<<30 - 64<<10

// Buffer is memory that bodies are put from and got into, registered where there is an adapter. It belongs to one
// request at a time.
type Buffer struct {
	c   *Client
	mem *verbs.Memory
	mr  *verbs.MR // nil: HTTP only
	old *verbs.MR // could not be closed yet
	n   int
}

// Alloc makes a Buffer of n bytes, zeroed, and registers it: do it once and use it for many requests. Close it.
func (c *Client) Alloc(n int) (*Buffer, error) {
	const op = "client.Alloc"
	if n < 1 || n > MaxBuffer {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes, expected 1 to %d", n, MaxBuffer)
	}
	var near []verbs.DeviceInfo
	if c.adapter != nil {
		near = append(near, c.adapter.device)
	}
	mem, err := verbs.NewMemory(verbs.MemoryNear(n, near...))
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	b := &Buffer{c: c, mem: mem, n: n}
	if c.adapter != nil {
		if b.mr, err = c.adapter.register(mem, n); err != nil {
			return nil, oerr.Wrap(op, errors.Join(err, mem.Close()))
		}
	}
	return b, nil
}

// Bytes is the memory. Using it after Close is a fault that cannot be recovered.
func (b *Buffer) Bytes() []byte { return b.mem.Bytes()[:b.n:b.n] }

// Token names n bytes of the Buffer from offset for x-amz-rdma-token, for programs that make their own requests. The
// server may read and write them until the Buffer is closed. Unavailable: there is no adapter, or it has no DC (Connect makes
// connections, which have tokens of their own).
func (b *Buffer) Token(offset, n int) (string, error) {
	const op = "client.Token"
	if b.mr == nil {
		return "", oerr.E(op, oerr.Unavailable, b.c.noRDMA)
	}
	if offset < 0 || n < 0 || offset > b.n-n {
		return "", oerr.Errorf(op, oerr.InvalidArgument, "%d bytes at %d of a buffer of %d", n, offset, b.n)
	}
	if b.c.adapter.dct == nil {
		return "", oerr.Errorf(op, oerr.Unavailable, "the adapter has no DC: Connect, and take the connection's tokens")
	}
	return b.c.adapter.token(b.mr, offset, n), nil
}

// renew revokes all tokens of the Buffer: after a request that ended without an answer the server may be
// reading or writing yet.
func (b *Buffer) renew() error {
	if b.mr == nil {
		return nil
	}
	b.c.adapter.revocations.Add(1)
	if err := b.mr.Close(); err != nil {
		b.mr, b.old = nil, b.mr // a key that somebody may still use is never given out again: what follows goes over HTTP
		return err
	}
	mr, err := b.c.adapter.register(b.mem, b.n)
	if err != nil {
		b.mr = nil // what follows goes over HTTP
		return err
	}
	b.mr = mr
	return nil
}

// Close gives the memory back.
func (b *Buffer) Close() error {
	var errs []error
	for _, mr := range []*verbs.MR{b.mr, b.old} {
		if mr != nil {
			errs = append(errs, mr.Close())
		}
	}
	return errors.Join(append(errs, b.mem.Close())...)
}
