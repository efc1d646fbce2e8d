package md5sha256

import (
	"bytes"
	"crypto/md5"
	"crypto/sha256"
	"hash"
	"math/rand/v2"
	"slices"
	"testing"
)

func skipIfUnsupported(tb testing.TB) {
	tb.Helper()
	if !Supported() {
		tb.Skip("this processor has no x86 SHA extensions")
	}
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{1}).Read(b) // never fails
	return b
}

// compare writes data in pieces, alternating between the views, and compares both sums with the standard library's.
func compare(t *testing.T, data []byte, piece int) {
	t.Helper()
	m, s := New()
	for p := range slices.Chunk(data, piece) {
		m.Write(p)
		m.Sum(nil) // must not change the state
		m, s = s, m
	}
	if m.Size() != md5.Size {
		m, s = s, m
	}
	if want := md5.Sum(data); !bytes.Equal(m.Sum(nil), want[:]) {
		t.Fatalf("%d bytes in pieces of %d: MD5 is %x, want %x", len(data), piece, m.Sum(nil), want)
	}
	if want := sha256.Sum256(data); !bytes.Equal(s.Sum(nil), want[:]) {
		t.Fatalf("%d bytes in pieces of %d: SHA-256 is %x, want %x", len(data), piece, s.Sum(nil), want)
	}
}

func TestSumsMatchTheStandardLibrary(t *testing.T) {
	skipIfUnsupported(t)
	data := randomBytes(3*maxRun + 100)
	for n := range 5 * blockSize {
		for _, piece := range []int{1, 7, 63, 64, 65, 200} {
			compare(t, data[n%16:][:n], piece) // also varies the alignment
		}
	}
	for _, piece := range []int{maxRun - 1, maxRun, maxRun + 1, len(data)} {
		compare(t, data, piece)
	}
}

func TestLengthAbove32BitsIsPaddedCorrectly(t *testing.T) {
	skipIfUnsupported(t)
	m, s := New()
	wantMD5, wantSHA := md5.New(), sha256.New()
	data := randomBytes(1<<20 + 1)
	for range 512 { // just over 2^32 bits
		for _, h := range []hash.Hash{m, wantMD5, wantSHA} {
			h.Write(data)
		}
	}
	if !bytes.Equal(m.Sum(nil), wantMD5.Sum(nil)) || !bytes.Equal(s.Sum(nil), wantSHA.Sum(nil)) {
		t.Fatalf("got %x and %x, want %x and %x", m.Sum(nil), s.Sum(nil), wantMD5.Sum(nil), wantSHA.Sum(nil))
	}
}

func FuzzSums(f *testing.F) {
	skipIfUnsupported(f)
	f.Add(randomBytes(200), uint8(55))
	f.Fuzz(func(t *testing.T, data []byte, piece uint8) { compare(t, data, int(piece)+1) })
}

func BenchmarkSums(b *testing.B) {
	skipIfUnsupported(b)
	combined, _ := New()
	data := randomBytes(1 << 20)
	for name, hashes := range map[string][]hash.Hash{
		"md5":      {md5.New()},
		"separate": {md5.New(), sha256.New()},
		"combined": {combined},
	} {
		b.Run(name, func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			for b.Loop() {
				for _, h := range hashes {
					h.Write(data)
				}
			}
		})
	}
}
