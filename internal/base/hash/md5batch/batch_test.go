package md5batch

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

func needKernels(t testing.TB) []kernel {
	if len(kernels()) == 0 {
		t.Skip("this processor or build has no vector kernel")
	}
	return kernels()
}

// randomBuffers returns empty, short and long buffers at any alignment.
func randomBuffers(r *rand.Rand) [][]byte {
	bufs := make([][]byte, r.IntN(6))
	for i := range bufs {
		p := make([]byte, r.IntN([]int{2, 200, 3 * stepBytes}[r.IntN(3)]))
		_, _ = rand.NewChaCha8([32]byte{byte(r.Int()), byte(r.Int())}).Read(p)
		bufs[i] = p[min(len(p), r.IntN(32)):]
	}
	return bufs
}

func checkSum(t *testing.T, d digest, bufs ...[]byte) {
	t.Helper()
	if got, want := d.Sum(nil), md5.Sum(slices.Concat(bufs...)); !bytes.Equal(got, want[:]) {
		t.Errorf("MD5 is %x, want %x", got, want)
	}
}

func runBatch(k kernel, streams ...[][]byte) []*write {
	var writes []*write
	for _, bufs := range streams {
		writes = append(writes, &write{digest: md5.New().(digest), rest: bufs})
	}
	b := batch{kernel: k}
	for slices.ContainsFunc(writes, func(w *write) bool { return !w.finished() }) {
		b.step(writes)
	}
	return writes
}

func FuzzKernelsAgreeWithTheStandardLibrary(f *testing.F) {
	for seed := range uint64(4 * lanes) {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		streams := make([][][]byte, 1+seed%lanes)
		for i := range streams {
			streams[i] = append(randomBuffers(r), bytes.Repeat([]byte{byte(i), 1, 2}, 100))
		}
		for _, k := range needKernels(t) {
			for i, w := range runBatch(k, streams...) {
				checkSum(t, w.digest, streams[i]...)
			}
		}
	})
}

func TestKernelsOnlyReadAndStayInsideTheirBuffers(t *testing.T) {
	size := os.Getpagesize()
	mem, err := unix.Mmap(-1, 0, 3*size, unix.PROT_NONE, unix.MAP_ANON|unix.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(mem) }()
	page := mem[size : 2*size]
	if err := unix.Mprotect(page, unix.PROT_READ); err != nil {
		t.Fatal(err)
	}
	for _, k := range needKernels(t) {
		for _, w := range runBatch(k, [][]byte{page}, [][]byte{page}) {
			checkSum(t, w.digest, page)
		}
	}
}

func BenchmarkBatch(b *testing.B) {
	const size = 8 << 20
	var streams [lanes][][]byte
	for i := range streams {
		streams[i] = [][]byte{bytes.Repeat([]byte{1}, size)}
	}
	for i, k := range needKernels(b) {
		for _, n := range []int{1, 2, lanes} {
			b.Run(fmt.Sprintf("kernel=%d/streams=%d", i, n), func(b *testing.B) {
				b.SetBytes(int64(n) * size)
				for b.Loop() {
					runBatch(k, streams[:n]...)
				}
			})
		}
	}
}
