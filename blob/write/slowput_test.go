package write_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/base/hash/crcmath"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// uploader is a client that sends burst bytes at once, and then step bytes after each pause.
type uploader struct {
	burst, step int
	pause       time.Duration
	r           io.Reader
	left        int64
	cut         chan struct{}
}

// steady sends 256 KiB/s after its burst.
func steady(burst int) *uploader {
	return &uploader{burst: burst, step: 32 << 10, pause: 125 * time.Millisecond}
}

// send makes s the client of req.
func (s *uploader) send(req *object.PutRequest) *object.PutRequest {
	s.r = req.Body.Reader
	s.left = req.Body.Length
	s.cut = make(chan struct{})
	req.Body.Reader, req.Body.Interrupt = s, func() { close(s.cut) }
	return req
}

func (s *uploader) Read(p []byte) (int, error) {
	if s.left <= 0 {
		return s.r.Read(p)
	}
	if s.burst == 0 {
		select {
		case <-time.After(s.pause):
			s.burst = s.step
		case <-s.cut:
			return 0, errors.New("the connection was cut")
		}
	}
	n, err := s.r.Read(p[:min(len(p), s.burst)])
	s.burst, s.left = s.burst-n, s.left-int64(n)
	return n, err
}

// upload starts a put, and returns its outcome.
func upload(h *blobtest.Harness, key string, body []byte, s *uploader) <-chan error {
	done, req := make(chan error, 1), s.send(h.Request(key, body))
	go func() {
		_, err := h.Engine.Put(h.T.Context(), req)
		done <- err
	}()
	return done
}

func copyObject(h *blobtest.Harness, dst, src string) error {
	_, err := h.Engine.Copy(h.T.Context(), &object.CopyRequest{SrcBucket: blobtest.Bucket, SrcKey: src,
		DstBucket: blobtest.Bucket, DstKey: dst})
	return err
}

// discarder is drives that keep no bytes of one key, so that crowds need no gigabytes.
type discarder struct {
	*shardtest.Cluster
	key    string
	delay  time.Duration // of each append
	active atomic.Int64  // of the key's writers
}

func discard(h *blobtest.Harness, key string) *discarder {
	d, ok := h.Drives.Dialer.(*discarder)
	if !ok {
		d = &discarder{Cluster: h.Nodes, key: key}
		h.Dial(d)
	}
	return d
}

func (d *discarder) Endpoint(node ident.Node, _ uint64) (shard.Endpoint, string) {
	return discardEndpoint{d.Node(node), d}, "tcp"
}

type discardEndpoint struct {
	*shardtest.Mem
	d *discarder
}

func (e discardEndpoint) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	if spec.Key != e.d.key {
		return e.Mem.Create(ctx, spec)
	}
	w := &discardWriter{sinkWriter: sinkWriter{spec: spec}, d: e.d}
	w.setActive(1)
	return w, nil
}

type discardWriter struct {
	sinkWriter
	d      *discarder
	active int64
}

func (w *discardWriter) setActive(n int64) {
	w.d.active.Add(n - w.active)
	w.active = n
}

func (w *discardWriter) Pause(context.Context) error {
	w.setActive(0)
	return nil
}

func (w *discardWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	w.setActive(1)
	<-time.After(w.d.delay)
	return w.sinkWriter.Append(ctx, buf, data, crcs)
}

func (w *discardWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (w *discardWriter) Commit(ctx context.Context) (shard.Ack, error) {
	w.setActive(0)
	return w.sinkWriter.Commit(ctx)
}

//test:race-soak
func TestAHundredSlowUploadsHoldLittleMemoryAndNoConnection(t *testing.T) {
	data := blobtest.RandomBody(1, blobtest.Large)
	for i := range 8 {
		p := []erasure.Profile{blobtest.TwoPlusTwo, {K: 8, M: 4}}[i%2]
		enc := []object.Encryption{{}, blobtest.WithS3}[i/2%2]
		burst := i / 4 << 20
		if testing.Short() && i != 5 { // the widest profile, with a burst
			continue
		}
		blobtest.InBubble(t, fmt.Sprintf("%s, mode %d, burst %d", p, enc.Mode, burst), func(t *testing.T) {
			h := blobtest.New(t, p, 0, blobtest.DefaultTimeouts, func(c *object.Config) { c.MaxStreams = 192 })
			d, kept := discard(h, "crowd"), data[:9<<20]
			var puts errgroup.Group
			var ended atomic.Int32
			for n := range 100 {
				key, body := "crowd", data[:5<<20+n]
				switch n {
				case 50:
					key, body = "kept", kept
				case 99:
					body = data
				}
				puts.Go(func() error {
					defer ended.Add(1)
					_, err := h.Engine.Put(t.Context(), steady(burst).send(&object.PutRequest{Bucket: blobtest.Bucket, Key: key,
						Encryption: enc, Body: object.Body{Reader: bytes.NewReader(body), Length: int64(len(body))}}))
					return err
				})
			}
			if burst > 0 { // until then, the first of them are taken for quick ones
				<-time.After(3 * time.Second)
			}
			for ended.Load() < 100 && !t.Failed() {
				synctest.Wait()
				used, active := h.Pool.InUse()+h.Writer.Inboxes.Used(), d.active.Load()+int64(d.ActiveWriters())
				if used >= 100<<20 || active > 0 {
					t.Errorf("waiting uploads hold %d MiB and %d active writers", used>>20, active)
				}
				<-time.After(300 * time.Millisecond)
			}
			h.Must(puts.Wait())
			h.Expect("kept", kept)
		})
	}
}

//test:race-soak
func TestBodiesReadBackWhateverTheirPaceAndTheMemory(t *testing.T) {
	data := blobtest.RandomBody(1, 20<<20)
	seeds := uint64(60)
	if testing.Short() {
		seeds = 6
	}
	for seed := range seeds {
		blobtest.InBubble(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 52))
			p := blobtest.Pick(r, append([]erasure.Profile{{K: 2, M: 1}, {K: 5, M: 3}, {K: 16, M: 4}}, profiles...)...)
			pool := blobtest.Pick[int64](r, blobtest.MinPool, 64<<20, 320<<20)
			h := blobtest.NewWithPool(t, pool, p, 0, func(c *object.Config) {
				c.MaxStreams = blobtest.Pick(r, 0, 192)
				c.SlabTime = time.Hour
				c.AdmitTimeout = time.Hour
			})
			w := h.Writer
			share := blobtest.Pick(r, w.Slabs.Bulk, w.Inboxes) // one kind of memory may be exhausted
			defer blobtest.Occupy(share, share.Capacity()*r.Int64N(2))()
			var puts errgroup.Group
			for n := range 4 {
				k := int(p.K)
				unit := blobtest.Pick(r, headBytes, k<<16, max(1, 8/p.N())*k<<16, 4*k*sse.PlainSegment, min(k, 8)<<20, 4<<20)
				body := data[n:][:unit*(1+r.IntN(2))+blobtest.Pick(r, -1, 0, 1, r.IntN(unit/2))]
				req, sum := h.Request(fmt.Sprint(n), body), crcmath.NewCRC32()
				req.Body.Digests = append(req.Body.Digests, sum)
				req.Encryption = blobtest.Pick(r, object.Encryption{}, blobtest.WithOwnKey)
				put := h.Engine.Put
				switch r.IntN(5) {
				case 0:
					dma := &blobtest.FakeDMA{T: t, Buffer: *bytes.NewBuffer(body), Unreachable: r.IntN(4) == 0}
					req.Body.Reader, req.Body.DMA = dma, dma
					req.Body.Pulled = true
				case 1:
					put = putByCopy(h, body)
				default:
					(&uploader{burst: blobtest.Pick(r, 0, unit, 600<<10, r.IntN(len(body))), step: 4096 + r.IntN(1<<(12+r.IntN(9))),
						pause: blobtest.Pick(r, time.Millisecond, 100*time.Millisecond, 40*time.Second)}).send(req)
				}
				puts.Go(func() error { return putAndCompare(h, put, req, body, sum) })
			}
			h.Must(puts.Wait())
		})
	}
}

type putFunc func(context.Context, *object.PutRequest) (object.PutResult, error)

// putByCopy stores body under another key first, so that the request's body comes from the store.
func putByCopy(h *blobtest.Harness, body []byte) putFunc {
	return func(ctx context.Context, req *object.PutRequest) (object.PutResult, error) {
		source := "source of " + req.Key
		if _, err := h.Engine.Put(ctx, h.Request(source, body)); err != nil {
			return object.PutResult{}, err
		}
		res, err := h.Engine.Copy(ctx, &object.CopyRequest{SrcBucket: req.Bucket, SrcKey: source,
			DstBucket: req.Bucket, DstKey: req.Key, Encryption: req.Encryption,
			Digests: func(*metadata.Version) ([]hash.Hash, func() (object.Sealed, error)) {
				return req.Body.Digests, req.Body.Seal
			}})
		return object.PutResult{Version: res.Version}, err
	}
}

func putAndCompare(h *blobtest.Harness, put putFunc, req *object.PutRequest, body []byte, sum *crcmath.Hash) error {
	ctx := h.T.Context()
	res, err := put(ctx, req)
	if err != nil {
		return err
	}
	sealed, _ := req.Body.Seal()
	if sealed.ETag != blobtest.ETagOf(body) || uint32(sum.Sum64()) != crc32.ChecksumIEEE(body) ||
		(req.Encryption.CustomerKey == nil && res.Version.ETag != sealed.ETag) {
		return fmt.Errorf("%d bytes: wrong digests", len(body))
	}
	o, err := h.Engine.OpenParts(ctx, blobtest.Bucket, req.Key, true, metadata.PartSelection{})
	if err != nil {
		return err
	}
	defer o.Close()
	if o.Unlock != nil {
		err = o.Unlock(ctx, req.Encryption.CustomerKey, true)
	}
	var got bytes.Buffer
	if err = errors.Join(err, o.WriteRange(ctx, blobtest.To(&got), 0, o.Size)); err != nil || !bytes.Equal(got.Bytes(), body) {
		return errors.Join(err, fmt.Errorf("%d bytes came back wrong", len(body)))
	}
	return nil
}

func TestASlowUploadSurvivesOneFaultyDriveButNotTwo(t *testing.T) {
	body := blobtest.RandomBody(1, 3<<20) // its shards are files, and those of its first half are records
	for name, fault := range map[string]shardtest.Fault{
		"create hangs": shardtest.Hang(shardtest.OpCreate),
		"append hangs": shardtest.Hang(shardtest.OpAppend),
		"pause hangs":  shardtest.Hang(shardtest.OpPause),
		"commit hangs": shardtest.Hang(shardtest.OpCommit),
		"append fails": shardtest.Fail(oerr.Unavailable, shardtest.OpAppend),
		"append busy":  shardtest.Fail(oerr.Busy, shardtest.OpAppend),
		"pause fails":  shardtest.Fail(oerr.Busy, shardtest.OpPause),
		"full":         shardtest.Fail(oerr.DriveFull, shardtest.OpCreate),
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
			h.Nodes.Node(2).SetFault(fault)
			for _, body := range [][]byte{body, body[:len(body)/2]} {
				h.Must(<-upload(h, "key", body, steady(0)))
				if n := bits.OnesCount32(h.Blob("key").Missing); n != 1 {
					t.Errorf("%d shards are missing", n)
				}
				h.Expect("key", body)
			}

			done := upload(h, "paused", body, &uploader{burst: 100 << 10, step: 300 << 10, pause: time.Minute})
			<-time.After(110 * time.Second)
			if used, active := h.Writer.Slabs.Small.Used(), h.Nodes.ActiveWriters(); used > 0 || active > 0 {
				t.Errorf("a waiting upload holds %d bytes and %d active writers", used, active)
			}
			h.Must(<-done)

			shards, kind := h.Nodes.Shards(), oerr.Unavailable
			switch name {
			case "full":
				kind = oerr.DriveFull
			case "pause fails":
				kind = oerr.Busy
			}
			h.Nodes.Node(3).SetFault(fault)
			h.ExpectError(kind, <-upload(h, "refused", body, steady(0)))
			h.ExpectNoKey("refused")
			<-time.After(time.Minute)
			if h.Nodes.Shards() != shards {
				t.Errorf("%d shards were left behind", h.Nodes.Shards()-shards)
			}
		})
	}
}

func TestASlowUploadThatEndsWronglyCommitsNoShard(t *testing.T) {
	for _, size := range []int{512 << 10, 3<<20 + 1} {
		for _, burst := range []int{0, 300 << 10} {
			for name, c := range endings(size) {
				blobtest.InBubble(t, fmt.Sprint(name, size, burst), func(t *testing.T) {
					h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
					req := steady(burst).send(&object.PutRequest{Bucket: blobtest.Bucket, Key: "key", Body: c.body})
					if _, err := h.Engine.Put(t.Context(), req); !c.is(err) {
						t.Fatalf("put: %v", err)
					}
					h.ExpectNoKey("key")
					<-time.After(time.Minute)
					commits := h.Nodes.Node(1).Calls(shardtest.OpCommit)
					if h.Nodes.Shards() > 0 || (commits > 0 && name != "seal refuses") {
						t.Errorf("%d shards are left after %d commits", h.Nodes.Shards(), commits)
					}
				})
			}
		}
	}
}

func TestASlowUploadFollowsItsSlotsAndWritesHeadersThatMatchItsRow(t *testing.T) {
	for _, moves := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 4)
			body := blobtest.RandomBody(1, blobtest.ManySlabs)
			beforeCommits(h, moves, moveAllSlots)
			h.Must(<-upload(h, "key", body, steady(1<<20)))
			h.ExpectShards("key", 0)
			b, version := h.Blob("key"), h.Open("key").ID
			g, err := erasure.StoredGeometry(blobtest.TwoPlusTwo, b.Size, b.CellSize)
			h.Must(err)
			for i := range g.N() {
				info, err := h.Mem(b, i).Stat(t.Context(), h.Ref(b, i), true)
				h.Must(err)
				if s := info.Spec; info.State != shard.StateOK || info.Digest != b.Digests[i] ||
					s.CellSize != shard.BlockSize || s.CellSize != b.CellSize || int64(s.Length) != g.ShardLen() ||
					s.BodyLen != blobtest.ManySlabs || s.Key != "key" || s.Version != version || s.Writer.Put != b.WriterPut {
					t.Errorf("shard %d is %+v in blob %+v", i, info, b)
				}
			}
			h.Mem(b, 0).Drop(h.Ref(b, 0))
			h.Mem(b, 1).Drop(h.Ref(b, 1))
			h.Expect("key", body)
		})
	}
}

func TestASlowUploadPausesAndHasSmallCells(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
		body := blobtest.RandomBody(1, blobtest.ManySlabs)
		for _, burst := range []int{0, 1 << 20} {
			h.Must(<-upload(h, "key", body, steady(burst)))
			paused, narrow := h.Nodes.Node(1).Calls(shardtest.OpPause) > 0, h.Blob("key").CellSize < 1<<20
			if !paused || !narrow {
				t.Errorf("paused: %t, small cells: %t", paused, narrow)
			}
		}
	})
}

func TestASlowUploadThatWaitsForMemoryHoldsNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := blobtest.New(t, blobtest.TwoPlusTwo, 0), blobtest.RandomBody(1, 3<<20)
		done := upload(h, "key", body, steady(0))
		for range 2 { // before its first slab, and before a later one
			release := occupySlabs(h)
			<-time.After(10 * time.Second)
			if waiting, active := h.Writer.Slabs.Small.Waiting(), h.Nodes.ActiveWriters(); waiting != 1 || active > 0 {
				t.Errorf("%d wait with %d active writers", waiting, active)
			}
			release()
			<-time.After(1100 * time.Millisecond)
		}
		h.Must(<-done)
		h.Expect("key", body)
	})
}

// Copies that had a slab and waited for a window would block those with a window and no slab.
func TestCopiesWithoutOrdinarySlabsDoNotBlockEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.NewWithPool(t, blobtest.MinPool, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
		h.Put("source", blobtest.RandomBody(1, 5<<20))
		discard(h, "copy").delay = time.Millisecond
		defer blobtest.Occupy(h.Writer.Slabs.Bulk, h.Writer.Slabs.Bulk.Capacity())()
		var copies errgroup.Group
		for range 30 {
			copies.Go(func() error { return copyObject(h, "copy", "source") })
		}
		h.Must(copies.Wait())
	})
}

func TestAProfileWhoseOrdinarySlabFitsNoBufferGetsNarrowOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := blobtest.New(t, erasure.Profile{K: 20, M: 4}, 0), blobtest.RandomBody(1, 21<<20)
		h.Put("key", body)
		if !bytes.Equal(h.StoredBody(h.Blob("key")), body) {
			t.Error("wrong bytes were stored")
		}
	})
}

func TestSmallUploadsPassLargeOnesThatWaitForSlabs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
		defer blobtest.Occupy(h.Writer.Slabs.Bulk, h.Writer.Slabs.Bulk.Capacity())()
		for _, size := range []int{100 << 10, 256<<10 + 1, 512 << 10} {
			body, began := blobtest.RandomBody(1, size), time.Now()
			h.Must(<-upload(h, "key", body, &uploader{burst: size}))
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%d bytes waited for %s", size, waited)
			}
			h.Expect("key", body)
		}
	})
}

func TestQuickUploadsTurnNarrowBehindSlowClientsButNotBehindSlowDrives(t *testing.T) {
	for name, slowDrives := range map[string]bool{"slow drives": true, "slow clients": false} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
			body := blobtest.RandomBody(1, blobtest.ManySlabs)
			bulk := h.Writer.Slabs.Bulk
			defer blobtest.Occupy(bulk, bulk.Capacity()-7<<20)() // leaves one slab
			holder := &uploader{burst: 3 << 20, step: len(body), pause: 3 * time.Second}
			if slowDrives {
				holder.burst = len(body)
				h.Nodes.SetFault(shardtest.Delay(3*time.Second, shardtest.OpCommit))
			}
			held := upload(h, "holder", body, holder)
			synctest.Wait()
			h.Must(<-upload(h, "key", body, &uploader{burst: len(body)}))
			h.Must(<-held)
			if cell := h.Blob("key").CellSize; (cell == shard.BlockSize) == slowDrives {
				t.Errorf("the waiting upload has cells of %d bytes", cell)
			}
		})
	}
}
