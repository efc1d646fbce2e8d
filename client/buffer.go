package client

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

// MaxBuffer is the most bytes that Alloc returns and that one request moves: tokens have 32 bits for a size, and known
// servers take less than all of them.
const MaxBuffer = 4<<30 - 64<<10

// Buffer is memory that bodies are put from and got into, registered where there is an adapter. Each byte belongs to one
// request at a time; use Slice for offsets and for concurrent requests.
type Buffer struct {
	region   *region
	start, n int
	isSlice  bool
	shared   *sharedKeys // nil unless it is a piece of a Download or Upload
}

// region is the memory that a Buffer shares with its slices.
type region struct {
	c        *Client
	mem      *verbs.Memory
	size     int
	readOnly bool
	closed   atomic.Bool
	strict   atomic.Bool              // the caller has tokens for it
	home     *adapter                 // the rail that it was registered with at once, or nil
	keys     map[*adapter]*lastingKey // for each rail; never modified

	mu struct {
		sync.Mutex
		stuck map[*verbs.MR]*adapter // could not be closed yet
	}
}

// Alloc makes a Buffer of n bytes, zeroed, and registers it: do it once and use it for many requests. Close it.
// On a host with several ports, the first Alloc or Register waits until one has answered a probe.
func (c *Client) Alloc(n int) (*Buffer, error) {
	const op = "client.Alloc"
	if n < 1 || n > MaxBuffer {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes, expected 1 to %d", n, MaxBuffer)
	}
	_, near := c.bufferRails()
	mem, err := verbs.NewMemory(verbs.MemoryNear(n, near...))
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	return c.newBuffer(op, mem, n, false)
}

// Register makes a Buffer of the caller's own memory, in the Go heap or mapped, without a copy. It
// may be larger than MaxBuffer. Close the Buffer before unmapping the memory. Several clients may
// register the same memory.
//
// If 6 MiB or more are pinned before their first use, the client asks the kernel for transparent
// huge pages. That advice lasts until the memory is unmapped.
func (c *Client) Register(memory []byte) (*Buffer, error) {
	return c.borrow("client.Register", memory, false)
}

// RegisterReadOnly is Register for memory that is only uploaded, such as a mapped file.
func (c *Client) RegisterReadOnly(memory []byte) (*Buffer, error) {
	return c.borrow("client.RegisterReadOnly", memory, true)
}

func (c *Client) borrow(op string, memory []byte, readOnly bool) (*Buffer, error) {
	if len(memory) == 0 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "the memory has length 0, expected at least 1 byte")
	}
	b, err := c.newBuffer(op, verbs.Borrow(memory), len(memory), readOnly)
	if errors.Is(err, syscall.EFAULT) && !readOnly {
		err = fmt.Errorf("%w; use RegisterReadOnly for read-only memory or a shared mapping of a file", err)
	}
	return b, err
}

func (c *Client) newBuffer(op string, mem *verbs.Memory, n int, readOnly bool) (*Buffer, error) {
	r := &region{c: c, mem: mem, size: n, readOnly: readOnly, keys: map[*adapter]*lastingKey{}}
	r.mu.stuck = map[*verbs.MR]*adapter{}
	for _, rail := range c.nodes.rails {
		r.keys[rail] = &lastingKey{leased: make(chan struct{}, 1)}
	}
	if r.home, _ = c.bufferRails(); r.home != nil {
		mr, err := r.registerAll(r.home, r.wantsRelaxed())
		if err != nil {
			return nil, oerr.Wrap(op, errors.Join(err, mem.Close()))
		}
		r.keys[r.home].mr.Store(mr)
	}
	return &Buffer{region: r, n: n}, nil
}

func (r *region) register(rail *adapter, start, n int, relaxed bool) (*verbs.MR, error) {
	if err := r.closeStuck(rail); err != nil { // a further key could not be revoked either
		return nil, err
	}
	rights := access
	if r.readOnly {
		rights = verbs.AccessRemoteRead
	} else {
		r.c.hugePages.advise(r.mem.Bytes()[start:][:n])
	}
	if relaxed {
		rights |= verbs.AccessRelaxedOrdering
	}
	return rail.register(r.mem, start, n, rights)
}

// deregister closes a registration, or saves it for Buffer.Close.
func (r *region) deregister(rail *adapter, mr *verbs.MR) error {
	err := mr.Close()
	if err != nil {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.mu.stuck[mr] = rail
	}
	return err
}

// closeStuck tries again to close the saved registrations of a rail.
func (r *region) closeStuck(rail *adapter) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	for mr, with := range r.mu.stuck {
		if with != rail {
			continue
		}
		if err := mr.Close(); err != nil {
			return err
		}
		delete(r.mu.stuck, mr)
	}
	return nil
}

// Slice returns n bytes from offset as a Buffer that shares b's memory and needs no Close. Requests
// on disjoint slices may run concurrently. All but one of them then register their slice for their
// duration, so separate Buffers are faster for small concurrent requests.
func (b *Buffer) Slice(offset, n int) (*Buffer, error) {
	if offset < 0 || n < 0 || offset > b.n-n {
		return nil, oerr.Errorf("client.Slice", oerr.InvalidArgument, "%d bytes at %d of a buffer of %d", n, offset, b.n)
	}
	return &Buffer{region: b.region, start: b.start + offset, n: n, isSlice: true}, nil
}

// Bytes is the memory. If it is from Alloc, using it after Close is a fault that cannot be recovered.
func (b *Buffer) Bytes() []byte { return b.region.mem.Bytes()[b.start:][:b.n:b.n] }

// checkTransfer checks that one request can move n bytes at offset.
func (b *Buffer) checkTransfer(op string, offset, n int) error {
	if b.region.closed.Load() {
		return oerr.Errorf(op, oerr.InvalidArgument, "the buffer is closed")
	}
	if offset < 0 || n < 0 || offset > b.n-n {
		return oerr.Errorf(op, oerr.InvalidArgument, "%d bytes at %d of a buffer of %d", n, offset, b.n)
	}
	if n > MaxBuffer {
		return oerr.Errorf(op, oerr.InvalidArgument, "%d bytes in one request, expected at most %d; use ranges or parts", n, MaxBuffer)
	}
	return nil
}

// destination returns the part of b that one request may write to.
func (b *Buffer) destination(op string) (*Buffer, error) {
	if b.region.readOnly {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "the buffer is read-only; use Register or Alloc")
	}
	n := min(b.n, MaxBuffer)
	if err := b.checkTransfer(op, 0, n); err != nil {
		return nil, err
	}
	return b.Slice(0, n)
}

// Token names n bytes of the Buffer from offset for x-amz-rdma-token, for programs that make their own requests. The
// server may read and write them until the Buffer is closed. Unavailable: there is no adapter, or it has no DC (Connect makes
// connections, which have tokens of their own).
//
// The first token of a Buffer registers it again without relaxed ordering, and waits for a request that is using it.
// Put and Get use another registration from then on, so they never revoke a token. The first token of a Client waits for
// the probes, so that it names a port that reaches the nodes, in their class.
func (b *Buffer) Token(offset, n int) (string, error) {
	const op = "client.Token"
	c := b.region.c
	if c.nodes.primary() != nil {
		c.discover(c.nodes.ctx)
	}
	rail, err := c.callersRail(op, b.region.home)
	if err != nil {
		return "", err
	}
	if err := b.checkTransfer(op, offset, n); err != nil {
		return "", err
	}
	if rail.direct == nil {
		return "", oerr.Errorf(op, oerr.Unavailable, "the adapter has no DC: Connect, and take the connection's tokens")
	}
	mr, err := b.region.export(rail)
	if err != nil {
		return "", oerr.Wrap(op, err)
	}
	return rail.token(mr, b.start+offset, n), nil
}

// Close ends the registration, and frees memory that is from Alloc. It does nothing for a slice.
func (b *Buffer) Close() error {
	if b.isSlice {
		return nil
	}
	r := b.region
	r.c.spares.remove(r)
	r.mu.Lock()
	open := slices.Collect(maps.Keys(r.mu.stuck))
	r.mu.Unlock()
	for _, key := range r.keys {
		open = append(open, key.mr.Load(), key.exported.Load())
	}
	var errs []error
	for _, mr := range open {
		if mr != nil {
			errs = append(errs, mr.Close())
		}
	}
	r.closed.Store(true)
	return errors.Join(append(errs, r.mem.Close())...)
}
