package object

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"math/bits"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/internal/oerr"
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
func (s *uploader) send(req *PutRequest) *PutRequest {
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
func (h *harness) upload(key string, body []byte, s *uploader) <-chan error {
	done, req := make(chan error, 1), s.send(h.request(key, body))
	go func() {
		_, err := h.e.Put(h.t.Context(), req)
		done <- err
	}()
	return done
}

func (h *harness) copy(dst, src string) error {
	_, err := h.e.Copy(h.t.Context(), &CopyRequest{SrcBucket: testBucket, SrcKey: src, DstBucket: testBucket, DstKey: dst})
	return err
}

// discarder is drives that keep no bytes of one key, so that crowds need no gigabytes.
type discarder struct {
	*shardtest.Cluster
	key    string
	delay  time.Duration // of each append
	active atomic.Int64  // of the key's writers
}

func (h *harness) discard(key string) *discarder {
	d, ok := h.e.d.Dialer.(*discarder)
	if !ok {
		d = &discarder{Cluster: h.nodes, key: key}
		h.dial(d)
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

func (w *discardWriter) Commit(ctx context.Context) (shard.Ack, error) {
	w.setActive(0)
	return w.sinkWriter.Commit(ctx)
}

//test:race-soak
func TestAHundredSlowUploadsHoldLittleMemoryAndNoConnection(t *testing.T) {
	data := randomBody(1, large)
	for i := range 8 {
		p := []erasure.Profile{twoPlusTwo, {K: 8, M: 4}}[i%2]
		enc := []Encryption{{}, withS3}[i/2%2]
		burst := i / 4 << 20
		if testing.Short() && bits.OnesCount(uint(i))%2 == 0 {
			continue
		}
		inBubble(t, fmt.Sprintf("%s, mode %d, burst %d", p, enc.Mode, burst), func(t *testing.T) {
			h, _ := newEncrypting(t, p, defaultTimes, func(c *Config) { c.MaxStreams = 192 })
			d, kept := h.discard("crowd"), data[:9<<20]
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
					_, err := h.e.Put(t.Context(), steady(burst).send(&PutRequest{Bucket: testBucket, Key: key,
						Encryption: enc, Body: Body{Reader: bytes.NewReader(body), Length: int64(len(body))}}))
					return err
				})
			}
			if burst > 0 { // until then, the first of them are taken for quick ones
				<-time.After(3 * time.Second)
			}
			for ended.Load() < 100 && !t.Failed() {
				synctest.Wait()
				used, active := h.pool.InUse()+h.e.writer.Inboxes.Used(), d.active.Load()+int64(d.ActiveWriters())
				if used >= 100<<20 || active > 0 {
					t.Errorf("waiting uploads hold %d MiB and %d active writers", used>>20, active)
				}
				<-time.After(300 * time.Millisecond)
			}
			h.must(puts.Wait())
			h.expect("kept", kept)
		})
	}
}

//test:race-soak
func TestBodiesReadBackWhateverTheirPaceAndTheMemory(t *testing.T) {
	data := randomBody(1, 20<<20)
	seeds := uint64(60)
	if testing.Short() {
		seeds = 15
	}
	for seed := range seeds {
		inBubble(t, fmt.Sprint("seed ", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 52))
			p := pick(r, append([]erasure.Profile{{K: 2, M: 1}, {K: 5, M: 3}, {K: 16, M: 4}}, profiles...)...)
			level, pool := uint32(format.Newest), pick[int64](r, minPool, 64<<20, 320<<20)
			if r.IntN(5) == 0 {
				level, pool = format.PausedWrites-1, 320<<20
			}
			h := newHarnessWithPool(t, pool, p, 0, func(c *Config) {
				c.MaxStreams = pick(r, 0, 192)
				c.SlabTime = time.Hour
				c.AdmitTimeout = time.Hour
			}).atLevel(level)
			w := h.e.writer
			if level == format.Newest { // one kind of memory may be exhausted
				share := pick(r, w.Slabs.Bulk, w.Inboxes)
				defer occupy(share, share.Capacity()*r.Int64N(2))()
			}
			var puts errgroup.Group
			for n := range 4 {
				k := int(p.K)
				unit := pick(r, headBytes, k<<16, max(1, 8/p.N())*k<<16, 4*k*sse.PlainSegment, min(k, 8)<<20, 4<<20)
				body := data[n:][:unit*(1+r.IntN(2))+pick(r, -1, 0, 1, r.IntN(unit/2))]
				req, sum := h.request(fmt.Sprint(n), body), &testCRC{}
				req.Body.Digests = append(req.Body.Digests, sum)
				req.Encryption = pick(r, Encryption{}, withOwnKey)
				switch r.IntN(5) {
				case 0:
					req.Body.Reader, req.Body.Pulled = &fakeDMA{t: t, Buffer: *bytes.NewBuffer(body), unreachable: r.IntN(4) == 0}, true
				case 1:
					req.Body.lazy = true
				default:
					(&uploader{burst: pick(r, 0, unit, 600<<10, r.IntN(len(body))), step: 4096 + r.IntN(1<<(12+r.IntN(9))),
						pause: pick(r, time.Millisecond, 100*time.Millisecond, 40*time.Second)}).send(req)
				}
				puts.Go(func() error { return h.putAndCompare(req, body, sum) })
			}
			h.must(puts.Wait())
		})
	}
}

func pick[T any](r *rand.Rand, choices ...T) T { return choices[r.IntN(len(choices))] }

func (h *harness) putAndCompare(req *PutRequest, body []byte, sum *testCRC) error {
	ctx := h.t.Context()
	res, err := h.e.Put(ctx, req)
	if err != nil {
		return err
	}
	sealed, _ := req.Body.Seal()
	if sealed.ETag != etagOf(body) || uint32(sum.crc) != crc32.ChecksumIEEE(body) ||
		(req.Encryption.CustomerKey == nil && res.Version.ETag != sealed.ETag) {
		return fmt.Errorf("%d bytes: wrong digests", len(body))
	}
	o, err := h.e.Open(ctx, testBucket, req.Key, true)
	if err != nil {
		return err
	}
	defer o.Close()
	if o.Unlock != nil {
		err = o.Unlock(ctx, req.Encryption.CustomerKey, true)
	}
	var got bytes.Buffer
	if err = errors.Join(err, o.WriteRange(ctx, &got, 0, o.Size)); err != nil || !bytes.Equal(got.Bytes(), body) {
		return errors.Join(err, fmt.Errorf("%d bytes came back wrong", len(body)))
	}
	return nil
}

func TestASlowUploadSurvivesOneFaultyDriveButNotTwo(t *testing.T) {
	body := randomBody(1, 3<<20) // its shards are files, and those of its first half are records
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
		inBubble(t, name, func(t *testing.T) {
			h := newHarness(t, twoPlusTwo, 0, defaultTimes)
			h.nodes.Node(2).SetFault(fault)
			for _, body := range [][]byte{body, body[:len(body)/2]} {
				h.must(<-h.upload("key", body, steady(0)))
				if n := bits.OnesCount32(h.blob("key").Missing); n != 1 {
					t.Errorf("%d shards are missing", n)
				}
				h.expect("key", body)
			}

			done := h.upload("paused", body, &uploader{burst: 100 << 10, step: 300 << 10, pause: time.Minute})
			<-time.After(110 * time.Second)
			if used, active := h.e.writer.Slabs.Small.Used(), h.nodes.ActiveWriters(); used > 0 || active > 0 {
				t.Errorf("a waiting upload holds %d bytes and %d active writers", used, active)
			}
			h.must(<-done)

			shards, kind := h.nodes.Shards(), oerr.Unavailable
			switch name {
			case "full":
				kind = oerr.DriveFull
			case "pause fails":
				kind = oerr.Busy
			}
			h.nodes.Node(3).SetFault(fault)
			h.refuses(kind, <-h.upload("refused", body, steady(0)))
			h.expectNoKey("refused")
			<-time.After(time.Minute)
			if h.nodes.Shards() != shards {
				t.Errorf("%d shards were left behind", h.nodes.Shards()-shards)
			}
		})
	}
}

func TestASlowUploadThatEndsWronglyCommitsNoShard(t *testing.T) {
	for _, size := range []int{512 << 10, 3<<20 + 1} {
		for _, burst := range []int{0, 300 << 10} {
			for name, c := range endings(size) {
				inBubble(t, fmt.Sprint(name, size, burst), func(t *testing.T) {
					h := newHarness(t, twoPlusTwo, 0)
					req := steady(burst).send(&PutRequest{Bucket: testBucket, Key: "key", Body: c.body})
					if _, err := h.e.Put(t.Context(), req); !c.is(err) {
						t.Fatalf("put: %v", err)
					}
					h.expectNoKey("key")
					<-time.After(time.Minute)
					commits := h.nodes.Node(1).Calls(shardtest.OpCommit)
					if h.nodes.Shards() > 0 || (commits > 0 && name != "seal refuses") {
						t.Errorf("%d shards are left after %d commits", h.nodes.Shards(), commits)
					}
				})
			}
		}
	}
}

func TestASlowUploadFollowsItsSlotsAndWritesHeadersThatMatchItsRow(t *testing.T) {
	for _, moves := range []int{0, 1} {
		synctest.Test(t, func(t *testing.T) {
			h, body := newHarness(t, twoPlusTwo, 4), randomBody(1, manySlabs)
			h.beforeCommits(moves, moveAllSlots)
			h.must(<-h.upload("key", body, steady(1<<20)))
			h.expectShards("key", 0)
			b, version := h.blob("key"), h.open("key").ID
			g, err := erasure.StoredGeometry(twoPlusTwo, b.Size, b.CellSize)
			h.must(err)
			for i := range g.N() {
				info, err := h.mem(b, i).Stat(t.Context(), h.ref(b, i), true)
				h.must(err)
				if s := info.Spec; info.State != shard.StateOK || info.Digest != b.Digests[i] ||
					s.CellSize != shard.BlockSize || s.CellSize != b.CellSize || int64(s.Length) != g.ShardLen() ||
					s.BodyLen != manySlabs || s.Key != "key" || s.Version != version || s.Writer.Put != b.WriterPut {
					t.Errorf("shard %d is %+v in blob %+v", i, info, b)
				}
			}
			h.mem(b, 0).Drop(h.ref(b, 0))
			h.mem(b, 1).Drop(h.ref(b, 1))
			h.expect("key", body)
		})
	}
}

func TestNothingPausesBeforeItsFormatLevel(t *testing.T) {
	bothLevels(t, func(t *testing.T, level uint32) {
		h, body := newHarness(t, twoPlusTwo, 0).atLevel(level), randomBody(1, manySlabs)
		for _, burst := range []int{0, 1 << 20} {
			h.must(<-h.upload("key", body, steady(burst)))
			paused, narrow := h.nodes.Node(1).Calls(shardtest.OpPause) > 0, h.blob("key").CellSize < 1<<20
			if want := level >= format.PausedWrites; paused != want || narrow != want {
				t.Errorf("paused: %t, small cells: %t", paused, narrow)
			}
		}
	})
}

func TestASlowUploadThatWaitsForMemoryHoldsNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, twoPlusTwo, 0), randomBody(1, 3<<20)
		done := h.upload("key", body, steady(0))
		for range 2 { // before its first slab, and before a later one
			release := h.occupySlabs()
			<-time.After(10 * time.Second)
			if waiting, active := h.e.writer.Slabs.Small.Waiting(), h.nodes.ActiveWriters(); waiting != 1 || active > 0 {
				t.Errorf("%d wait with %d active writers", waiting, active)
			}
			release()
			<-time.After(1100 * time.Millisecond)
		}
		h.must(<-done)
		h.expect("key", body)
	})
}

// Copies that had a slab and waited for a window would block those with a window and no slab.
func TestCopiesWithoutOrdinarySlabsDoNotBlockEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHarnessWithPool(t, minPool, twoPlusTwo, 0, defaultTimes)
		h.put("source", randomBody(1, 5<<20))
		h.discard("copy").delay = time.Millisecond
		defer occupy(h.e.writer.Slabs.Bulk, h.e.writer.Slabs.Bulk.Capacity())()
		var copies errgroup.Group
		for range 30 {
			copies.Go(func() error { return h.copy("copy", "source") })
		}
		h.must(copies.Wait())
	})
}

func TestAProfileWhoseOrdinarySlabFitsNoBufferGetsNarrowOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, body := newHarness(t, erasure.Profile{K: 20, M: 4}, 0), randomBody(1, 21<<20)
		h.put("key", body)
		if !bytes.Equal(h.storedBody(h.blob("key")), body) {
			t.Error("wrong bytes were stored")
		}
	})
}

func TestSmallUploadsPassLargeOnesThatWaitForSlabs(t *testing.T) {
	bothLevels(t, func(t *testing.T, level uint32) {
		h := newHarness(t, twoPlusTwo, 0, defaultTimes).atLevel(level)
		defer occupy(h.e.writer.Slabs.Bulk, h.e.writer.Slabs.Bulk.Capacity())()
		for _, size := range []int{100 << 10, 256<<10 + 1, 512 << 10} {
			body, began := randomBody(1, size), time.Now()
			h.must(<-h.upload("key", body, &uploader{burst: size}))
			if waited := time.Since(began); waited > 0 {
				t.Errorf("%d bytes waited for %s", size, waited)
			}
			h.expect("key", body)
		}
	})
}

func TestQuickUploadsTurnNarrowBehindSlowClientsButNotBehindSlowDrives(t *testing.T) {
	for name, slowDrives := range map[string]bool{"slow drives": true, "slow clients": false} {
		inBubble(t, name, func(t *testing.T) {
			h, body := newHarness(t, twoPlusTwo, 0, defaultTimes), randomBody(1, manySlabs)
			bulk := h.e.writer.Slabs.Bulk
			defer occupy(bulk, bulk.Capacity()-7<<20)() // leaves one slab
			holder := &uploader{burst: 3 << 20, step: len(body), pause: 3 * time.Second}
			if slowDrives {
				holder.burst = len(body)
				h.nodes.SetFault(shardtest.Delay(3*time.Second, shardtest.OpCommit))
			}
			held := h.upload("holder", body, holder)
			synctest.Wait()
			h.must(<-h.upload("key", body, &uploader{burst: len(body)}))
			h.must(<-held)
			if cell := h.blob("key").CellSize; (cell == shard.BlockSize) == slowDrives {
				t.Errorf("the waiting upload has cells of %d bytes", cell)
			}
		})
	}
}
