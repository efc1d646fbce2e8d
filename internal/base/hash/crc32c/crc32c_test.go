package crc32c

import (
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"testing"
)

func standard(crc uint32, p []byte) uint32 { return crc32.Update(crc, table, p) }

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // never fails
	return b
}

func TestUpdateEqualsTheStandardLibrary(t *testing.T) {
	data := randomBytes(70_000)
	for n := 0; n < len(data)-64; n += 1 + n/1500*257 {
		crc, p := uint32(n)*0x9e3779b9, data[n%64:][:n]
		if got, want := Update(crc, p), standard(crc, p); got != want {
			t.Fatalf("%d bytes: %08x, expected %08x", n, got, want)
		}
	}
}

func BenchmarkUpdate(b *testing.B) {
	const block = 64 << 10
	data := randomBytes(128 << 20)
	for name, update := range map[string]func(uint32, []byte) uint32{"crc32c": Update, "standard": standard} {
		for _, span := range []int{block, len(data)} {
			b.Run(fmt.Sprintf("%s/cached=%t", name, span == block), func(b *testing.B) {
				b.SetBytes(block)
				for at := 0; b.Loop(); at = (at + block) % span {
					update(1, data[at:at+block])
				}
			})
		}
	}
}
