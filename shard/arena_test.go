package shard

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
)

func mustAlloc(t *testing.T, a *arena, n int) []byte {
	t.Helper()
	mem, err := a.alloc(n)
	if err != nil {
		t.Fatal(err)
	}
	if len(mem) != n || cap(mem) != n || addressOf(mem)%Align != 0 {
		t.Fatalf("alloc(%d): length %d and capacity %d at %x", n, len(mem), cap(mem), addressOf(mem))
	}
	return mem
}

// isResident asks the kernel whether the page at an address is in memory (Documentation/admin-guide/mm/pagemap.rst).
func isResident(t *testing.T, address uintptr) bool {
	t.Helper()
	f, err := os.Open("/proc/self/pagemap")
	if err != nil {
		t.Skipf("the kernel does not report resident pages: %v", err)
	}
	defer func() { _ = f.Close() }()
	var entry [8]byte
	if _, err := f.ReadAt(entry[:], int64(address)/int64(os.Getpagesize())*8); err != nil {
		t.Fatal(err)
	}
	return binary.NativeEndian.Uint64(entry[:])>>63 == 1
}

func TestTwoBuffersOf1MiBShareAHugePage(t *testing.T) {
	p := NewPool(8 << 20)
	defer p.Close()
	a, b := get(t, p, 1<<20), get(t, p, 1<<20)
	defer a.Release()
	defer b.Release()
	if addressOf(a.B)%hugePage != 0 || addressOf(b.B) != addressOf(a.B)+1<<20 {
		t.Errorf("the buffers are at %x and %x", addressOf(a.B), addressOf(b.B))
	}
}

func TestALargePoolPutsAQuarterOfItsBudgetInSharedPages(t *testing.T) {
	p := NewPool(256 << 20)
	defer p.Close()
	for range 256 {
		defer get(t, p, 1<<20).Release()
	}
	if shared := p.arena.mu.buffers; shared != 64 {
		t.Errorf("%d of 256 buffers are in shared pages, want 64", shared)
	}
}

func TestAHugePageReturnsToTheSystemWithItsLastBuffer(t *testing.T) {
	a := &arena{limit: 2 * hugePage}
	var bufs [3][]byte
	for i := range bufs {
		bufs[i] = mustAlloc(t, a, 1<<20)
		bufs[i][0] = 1
	}
	a.free(bufs[0])
	if bufs[1][0] != 1 {
		t.Error("freeing a buffer erased its neighbour")
	}
	a.free(bufs[1])
	if isResident(t, addressOf(bufs[0])) || isResident(t, addressOf(bufs[1])) {
		t.Error("an unused huge page is still resident")
	}
	if !isResident(t, addressOf(bufs[2])) {
		t.Error("a huge page that is in use is not resident")
	}
	a.free(bufs[2])
	if a.mu.mapping != nil {
		t.Error("an empty arena is still mapped")
	}
}

// The limit is small, so buffers straddle huge pages and often fall back to mappings of their own.
func TestArenaBuffersKeepTheirContents(t *testing.T) {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	a := &arena{limit: 5 << 20}
	var live [][]byte
	free := func(i int) {
		mem := live[i]
		if mem[0] == 0 || bytes.Count(mem, mem[:1]) != len(mem) {
			t.Fatalf("a buffer of %d bytes changed while it was in use", len(mem))
		}
		a.free(mem)
		live = slices.Delete(live, i, i+1)
	}
	for step := range 600 {
		if len(live) > rng.IntN(24) {
			free(rng.IntN(len(live)))
			continue
		}
		mem := mustAlloc(t, a, bufClasses[rng.IntN(classOf(hugePage)+1)])
		copy(mem, bytes.Repeat([]byte{byte(1 + step%255)}, len(mem)))
		live = append(live, mem)
	}
	for len(live) > 0 {
		free(0)
	}
	if a.mu.mapping != nil {
		t.Error("an empty arena is still mapped")
	}
}
