package write_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/object"
)

// TestGoodUploadsGetThroughACrowdOfStalledOnes has uploads that send the beginning of a body and then nothing, at a node with
// the memory that it has by default.
//
//test:race-soak
func TestGoodUploadsGetThroughACrowdOfStalledOnes(t *testing.T) {
	rounds := 8
	if testing.Short() {
		rounds = 2
	}
	const (
		buffers = (192 + 128) << 20 // OBJ_PUT_BUFFER_BYTES and OBJ_GET_BUFFER_BYTES
		patient = 3 * time.Second
	)
	for _, tc := range []struct {
		n      int
		length int64
	}{{24, 50 << 20}, {150, 50 << 20}, {500, 50 << 20}, {500, 400 << 10}} {
		blobtest.InBubble(t, fmt.Sprintf("%d of %d KiB", tc.n, tc.length>>10), func(t *testing.T) {
			h := blobtest.NewWithPool(t, buffers, blobtest.TwoPlusTwo, 0, func(c *object.Config) { c.AdmitTimeout = 30 * time.Second })
			_, end := tricklers(h, tc.n, func(ctx context.Context) *trickle {
				return &trickle{ctx: ctx, burst: 100 << 10, length: tc.length}
			})
			synctest.Wait() // all have stalled
			body := blobtest.RandomBody(1, 5<<20)
			for range rounds {
				var wg sync.WaitGroup
				for _, size := range []int{len(body), len(body), blobtest.Small} {
					wg.Go(func() {
						began := time.Now()
						_, err := h.Engine.Put(t.Context(), h.Request(fmt.Sprint(size), body[:size]))
						if took := time.Since(began); err != nil || took > patient {
							t.Errorf("a good upload of %d bytes took %s beside stalled ones, expected at most %s; %v", size, took, patient, err)
						}
					})
				}
				wg.Wait()
				<-time.After(500 * time.Millisecond)
			}
			if held := h.Writer.Slabs.Bulk.Used(); held > 0 {
				t.Errorf("stalled uploads hold %d bytes of buffers", held)
			}
			if busy := end(); busy > 0 {
				t.Errorf("%d stalled uploads were given up", busy)
			}
		})
	}
}

// stallUsers starts one upload for each of n users, which sends some bytes and then nothing.
func stallUsers(h *blobtest.Harness, n, sent int) (end func()) {
	discard(h, "stalled")
	ctx, cancel := context.WithCancel(h.T.Context())
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { stalledPut(h, blobtest.Large, sent)(object.WithCaller(ctx, fmt.Sprint(i))) })
	}
	synctest.Wait()
	return func() { cancel(); wg.Wait() }
}

//test:race-soak
func TestStalledUploadsOfManyUsersKeepOutNoKindOfWrite(t *testing.T) {
	body := blobtest.RandomBody(1, 9<<20)
	for _, sent := range []int{100 << 10, 300 << 10, 2<<20 + 100<<10} {
		if testing.Short() && sent < 1<<20 {
			continue
		}
		blobtest.InBubble(t, fmt.Sprint(sent), func(t *testing.T) {
			h := blobtest.New(t, blobtest.TwoPlusTwo, 0)
			h.Put("source", body)
			for key, write := range map[string]func(key string){
				"http":  func(key string) { h.Put(key, body) },
				"small": func(key string) { h.Put(key, body[:blobtest.Small]) },
				"rdma":  func(key string) { h.PutByDMA(key, body, &blobtest.FakeDMA{T: t}) },
				"copy":  func(key string) { h.Must(copyObject(h, key, "source")) },
			} {
				end, began := stallUsers(h, 100, sent), time.Now()
				if write(key); time.Since(began) > 2*time.Second {
					t.Errorf("%s took %s", key, time.Since(began))
				}
				h.Expect(key, body[:h.Blob(key).Size])
				end()
			}
		})
	}
}

func TestPastTheLimitOfInboxesNewUploadsEndSoonAndAdmittedOnesSucceed(t *testing.T) {
	body := blobtest.RandomBody(1, 1<<20)
	for name, c := range map[string]struct {
		tick time.Duration // of the uploads that take all buffers
		want error
	}{"stalled holders": {}, "trickling holders": {time.Second, oerr.E("test", oerr.Busy, nil)}} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			h := blobtest.NewWithPool(t, blobtest.MinPool, blobtest.TwoPlusTwo, 0, blobtest.DefaultTimeouts)
			admitted := upload(h, "admitted", body, &uploader{burst: 40 << 10, step: 64 << 10, pause: 2 * time.Second})
			synctest.Wait()
			w := h.Writer
			defer blobtest.Occupy(w.Inboxes, w.Inboxes.Capacity())()
			roundTrip(h, "early", body, 0)

			_, end := tricklers(h, 30, func(ctx context.Context) *trickle {
				return &trickle{ctx: ctx, burst: 100 << 10, tick: c.tick}
			})
			defer end()
			synctest.Wait()
			began := time.Now()
			_, err := h.Engine.Put(t.Context(), h.Request("new", body))
			if took := time.Since(began); oerr.KindOf(err) != oerr.KindOf(c.want) || took == 0 || took > 12*time.Second {
				t.Errorf("%v after %s, expected %v", err, took, c.want)
			}
			h.Must(<-admitted)
			h.Expect("admitted", body)
		})
	}
}

func TestABurstOfQuickUploadsQueuesForOrdinarySlabs(t *testing.T) {
	body := blobtest.RandomBody(1, 8<<20)
	for _, p := range []erasure.Profile{{K: 1}, blobtest.TwoPlusTwo, {K: 8, M: 4}} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			h := blobtest.NewWithPool(t, 2*blobtest.MinPool+8<<20*int64(p.M), p, 0)
			discard(h, "key").delay = 200 * time.Millisecond
			var puts errgroup.Group
			for range 40 {
				puts.Go(func() error {
					res, err := h.Engine.Put(t.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "key",
						Body: object.Body{Reader: bytes.NewReader(body), Length: int64(len(body))}})
					if err == nil && res.Version.Parts[0].Blob.CellSize != 1<<20 {
						err = errors.New("an upload got small cells")
					}
					return err
				})
			}
			began := time.Now()
			if h.Must(puts.Wait()); time.Since(began) < 2*time.Second {
				t.Error("the burst was too short to queue")
			}
		})
	}
}
