package object

import (
	"bytes"
	"context"
	"errors"
	"hash/crc32"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/erasure"
	"objstore/internal/keys/sse"
	"objstore/internal/keys/sse/ssetest"
	"objstore/internal/oerr"
	"objstore/shard"
)

// batchClient is a gatherer that records the size of each gathered transfer.
type batchClient struct {
	gatherer
	batches []int
	failAt  int // the number of the transfer that fails, from 1
	reaches func(*shard.Buf) bool
}

var errClientGone = errors.New("the client is gone")

func newBatchClient(want []byte, inFlight int64) *batchClient {
	return &batchClient{gatherer: gatherer{verifier{want}, inFlight, time.Millisecond}}
}

func (c *batchClient) Reaches(buf *shard.Buf) bool { return c.reaches == nil || c.reaches(buf) }

func (c *batchClient) WriteSpans(spans []shard.Span) error {
	size := 0
	for _, s := range spans {
		size += len(s.Data)
		if !c.Reaches(s.Buf) {
			return errors.New("a span is not registered")
		}
	}
	if c.batches = append(c.batches, size); len(c.batches) == c.failAt {
		return errClientGone
	}
	return c.gatherer.WriteSpans(spans)
}

func (c *batchClient) get(ctx context.Context, h *harness) error {
	return h.open("key").WriteRange(ctx, c, 0, int64(len(c.want)))
}

// withEncryptedKey stores an encrypted object. The gateway has no shard, and no cache.
func withEncryptedKey(t *testing.T, pool int64, size int) (*harness, []byte) {
	h := newHarnessWithPool(t, pool, erasure.Profile{K: 2, M: 1}, 0, func(c *Config) { c.Node = 99 })
	h.e.d.KMS = &ssetest.KMS{}
	body := randomBody(1, size)
	h.must(h.putWith(withS3, "key", body))
	return h, body
}

func TestAnEncryptedGETKeepsAsMuchInFlightAsThePortNeeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const inFlight = 6 << 20
		h, body := withEncryptedKey(t, 512<<20, 47<<20)
		c, done := newBatchClient(body, inFlight), make(chan error)
		go func() { done <- c.get(t.Context(), h) }()
		synctest.Wait() // the first transfer is blocked
		if held := h.e.reader.Windows.Bulk.Used(); held > 2*inFlight+3*8<<20 {
			t.Errorf("a blocked client holds %d bytes, expected two transfers and three windows at most", held)
		}
		h.must(<-done)
		full := inFlight / sse.StoredSegment * sse.PlainSegment
		if between := c.batches[1 : len(c.batches)-1]; slices.Min(between) != full || slices.Max(c.batches) != full {
			t.Errorf("transfers of %v bytes, expected %d between the first and the last", c.batches, full)
		}
		small := newBatchClient(body[:2<<20], inFlight)
		h.must(small.get(t.Context(), h))
		if len(small.batches) > 0 || len(c.want)+len(small.want) > 0 {
			t.Errorf("a small range used the outbox for %v bytes, or bytes are missing", small.batches)
		}
	})
}

func TestEncryptedGETsEndWithAnyAmountOfMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withEncryptedKey(t, 96<<20, 5<<20+1)
		bulk := h.e.reader.Windows.Bulk
		for _, eighths := range []int64{0, 4, 5, 8} {
			release := occupy(bulk, bulk.Capacity()*eighths/8)
			var clients sync.WaitGroup
			for range 6 {
				c, registered := newBatchClient(body, 48<<20), map[*shard.Buf]bool{}
				c.reaches = func(buf *shard.Buf) bool {
					if _, ok := registered[buf]; !ok {
						registered[buf] = len(registered)%3 != 2
					}
					return registered[buf]
				}
				clients.Go(func() {
					if err := c.get(t.Context(), h); err != nil || len(c.want) > 0 {
						t.Errorf("%d/8 in use: %d bytes are missing, %v", eighths, len(c.want), err)
					}
				})
			}
			clients.Wait()
			release()
		}
	})
}

func TestAnEncryptedGETSendsNothingAfterAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := withEncryptedKey(t, 192<<20, 12<<20)
		for _, size := range []int{3 << 20, len(body)} { // the first is queued as a whole
			c := newBatchClient(body[:size], 2<<20)
			c.failAt = 2
			if err := c.get(t.Context(), h); !errors.Is(err, errClientGone) || len(c.batches) != 2 {
				t.Errorf("%d bytes: %v after transfers of %v", size, err, c.batches)
			}
		}
		const at = 1 << 20 // of shard 0, and so twice that of the body
		b := h.blob("key")
		genuine, _ := h.mem(b, 0).Data(h.ref(b, 0))
		for name, block := range ssetest.Forgeries(genuine[at:][:shard.BlockSize], genuine) {
			h.forge(b, 0, slices.Concat(genuine[:at], block, genuine[at+len(block):]))
			c := newBatchClient(body, 8<<20)
			h.refuses(oerr.Corrupt, c.get(t.Context(), h))
			sent := 0
			for _, n := range c.batches {
				sent += n
			}
			if want := 2 * at / sse.StoredSegment * sse.PlainSegment; sent != want {
				t.Errorf("%s: %d bytes were sent, expected the %d before the forged block", name, sent, want)
			}
		}
		h.forge(b, 0, genuine)
		h.must(newBatchClient(body, 8<<20).get(t.Context(), h))
	})
}

// gatedCRC holds up whatever encodes or encrypts a body, until open is closed.
type gatedCRC struct {
	testCRC
	open  chan struct{}
	calls atomic.Int64
}

func (c *gatedCRC) Update(crc uint64, p []byte) uint64 {
	c.calls.Add(1)
	<-c.open
	return c.testCRC.Update(crc, p)
}

// watchedDMA lets a test see how much has been read while a PUT runs.
type watchedDMA struct {
	fakeDMA
	read atomic.Int64
}

func (d *watchedDMA) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	err := d.fakeDMA.ReadInto(buf, pieces)
	d.read.Store(int64(d.total))
	return err
}

func TestAnRDMAPUTReadsTheNextSlabWhileSeveralCoresWork(t *testing.T) {
	const cores, slab = 3, 8 << 20
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(cores))
	for name, encryption := range map[string]Encryption{"plain": {}, "encrypted": withS3} {
		inBubble(t, name, func(t *testing.T) {
			h, _ := newEncrypting(t, twoPlusTwo)
			body, sum := randomBody(1, 2*slab+70_001), &gatedCRC{open: make(chan struct{})}
			req, dma := h.request("key", body), &watchedDMA{fakeDMA: fakeDMA{t: t, Buffer: *bytes.NewBuffer(body)}}
			req.Body.Reader, req.Body.Pulled = dma, true
			req.Encryption, req.Body.Digests = encryption, append(req.Body.Digests, sum)
			done := make(chan error)
			go func() {
				_, err := h.e.Put(t.Context(), req)
				done <- err
			}()
			synctest.Wait()
			if read := dma.read.Load(); read <= slab || read > 2*slab || sum.calls.Load() != cores {
				t.Errorf("%d bytes are read and %d lanes work, expected two slabs and %d", read, sum.calls.Load(), cores)
			}
			close(sum.open)
			h.must(<-done)
			h.expect("key", body)
			if uint32(sum.crc) != crc32.ChecksumIEEE(body) {
				t.Error("the CRC is not that of the body")
			}

			req = h.request("short", body) // fails while the first slab is being encoded
			req.Body.Reader = bytes.NewReader(body[:slab+1])
			req.Body.Pulled = true
			req.Encryption = encryption
			_, err := h.e.Put(t.Context(), req)
			h.refuses(oerr.InvalidArgument, err)
			h.expectNoKey("short")
		})
	}
}
