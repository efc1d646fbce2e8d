//go:build unported

package object

import (
	"bytes"
	"hash"
	"hash/crc32"
	"testing"
	"testing/synctest"

	"objstore/erasure"
	"objstore/shard"
)

// testCRC is CRC-32 as a CRC. It combines ranges by extending the first with zeros, as CRCs are affine.
type testCRC struct {
	hash.Hash // unused methods
	crc       uint64
	combined  int
}

func (*testCRC) Update(crc uint64, p []byte) uint64 {
	return uint64(crc32.Update(uint32(crc), crc32.IEEETable, p))
}

func (c *testCRC) Write(p []byte) (int, error) {
	c.crc = c.Update(c.crc, p)
	return len(p), nil
}

func (c *testCRC) Combine(crc uint64, n int64) {
	zeros := make([]byte, n)
	c.crc = c.Update(c.crc, zeros) ^ c.Update(0, zeros) ^ crc
	c.combined++
}

func TestEncodingComputesTheBodysCRCWithoutItsPadding(t *testing.T) {
	h := newHarness(t, erasure.Profile{K: 8, M: 4}, 0)
	data := randomBody(1, 9<<20)
	// The last stripes have empty cells, cells of one block, and cells of several.
	for _, size := range []int{9000, 600_001, 8<<20 + 1, 9<<20 - 40_001} {
		body, first, second := data[:size], &testCRC{}, &testCRC{}
		req := &PutRequest{Bucket: testBucket, Key: "key",
			Body: Body{Reader: bytes.NewReader(body), Length: int64(size), Digests: []hash.Hash{first, second}}}
		if _, err := h.e.Put(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		if want := uint64(crc32.ChecksumIEEE(body)); first.crc != want || second.crc != want {
			t.Errorf("%d bytes: CRCs %x and %x, expected %x", size, first.crc, second.crc, want)
		}
		if (first.combined > 0) != (size >= 8<<20) {
			t.Errorf("%d bytes: %d ranges were combined, expected some only for large cells", size, first.combined)
		}
	}
	for i := range 4 {
		h.mem(h.blob("key"), i).Drop(h.ref(h.blob("key"), i))
	}
	h.expect("key", data[:9<<20-40_001])
}

func TestASplitSlabStaysAdmittedWhileItsParityIsHeld(t *testing.T) {
	g, err := erasure.NewGeometry(erasure.Profile{K: 8, M: 4}, 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	pool := shard.NewPool(24 << 20)
	defer pool.Close()
	for _, width := range []int64{1, 2} {
		s, err := newSlab(t.Context(), pool, g, 0, width)
		if err != nil {
			t.Fatal(err)
		}
		if weight, fits := slabMemory(g, width); !fits || weight != width*12<<20 || pool.InUse() != weight {
			t.Errorf("width %d: admitted as %d bytes (fits: %t), takes %d", width, weight, fits, pool.InUse())
		}
		freed, parity := false, s.bufOf(8)
		s.buf.OnFree(func() { freed = true })
		parity.Retain()
		if s.release(); freed {
			t.Error("the slab counts as free while a writer holds its parity")
		}
		if parity.Release(); !freed || pool.InUse() != 0 {
			t.Errorf("freed: %t, with %d bytes in use", freed, pool.InUse())
		}
	}
}

// A drive that never releases the first slab must not stop a put that is otherwise allowed only one.
func TestAWidePutContinuesWhileADriveHoldsItsOnlySlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, impatient)
		stuck := &reader{Dialer: h.nodes, node: 2, held: make(chan struct{})}
		h.e.d.Dialer = stuck
		defer func() {
			synctest.Wait()
			stuck.mu.Lock()
			defer stuck.mu.Unlock()
			for _, b := range stuck.mu.bufs {
				b.Release()
			}
		}()
		gate := h.e.admit.put.bulk
		defer gate.try("", gate.size/2-16<<20).release()
		body, src := randomBody(1, 9<<20), &fakeDMA{t: t}
		h.putByDMA("key", body, src)
		if src.largest != 8<<20 {
			t.Errorf("slabs of %d body bytes, expected wide ones", src.largest)
		}
		h.expect("key", body)
	})
}
