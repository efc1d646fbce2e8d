package shard

import (
	"reflect"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	// hugePage is the size of a transparent huge page on x86-64, in bytes.
	hugePage = 2 << 20
	// minArenaBuffer is the smallest buffer, in bytes, that is worth sharing a huge page.
	minArenaBuffer = 256 << 10
)

// arena provides a pool's memory. Buffers from minArenaBuffer up to a huge page share transparent huge pages, because
// O_DIRECT writes from contiguous memory need fewer pinned pages and fewer segments per request. Every other buffer is
// a mapping of its own.
//
// The arena returns a huge page to the system when its last buffer is freed. Partly used pages stay resident, but the
// shared pages never exceed limit, rounded up to a huge page.
type arena struct {
	limit int // bytes
	mu    struct {
		sync.Mutex
		mapping []byte // nil while no buffer is in it
		pages   []byte // the part of mapping that is aligned to huge pages
		extents *extents
		users   []uint8 // for each huge page, the number of buffers that overlap it
		buffers int
	}
}

// arenaLimit returns the bytes of shared huge pages for a pool. The unused parts of these pages do not count against the
// pool's budget, so this is also the most by which its resident memory can exceed the budget.
func arenaLimit(budget int64) int { return int(min(budget, max(budget/4, 32<<20))) }

// alloc returns n bytes of page-aligned memory with undefined contents.
func (a *arena) alloc(n int) ([]byte, error) {
	if n >= minArenaBuffer && n < hugePage {
		if mem := a.allocShared(n); mem != nil {
			return mem, nil
		}
	}
	return mapAnonymous(n)
}

// allocShared returns nil if the shared pages are full or cannot be mapped.
func (a *arena) allocShared(n int) []byte {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.mu.mapping == nil {
		pages := (a.limit + hugePage - 1) / hugePage
		mapping, err := mapAnonymous((pages + 1) * hugePage) // kernels before 6.7 do not align the mapping
		if err != nil {
			return nil
		}
		skip := int(-addressOf(mapping) % hugePage)
		a.mu.mapping, a.mu.pages = mapping, mapping[skip:][:pages*hugePage]
		a.mu.extents, a.mu.users = newExtents(pages*hugePage), make([]uint8, pages)
	}
	at, ok := a.mu.extents.take(n)
	if !ok {
		return nil
	}
	for page := at / hugePage; page*hugePage < at+n; page++ {
		a.mu.users[page]++
	}
	a.mu.buffers++
	return a.mu.pages[at : at+n : at+n]
}

// free takes back a slice exactly as alloc returned it.
func (a *arena) free(mem []byte) {
	if !a.freeShared(mem) {
		_ = unix.Munmap(mem) // fails only for a slice that is not a mapping
	}
}

// freeShared reports false if mem is not in the shared pages.
func (a *arena) freeShared(mem []byte) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	offset := addressOf(mem) - addressOf(a.mu.pages)
	if offset >= uintptr(len(a.mu.pages)) {
		return false
	}
	a.mu.buffers--
	if a.mu.buffers == 0 {
		_ = unix.Munmap(a.mu.mapping)
		a.mu.mapping, a.mu.pages = nil, nil
		return true
	}
	at := int(offset)
	a.mu.extents.give(at, len(mem))
	for page := at / hugePage; page*hugePage < at+len(mem); page++ {
		a.mu.users[page]--
		if a.mu.users[page] == 0 {
			// This happens under the lock because it would erase a buffer that had been allocated there.
			_ = unix.Madvise(a.mu.pages[page*hugePage:][:hugePage], unix.MADV_DONTNEED)
		}
	}
	return true
}

// mapAnonymous maps n bytes, and asks for transparent huge pages if one fits.
func mapAnonymous(n int) ([]byte, error) {
	mem, err := unix.Mmap(-1, 0, n, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err == nil && n >= hugePage {
		_ = unix.Madvise(mem, unix.MADV_HUGEPAGE) // only a hint
	}
	return mem, err
}

func addressOf(b []byte) uintptr { return reflect.ValueOf(b).Pointer() }
