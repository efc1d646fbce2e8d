package write_test

import (
	"bytes"
	"hash/crc32"
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"objstore/blob/blobtest"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/oerr"
	"objstore/object"
	"objstore/shard"
)

// watchedDMA lets a test see how much has been read while a PUT runs.
type watchedDMA struct {
	blobtest.FakeDMA
	read atomic.Int64
}

func (d *watchedDMA) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	err := d.FakeDMA.ReadInto(buf, pieces)
	d.read.Store(int64(d.Total))
	return err
}

func TestAnRDMAPUTReadsTheNextSlabWhileSeveralCoresWork(t *testing.T) {
	const cores, slab = 3, 8 << 20
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
	for name, encryption := range map[string]object.Encryption{"plain": {}, "encrypted": blobtest.WithS3} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			body, sum := blobtest.RandomBody(1, 2*slab+70_001), crcmath.NewCRC32()
			var calls atomic.Int64
			update, open := sum.Update, make(chan struct{})
			sum.Update = func(crc uint64, p []byte) uint64 { // This holds up whatever encodes or encrypts the body.
				calls.Add(1)
				<-open
				return update(crc, p)
			}
			req, dma := h.Request("key", body), &watchedDMA{FakeDMA: blobtest.FakeDMA{T: t, Buffer: *bytes.NewBuffer(body)}}
			req.Body.Reader, req.Body.DMA = dma, dma
			req.Body.Pulled = true
			req.Encryption, req.Body.Digests = encryption, append(req.Body.Digests, sum)
			done := make(chan error)
			go func() {
				_, err := h.Engine.Put(t.Context(), req)
				done <- err
			}()
			synctest.Wait()
			if read := dma.read.Load(); read <= slab || read > 2*slab || calls.Load() != cores {
				t.Errorf("%d bytes are read and %d lanes work, expected two slabs and %d", read, calls.Load(), cores)
			}
			close(open)
			h.Must(<-done)
			h.Expect("key", body)
			if uint32(sum.Sum64()) != crc32.ChecksumIEEE(body) {
				t.Error("the CRC is not that of the body")
			}

			req = h.Request("short", body) // fails while the first slab is being encoded
			req.Body.Reader = bytes.NewReader(body[:slab+1])
			req.Body.Pulled = true
			req.Encryption = encryption
			_, err := h.Engine.Put(t.Context(), req)
			h.ExpectError(oerr.InvalidArgument, err)
			h.ExpectNoKey("short")
		})
	}
}
