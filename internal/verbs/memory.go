package verbs

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
)

// MemoryAlign is how every Memory is aligned, and what its length is rounded up to: the huge page of amd64 and arm64.
const MemoryAlign = 2 << 20

// MemoryConfig says what a Memory should be like.
type MemoryConfig struct {
	Size     int  // bytes, rounded up to MemoryAlign
	NUMANode int  // preferred node; −1 is wherever
	HugeTLB  bool // try reserved 2 MiB pages first; fall back to ordinary ones
	Lazy     bool // leave ordinary pages to the first use or registration, instead of prefaulting

	near nodeMask // further preferred nodes, from MemoryNear
}

// Backing says which pages a Memory has.
type Backing uint8

const (
	BackingBase        Backing = iota // 4 KiB pages: 512 times the translation entries in the adapter
	BackingTransparent                // huge pages wherever the kernel finds them
	BackingHugeTLB                    // 2 MiB pages of the reserved pool
)

func (b Backing) String() string {
	switch b {
	case BackingTransparent:
		return "transparent huge pages"
	case BackingHugeTLB:
		return "reserved huge pages"
	}
	return "base pages"
}

// Memory is a region outside the Go heap that adapters may reach: prefaulted, so that nothing is zeroed on the data
// path; not inherited by children, so that a fork cannot move pages from under an adapter. (Go's own os/exec shares the
// address space until exec and never copies; this is for C code in the process that forks.)
type Memory struct {
	base    uintptr
	bytes   []byte
	mapping []byte // with what was needed for alignment
	backing Backing
	bound   bool
	node    node
	unpin   func() // set by Borrow, instead of mapping
}

// NewMemory maps, binds and prefaults a region; pages are zero. It needs no library and no device. It takes about a
// second for 10 GiB. Errors: InvalidArgument for a size below 1; Unavailable when there is not enough memory.
func NewMemory(cfg MemoryConfig) (*Memory, error) {
	const op = "verbs.NewMemory"
	const most = 1 << 46 // bytes: half of what a process can address
	if cfg.Size < 1 || cfg.Size > most {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "%d bytes, expected 1 to %d", cfg.Size, int64(most))
	}
	size := (cfg.Size + MemoryAlign - 1) &^ (MemoryAlign - 1)
	nodes := cfg.near | maskOf(cfg.NUMANode)
	var first error
	if cfg.HugeTLB {
		m, err := newMapping(size, unix.MAP_HUGETLB|unix.MAP_HUGE_2MB, 0)
		if err == nil {
			m.backing = BackingHugeTLB
			if err = m.prepare(nodes, false); err == nil {
				return m, nil
			}
			_ = unix.Munmap(m.mapping)
		}
		first = fmt.Errorf("with reserved huge pages: %w", err)
	}
	m, err := newMapping(size, 0, MemoryAlign)
	if err == nil {
		if err = m.prepare(nodes, cfg.Lazy); err == nil {
			return m, nil
		}
		_ = unix.Munmap(m.mapping)
	}
	return nil, oerr.E(op, oerr.Unavailable, fmt.Errorf("mapping %d bytes: %w", size, errors.Join(err, first)))
}

// newMapping maps size bytes and slack to align them in. The slack is address space only: nobody touches it.
func newMapping(size, flags, slack int) (*Memory, error) {
	mapping, err := unix.Mmap(-1, 0, size+slack, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON|flags)
	if err != nil {
		return nil, err
	}
	start := uintptr(unsafe.Pointer(&mapping[0]))
	skip := int((MemoryAlign - start%MemoryAlign) % MemoryAlign)
	return &Memory{base: start + uintptr(skip), bytes: mapping[skip : skip+size : skip+size], mapping: mapping}, nil
}

// prepare gives the pages their place and their kind before the first touch makes them.
func (m *Memory) prepare(nodes nodeMask, lazy bool) error {
	if err := unix.Madvise(m.bytes, unix.MADV_DONTFORK); err != nil {
		return fmt.Errorf("keeping the region from children: %w", err)
	}
	m.bound = nodes != 0 && preferNodes(m.bytes, nodes) == nil
	if m.backing == BackingBase && unix.Madvise(m.bytes, unix.MADV_HUGEPAGE) == nil && transparentEnabled("/sys") {
		m.backing = BackingTransparent
	}
	if lazy {
		return nil
	}
	switch err := unix.Madvise(m.bytes, unix.MADV_POPULATE_WRITE); {
	case err == nil:
		return nil
	case !errors.Is(err, unix.EINVAL):
		return fmt.Errorf("prefaulting: %w", err)
	}
	for off := 0; off < len(m.bytes); off += os.Getpagesize() { // Linux before 5.14
		m.bytes[off] = 0
	}
	return nil
}

// transparentEnabled reads whether the kernel gives huge pages to who asks for them.
func transparentEnabled(sys string) bool {
	text, err := os.ReadFile(filepath.Join(sys, "kernel/mm/transparent_hugepage/enabled"))
	return err == nil && !strings.Contains(string(text), "[never]")
}

// Bytes is the region. It is plain memory, outside the Go heap: using it after Close is a fault that cannot be
// recovered.
func (m *Memory) Bytes() []byte { return m.bytes }

// OffsetIn returns where part begins in whole. It reports false if part is empty or not entirely inside whole.
func OffsetIn(whole, part []byte) (int, bool) {
	at := uintptr(unsafe.Pointer(unsafe.SliceData(part))) - uintptr(unsafe.Pointer(unsafe.SliceData(whole)))
	if len(part) == 0 || len(part) > len(whole) || at > uintptr(len(whole)-len(part)) {
		return 0, false
	}
	return int(at), true
}

// Len is the length in bytes.
func (m *Memory) Len() int { return len(m.bytes) }

// Backing says which pages the kernel was asked for; Pages tells the result.
func (m *Memory) Backing() Backing { return m.backing }

// Bound says whether the kernel accepted the NUMA preference.
func (m *Memory) Bound() bool { return m.bound }

// Close unmaps the region. Its memory regions are closed before, and nobody uses Bytes any more.
func (m *Memory) Close() error {
	const op = "verbs.Memory.Close"
	first, err := m.node.close(op)
	if !first {
		return err
	}
	if m.unpin != nil {
		m.unpin()
	} else if err := unix.Munmap(m.mapping); err != nil {
		m.node.reopen()
		return oerr.E(op, oerr.Internal, err)
	}
	m.node.finished()
	return nil
}
