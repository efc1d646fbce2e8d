package verbs

import (
	"fmt"

	"objstore/internal/oerr"
)

// Access says who may do what with a region, or over a QP. Reading locally is always allowed.
type Access uint32

const (
	AccessLocalWrite  Access = accessLocal   // what this side receives or reads into
	AccessRemoteWrite Access = accessRemoteW // needs AccessLocalWrite on a region
	AccessRemoteRead  Access = accessRemoteR
	// AccessRelaxedOrdering lets the adapter's writes pass each other on PCIe: faster, and safe where data is looked at
	// after its completion only. Left away where library, kernel or device do not know it.
	AccessRelaxedOrdering Access = accessRelaxed
)

// LKey names a region to this side's adapter, RKey to a peer. Either is as good as the memory.
type (
	LKey uint32
	RKey uint32
)

// SGE is a piece of registered memory in a work request. Get it from MR.SGE, which checks bounds.
type SGE struct {
	Addr   uint64
	Length uint32 // bytes
	Key    LKey
}

// Remote is a place in a peer's memory.
type Remote struct {
	Addr uint64
	Key  RKey
}

// MR is a piece of Memory that the adapters of one protection domain reach.
type MR struct {
	pd     *PD
	ptr    uintptr // struct ibv_mr
	mem    *Memory
	offset int
	length int
	shift  uint64 // from virtual addresses to those in work requests
	access Access
	lkey   LKey
	rkey   RKey
	node   node
}

// Register pins length bytes of mem at offset and gives the adapter access to them. It costs milliseconds for each GiB
// and more without huge pages: register at start, not per transfer. A region keeps its Memory from being closed.
// Errors: InvalidArgument for bounds and rights; Unavailable wrapping ENOMEM where too little may be pinned, naming the
// limit, its value, and what to set.
func (p *PD) Register(mem *Memory, offset, length int, access Access) (*MR, error) {
	return p.RegisterShifted(mem, offset, length, access, 0)
}

// RegisterShifted is Register for a region that work requests address at its virtual address plus shift, a multiple of the page
// size. mlx5 may give a new region the key of one just closed; with another shift the old addresses no longer fit it.
// A shift is NotImplemented if the library lacks ibv_reg_mr_iova2.
func (p *PD) RegisterShifted(mem *Memory, offset, length int, access Access, shift uint64) (*MR, error) {
	const op = "verbs.Register"
	if shift != 0 && p.dev.lib.sym.regMRIOVA2 == 0 {
		return nil, oerr.Errorf(op, oerr.NotImplemented, "the library has no ibv_reg_mr_iova2; install rdma-core 29 or later")
	}
	if offset < 0 || length < 1 || offset > mem.Len()-length {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes at %d of a region of %d", length, offset, mem.Len())
	}
	if err := checkAccess(op, access); err != nil {
		return nil, err
	}
	if err := mem.node.enter(op, nounMR); err != nil {
		return nil, err
	}
	if err := p.node.enter(op, nounMR); err != nil {
		mem.node.leave(nounMR)
		return nil, err
	}
	lib := p.dev.lib
	addr := mem.base + uintptr(offset)
	ptr, e := lib.register(p.ptr, addr, length, access, shift)
	if e != 0 {
		p.node.leave(nounMR)
		mem.node.leave(nounMR)
		err := fmt.Errorf("%d bytes on %s: %w", length, p.dev.info.Name, e)
		return nil, withMemlockHint(oerr.E(op, kindOf(e), err), e, int64(length))
	}
	lib.live.mrs.Add(1)
	lib.live.pinned.Add(int64(length))
	return &MR{pd: p, ptr: ptr, mem: mem, offset: offset, length: length, shift: shift, access: access,
		lkey: LKey(peek32(ptr + mrLKey)), rkey: RKey(peek32(ptr + mrRKey))}, nil
}

// register uses the call that masks optional rights which the kernel does not take; the older one would be refused, so
// it does not get them.
func (l *Library) register(pd, addr uintptr, length int, access Access, shift uint64) (uintptr, errno) {
	if l.sym.regMRIOVA2 != 0 {
		ptr, e := l.create(l.sym.regMRIOVA2, pd, addr, uintptr(length), addr+uintptr(shift), uintptr(access))
		if ptr != 0 || access&AccessRelaxedOrdering == 0 || kindOf(e) == oerr.Unavailable {
			return ptr, e
		}
		if shift != 0 {
			return l.register(pd, addr, length, access&^AccessRelaxedOrdering, shift)
		}
	}
	return l.create(l.sym.regMR, pd, addr, uintptr(length), uintptr(access&^AccessRelaxedOrdering))
}

// LKey is the local key.
func (m *MR) LKey() LKey { return m.lkey }

// RKey is the key for peers; useless to them without remote rights.
func (m *MR) RKey() RKey { return m.rkey }

// Relaxed reports whether AccessRelaxedOrdering was asked for. Verbs cannot tell whether it is in effect.
func (m *MR) Relaxed() bool { return m.access&AccessRelaxedOrdering != 0 }

// Len is the length in bytes.
func (m *MR) Len() int { return m.length }

// Bytes is the memory itself. Using it after Memory.Close is a fault that cannot be recovered.
func (m *MR) Bytes() []byte {
	return m.mem.Bytes()[m.offset : m.offset+m.length : m.offset+m.length]
}

// Addr is the address of byte offset, as work requests have it.
func (m *MR) Addr(offset int) uint64 {
	return uint64(m.mem.base) + m.shift + uint64(m.offset) + uint64(offset)
}

// SGE is length bytes at offset.
func (m *MR) SGE(offset, length int) (SGE, error) {
	if err := m.bounds(offset, length); err != nil {
		return SGE{}, err
	}
	return SGE{Addr: m.Addr(offset), Length: uint32(length), Key: m.lkey}, nil
}

// Remote is what a peer needs for length bytes at offset.
func (m *MR) Remote(offset, length int) (Remote, error) {
	if err := m.bounds(offset, length); err != nil {
		return Remote{}, err
	}
	return Remote{Addr: m.Addr(offset), Key: m.rkey}, nil
}

// maxLength is what a work request can name: 2 GiB (IBTA Vol. 1, 9.7.3), less where Port.MaxMsg is.
const maxLength = 1 << 31

func (m *MR) bounds(offset, length int) error {
	if offset < 0 || length < 0 || length > maxLength || offset > m.length-length {
		return oerr.Errorf("verbs.MR", oerr.InvalidArgument, "%d bytes at %d of a region of %d", length, offset, m.length)
	}
	return nil
}

// Close unpins the region. Work requests that name it have completed, or their QP is closed: what comes later fails
// with a protection error.
func (m *MR) Close() error {
	const op = "verbs.MR.Close"
	first, err := m.node.close(op)
	if !first {
		return err
	}
	lib := m.pd.dev.lib
	return lib.destroy(op, &m.node, func() errno { return m.pd.dev.unlessRemoved(code(lib.sym.deregMR, m.ptr)) }, func() {
		lib.live.mrs.Add(-1)
		lib.live.pinned.Add(-int64(m.length))
		m.pd.node.leave(nounMR)
		m.mem.node.leave(nounMR)
	})
}
