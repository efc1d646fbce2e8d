package verbs

import (
	"math/bits"
	"sync"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	blockSize = 4096    // bytes: holds any one structure, or a batch of work requests or completions
	chunkSize = 1 << 20 // bytes mapped at once for blocks
)

// arena hands out memory for structures that C reads and writes. It lies outside the Go heap: the collector neither
// moves nor frees it, and the cgo pointer rules have nothing to say about it. Blocks are reused and never unmapped; the
// arena is as large as the most that was in use at once.
type arena struct {
	mu struct {
		sync.Mutex
		free   []uintptr
		chunks [][]byte
	}
}

// block is zeroed memory of one owner, who gives it back once.
type block struct {
	addr uintptr
	size int
	own  []byte // a mapping of its own, when larger than blockSize
}

// get returns at least size zeroed bytes.
func (a *arena) get(size int) (block, error) {
	if size > blockSize {
		own, err := unix.Mmap(-1, 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return block{}, err
		}
		return block{addr: uintptr(unsafe.Pointer(&own[0])), size: size, own: own}, nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if len(a.mu.free) == 0 {
		chunk, err := unix.Mmap(-1, 0, chunkSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANON)
		if err != nil {
			return block{}, err
		}
		a.mu.chunks = append(a.mu.chunks, chunk)
		base := uintptr(unsafe.Pointer(&chunk[0]))
		for off := chunkSize - blockSize; off >= 0; off -= blockSize {
			a.mu.free = append(a.mu.free, base+uintptr(off))
		}
	}
	last := len(a.mu.free) - 1
	b := block{addr: a.mu.free[last], size: blockSize}
	a.mu.free = a.mu.free[:last]
	clear(b.bytes())
	return b, nil
}

// put gives a block back. Nothing may hold its address afterwards, C included.
func (a *arena) put(b block) {
	switch {
	case b.own != nil:
		_ = unix.Munmap(b.own) // cannot fail for a whole mapping
	case b.addr != 0:
		a.mu.Lock()
		a.mu.free = append(a.mu.free, b.addr)
		a.mu.Unlock()
	}
}

// discard unmaps the arena of a library that was never handed out. Every block must have been put back.
func (a *arena) discard() {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, chunk := range a.mu.chunks {
		_ = unix.Munmap(chunk) // cannot fail for a whole mapping
	}
	a.mu.free, a.mu.chunks = nil, nil
}

func (b block) bytes() []byte { return unsafe.Slice((*byte)(pointer(b.addr)), b.size) }

func (b block) at(off int) unsafe.Pointer { return unsafe.Add(pointer(b.addr), off) }

func (b block) u8(off int) uint8          { return *(*uint8)(b.at(off)) }
func (b block) u16(off int) uint16        { return *(*uint16)(b.at(off)) }
func (b block) u32(off int) uint32        { return *(*uint32)(b.at(off)) }
func (b block) u64(off int) uint64        { return *(*uint64)(b.at(off)) }
func (b block) int(off int) int           { return int(*(*int32)(b.at(off))) }
func (b block) put8(off int, v uint8)     { *(*uint8)(b.at(off)) = v }
func (b block) put16(off int, v uint16)   { *(*uint16)(b.at(off)) = v }
func (b block) put32(off int, v uint32)   { *(*uint32)(b.at(off)) = v }
func (b block) put64(off int, v uint64)   { *(*uint64)(b.at(off)) = v }
func (b block) putPtr(off int, v uintptr) { *(*uintptr)(b.at(off)) = v }

// The wire's order, for immediate data.
func (b block) be32(off int) uint32       { return bits.ReverseBytes32(b.u32(off)) }
func (b block) putBE32(off int, v uint32) { b.put32(off, bits.ReverseBytes32(v)) }
