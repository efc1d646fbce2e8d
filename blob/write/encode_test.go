package write_test

import (
	"bytes"
	"hash"
	"hash/crc32"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard/shardtest"
)

func TestEncodingComputesTheBodysCRCWithoutItsPadding(t *testing.T) {
	h := blobtest.New(t, erasure.Profile{K: 8, M: 4}, 0)
	data := blobtest.RandomBody(1, 9<<20)
	// The last stripes have empty cells, cells of one block, and cells of several.
	for _, size := range []int{9000, 600_001, 8<<20 + 1, 9<<20 - 40_001} {
		body := data[:size]
		first := crcmath.NewCRC32()
		second := crcmath.NewCRC32()
		ranges := 0
		first.Update = func(crc uint64, p []byte) uint64 {
			if crc == 0 {
				ranges++
			}
			return second.Update(crc, p)
		}
		req := &object.PutRequest{Bucket: blobtest.Bucket, Key: "key",
			Body: object.Body{Reader: bytes.NewReader(body), Length: int64(size), Digests: []hash.Hash{first, second}}}
		if _, err := h.Engine.Put(t.Context(), req); err != nil {
			t.Fatal(err)
		}
		if want := uint64(crc32.ChecksumIEEE(body)); first.Sum64() != want || second.Sum64() != want {
			t.Errorf("%d bytes: CRCs %x and %x, expected %x", size, first.Sum64(), second.Sum64(), want)
		}
		if (ranges > 1) != (size >= 8<<20) {
			t.Errorf("%d bytes: the CRC was computed in %d ranges, expected several only for large cells", size, ranges)
		}
	}
	for i := range 4 {
		h.Mem(h.Blob("key"), i).Drop(h.Ref(h.Blob("key"), i))
	}
	h.Expect("key", data[:9<<20-40_001])
}

// A drive that never releases the first slab must not stop a put that is otherwise allowed only one.
func TestAWidePutContinuesWhileADriveHoldsItsOnlySlab(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
		stuck := &reader{Dialer: h.Nodes, node: 2, held: make(chan struct{})}
		h.Dial(stuck)
		defer func() {
			synctest.Wait()
			stuck.mu.Lock()
			defer stuck.mu.Unlock()
			for _, b := range stuck.mu.bufs {
				b.Release()
			}
		}()
		bulk := h.Writer.Slabs.Bulk
		defer blobtest.Occupy(bulk, bulk.Capacity()/2-16<<20)()
		body, src := blobtest.RandomBody(1, 9<<20), &blobtest.FakeDMA{T: t}
		h.PutByDMA("key", body, src)
		if src.Largest != 8<<20 {
			t.Errorf("slabs of %d body bytes, expected wide ones", src.Largest)
		}
		h.Expect("key", body)
	})
}

func TestASlabThatCannotBeEncodedIsNotSent(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		wrong, err := h.Drives.Codecs.Get(erasure.Profile{K: 4, M: 2})
		h.Must(err)
		req := newRequest(h, func(*metadata.Blob) error { return nil })
		req.Length = int64(size)
		req.Body = bytes.NewReader(make([]byte, size))
		h.ExpectError(oerr.Internal, h.Writer.WriteWithCodec(t.Context(), req, wrong))
		synctest.Wait()
		if n := h.Nodes.Node(1).Calls(shardtest.OpAppend); n != 0 {
			t.Errorf("a drive got %d appends", n)
		}
	})
}
