package client

import (
	"errors"
	"math/rand/v2"
	"reflect"
	"sync"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
)

const (
	windowBytes = 1 << 32               // a multiple of every page size
	firstWindow = 1 << 57 / windowBytes // above all virtual addresses, which other programs register
	endWindow   = 1 << 63 / windowBytes
)

// windows gives each registration I/O addresses of its own.
//
// Deregistering does not revoke a token for good: mlx5 gives the key that was freed last to the next
// registration (Linux, drivers/infiniband/hw/mlx5/mr.c), which usually is for the same memory. A late
// write would then fit again. At other addresses it is out of bounds.
//
// Invariant: an address recurs only after about 2^31 registrations. The first window is random,
// because a process may get the key and the DC target number of a dead one.
type windows struct {
	mu   sync.Mutex
	next uint64 // 0 before the first use
}

// shift reserves windows for n bytes at a virtual address, and returns the distance to them.
func (w *windows) shift(address uint64, n int) uint64 {
	count := (address%windowBytes+uint64(n)-1)/windowBytes + 1
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.next == 0 {
		w.next = firstWindow + rand.Uint64N(endWindow-firstWindow)
	}
	if w.next+count > endWindow {
		w.next = firstWindow
	}
	first := w.next
	w.next += count
	return (first - address/windowBytes) * windowBytes
}

// register registers n bytes of mem at I/O addresses that no revoked token names.
func (a *adapter) register(mem *verbs.Memory, start, n int, rights verbs.Access) (*verbs.MR, error) {
	address := uint64(reflect.ValueOf(mem.Bytes()).Pointer()) + uint64(start)
	mr, unsupported := a.pd.RegisterShifted(mem, start, n, rights, a.windows.shift(address, n))
	if !oerr.Is(unsupported, oerr.NotImplemented) || a.revoked.Load() {
		return mr, unsupported
	}
	// Before rdma-core 29 there are only virtual addresses. They are safe until the first revocation.
	mr, err := a.pd.Register(mem, start, n, rights)
	if err != nil {
		return nil, err
	}
	a.noWindows.Store(true)
	if a.revoked.Load() {
		return nil, errors.Join(unsupported, mr.Close())
	}
	return mr, nil
}
