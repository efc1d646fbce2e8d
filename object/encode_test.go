package object

import (
	"bytes"
	"hash"
	"hash/crc32"
	"testing"
	"testing/synctest"

	"objstore/erasure"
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
		body := data[:size]
		first := &testCRC{}
		second := &testCRC{}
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

// A drive that never releases the first slab must not stop a put that is otherwise allowed only one.
func TestAWidePutContinuesWhileADriveHoldsItsOnlySlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarness(t, erasure.Profile{K: 2, M: 2}, 0, impatient)
		stuck := &reader{Dialer: h.nodes, node: 2, held: make(chan struct{})}
		h.dial(stuck)
		defer func() {
			synctest.Wait()
			stuck.mu.Lock()
			defer stuck.mu.Unlock()
			for _, b := range stuck.mu.bufs {
				b.Release()
			}
		}()
		bulk := h.e.writer.Slabs.Bulk
		defer occupy(bulk, bulk.Capacity()/2-16<<20)()
		body, src := randomBody(1, 9<<20), &fakeDMA{t: t}
		h.putByDMA("key", body, src)
		if src.largest != 8<<20 {
			t.Errorf("slabs of %d body bytes, expected wide ones", src.largest)
		}
		h.expect("key", body)
	})
}
