package rc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/adapter"
	"objstore/shard/dc"
	"objstore/shard/internal/staged"
)

// world is a fabric over one adapter.
type world struct {
	*Fabric
	a *fakeAdapter
	t *testing.T

	mu     sync.Mutex
	events []dc.Event
}

func newWorld(t *testing.T) *world {
	t.Helper()
	return newWorldOf(t, newAdapter(t), Config{})
}

func newWorldOf(t *testing.T, a *fakeAdapter, cfg Config) *world {
	t.Helper()
	w := &world{a: a, t: t}
	f, err := open(context.Background(), w.a, func(context.Context, *opened) error { return nil }, cfg, w.a.staging, func(e dc.Event) {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.events = append(w.events, e)
	})
	if err != nil {
		t.Fatal(err)
	}
	w.Fabric = f
	return w
}

// end closes the fabric and looks for what was left. Within a bubble it has to be called in there.
func (w *world) end() {
	w.t.Helper()
	if err := w.Close(); err != nil {
		w.t.Error(err)
	}
	if s := w.Stats(); s.Open != 0 || s.StagingFree != s.StagingBytes {
		w.t.Errorf("left at the end: %+v", s)
	}
	w.a.mu.Lock()
	opened := w.a.mu.opened
	w.a.mu.Unlock()
	if opened != 0 {
		w.t.Errorf("%d devices are open", opened)
	}
	if err := w.a.staging.Close(); err != nil {
		w.t.Error(err)
	}
}

func clientSide() Side {
	return Side{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.2")), QPN: 17, PSN: 5, MTU: 3, RdAtomic: 16}
}

func (w *world) connect() *Conn {
	w.t.Helper()
	c, _, err := w.Connect(context.Background(), clientSide())
	if err != nil {
		w.t.Fatal(err)
	}
	return c
}

func window(n int) dc.Window { return dc.Window{Addr: clientBase, Size: uint64(n), Key: clientKey} }

func (w *world) begin(c *Conn, n int) *Transfer {
	w.t.Helper()
	tr, err := c.Begin(context.Background(), window(n), time.Now())
	if err != nil {
		w.t.Fatal(err)
	}
	return tr
}

func randomBytes(t *testing.T, n int) []byte {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	var k [32]byte
	k[0], k[1], k[2] = byte(seed), byte(seed>>8), byte(seed>>16)
	b := make([]byte, n)
	rand.NewChaCha8(k).Read(b)
	return b
}

func TestAConnectionGivesTheClientNoRightHere(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	p := clientSide()
	_, mine, err := w.Connect(t.Context(), p)
	if err != nil {
		t.Fatal(err)
	}
	q := w.a.pair(0)
	if q.mu.init.Access != 0 || q.mu.rtr.MaxDestRdAtomic != 0 {
		t.Errorf("access %#x, %d READs answered; expected none", q.mu.init.Access, q.mu.rtr.MaxDestRdAtomic)
	}
	if r := q.mu.rtr; r.DestQPN != p.QPN || r.RecvPSN != p.PSN || r.MTU != p.MTU || r.Path.DGID != p.GID || r.Path.GIDIndex != 2 || !r.Path.Global {
		t.Errorf("RTR %+v", r)
	}
	if s := q.mu.rts; s.RetryCount != dc.DefaultRetry || s.RNRRetry != dc.DefaultRetry || s.Timeout != dc.DefaultTimeout || s.MaxRdAtomic != 8 {
		t.Errorf("RTS %+v, expected finite retries and the adapter's 8 READs", s)
	}
	want := Side{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.1")), QPN: nodeQPN, PSN: q.mu.rts.SendPSN, MTU: 3, RdAtomic: 8}
	if mine != want {
		t.Errorf("this end is %+v, expected %+v", mine, want)
	}
}

func TestBodiesArriveWholeAndTheLastWriteSaysHowMuch(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	c := w.connect()
	q := w.a.pair(0)
	for _, n := range []int{1, 4096, dc.SlotSize - 1, dc.SlotSize, dc.SlotSize + 1, 5*dc.SlotSize + 3} {
		body := randomBytes(t, n)
		clear(w.a.client)
		q.set(func(p *fakePair) { p.mu.posted = nil })
		tr := w.begin(c, n)
		for rest, step := body, 1; len(rest) > 0; step = 3*step + 7 {
			k := min(step, len(rest))
			if m, err := tr.Write(rest[:k]); m != k || err != nil {
				t.Fatalf("%d bytes: wrote %d of %d, %v", n, m, k, err)
			}
			rest = rest[k:]
		}
		if err := tr.Close(); err != nil || tr.Close() != nil || !bytes.Equal(w.a.client[:n], body) {
			t.Fatalf("%d bytes: %v, the same bytes %v", n, err, bytes.Equal(w.a.client[:n], body))
		}
		for i, wr := range q.mu.posted {
			if last := i == len(q.mu.posted)-1; last != (wr.Op == verbs.OpWriteImm) || last && wr.Imm != uint32(n) {
				t.Errorf("%d bytes: work request %d of %d is %s with %d", n, i+1, len(q.mu.posted), wr.Op, wr.Imm)
			}
		}
		copy(w.a.client, body)
		tr = w.begin(c, n)
		got, err := io.ReadAll(tr)
		if err != nil || !bytes.Equal(got, body) || tr.Close() != nil {
			t.Fatalf("%d bytes: read %d, %v", n, len(got), err)
		}
	}
	if s := w.Stats(); s.Made != 1 || s.Open != 1 || s.Ended != 0 {
		t.Errorf("the connection did not last: %+v", s)
	}
}

func TestAConnectionCarriesOneTransferAtATime(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	c := w.connect()
	tr := w.begin(c, 10)
	if _, err := c.Begin(t.Context(), window(10), time.Now()); !errors.Is(err, ErrInUse) {
		t.Errorf("a second transfer: %v", err)
	}
	if err := tr.Close(); err != nil {
		t.Error(err)
	}
	if err := w.begin(c, 10).Close(); err != nil {
		t.Error(err)
	}
}

func TestNothingIsPostedPastTheWindow(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	tr := w.begin(w.connect(), 10)
	if _, err := tr.Write(make([]byte, 11)); !errors.Is(err, dc.ErrWindow) {
		t.Errorf("11 bytes into 10: %v", err)
	}
	if err := tr.Close(); !errors.Is(err, dc.ErrWindow) {
		t.Errorf("closed with %v", err)
	}
	tr = w.begin(w.connect(), 10)
	if err := tr.execute(t.Context(), time.Now().Add(time.Hour), []staged.Request{{Op: verbs.OpWrite, Offset: 5, Length: 6}}); !errors.Is(err, dc.ErrWindow) {
		t.Errorf("6 bytes at 5 of 10: %v", err)
	}
	_ = tr.Close()
	if n := len(w.a.pair(0).mu.posted) + len(w.a.pair(1).mu.posted); n != 0 {
		t.Errorf("%d work requests were posted", n)
	}
}

func TestAFailedTransferEndsTheConnection(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	c := w.connect()
	wrong := window(10)
	wrong.Key++
	tr, err := c.Begin(t.Context(), wrong, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := tr.Read(make([]byte, 10)); !errors.Is(err, verbs.StatusRemoteAccess) {
		t.Errorf("read with a wrong key: %v", err)
	}
	if err := tr.Close(); !errors.Is(err, verbs.StatusRemoteAccess) {
		t.Errorf("closed with %v", err)
	}
	<-c.Ended()
	if _, err := c.Begin(t.Context(), window(10), time.Now()); !errors.Is(err, ErrGone) {
		t.Errorf("the next transfer: %v", err)
	}
}

func TestWorkThatDoesNotEndIsStoppedWhenTheClientGoes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.connect()
		q := w.a.pair(0)
		q.set(func(p *fakePair) { p.mu.hold = true })
		ctx, cancel := context.WithCancel(t.Context())
		tr, err := c.Begin(ctx, window(10), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		time.AfterFunc(time.Second, cancel) // when what was read is posted
		if _, err := tr.Read(make([]byte, 10)); !errors.Is(err, dc.ErrStopped) {
			t.Errorf("read: %v", err)
		}
		if err := tr.Close(); !errors.Is(err, dc.ErrStopped) {
			t.Errorf("closed with %v", err)
		}
		<-c.Ended()
		q.set(func(p *fakePair) {
			if !p.mu.failed {
				t.Error("the queue pair was not stopped")
			}
		})
		w.end()
	})
}

func TestDeadlinesCountFromTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.connect()
		if _, err := c.Begin(context.Background(), window(10), time.Now().Add(-dc.PostWindow)); !errors.Is(err, dc.ErrLate) {
			t.Errorf("begun 5 s after the request: %v", err)
		}
		// Posting ends at 5 s.
		tr := w.begin(c, 10)
		time.Sleep(dc.PostWindow)
		if _, err := tr.Read(make([]byte, 1)); !errors.Is(err, dc.ErrLate) {
			t.Errorf("posted after 5 s: %v", err)
		}
		if err := tr.Close(); !errors.Is(err, dc.ErrLate) {
			t.Errorf("closed with %v", err)
		}
		// What was posted is stopped at 8 s.
		c = w.connect()
		q := w.a.pair(1)
		q.set(func(p *fakePair) { p.mu.hold = true })
		began := time.Now()
		tr = w.begin(c, 10)
		if _, err := tr.Read(make([]byte, 1)); !errors.Is(err, dc.ErrStopped) {
			t.Errorf("read: %v", err)
		}
		if err := tr.Close(); !errors.Is(err, dc.ErrStopped) || time.Since(began) != dc.KillAfter {
			t.Errorf("closed with %v after %v, expected %v", err, time.Since(began), dc.KillAfter)
		}
		w.end()
	})
}

func TestMemoryIsFreeOnlyWhenTheQueuePairIsGone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.connect()
		q := w.a.pair(0)
		q.set(func(p *fakePair) { p.mu.hold, p.mu.lost, p.mu.stuck = true, true, verbs.ErrStuck })
		tr := w.begin(c, 10)
		if _, err := tr.Read(make([]byte, 1)); !errors.Is(err, dc.ErrStopped) {
			t.Errorf("read: %v", err)
		}
		if err := tr.Close(); err == nil {
			t.Error("closed without an error")
		}
		if s := w.Stats(); s.StagingFree != s.StagingBytes-dc.SlotSize || s.Stuck == 0 {
			t.Errorf("%+v, expected one slot to be kept", s)
		}
		q.set(func(p *fakePair) { p.mu.stuck = nil })
		time.Sleep(2 * maxPause)
		synctest.Wait()
		if s := w.Stats(); s.Open != 0 {
			t.Errorf("the queue pair was not destroyed later: %+v", s)
		}
		w.end()
	})
}

func TestACloseThatFlushesNothingDestroysTheQueuePair(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.connect()
		q := w.a.pair(0)
		q.set(func(p *fakePair) { p.mu.hold, p.mu.lost = true, true })
		tr := w.begin(c, 10)
		_, _ = tr.Read(make([]byte, 1))
		if err := tr.Close(); !errors.Is(err, dc.ErrStopped) {
			t.Errorf("closed with %v", err)
		}
		w.end()
		if all := w.Stats().StagingBytes; q.mu.closed == 0 || q.mu.free != all-dc.SlotSize {
			t.Errorf("closed %d times, %d of %d bytes were free then; expected the slot to be kept until then", q.mu.closed, q.mu.free, all)
		}
	})
}

func TestAPortThatChangesEndsItsConnections(t *testing.T) {
	for name, change := range map[string]func(a *fakeAdapter, p *verbs.Port){
		"down":          func(_ *fakeAdapter, p *verbs.Port) { p.State = 1 },
		"a smaller MTU": func(_ *fakeAdapter, p *verbs.Port) { p.ActiveMTU = 2 },
		"another address": func(a *fakeAdapter, _ *verbs.Port) {
			a.mu.gids = []verbs.GIDEntry{{GID: verbs.GIDFromAddr(netip.MustParseAddr("10.0.0.5")), Type: verbs.GIDTypeRoCEv2}}
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				c := w.connect()
				q := w.a.pair(0)
				q.set(func(p *fakePair) { p.mu.hold = true })
				tr := w.begin(c, 10)
				time.AfterFunc(time.Second, func() { w.a.change(func(p *verbs.Port) { change(w.a, p) }) })
				if _, err := tr.Read(make([]byte, 1)); !errors.Is(err, ErrGone) {
					t.Errorf("read: %v", err)
				}
				if err := tr.Close(); !errors.Is(err, ErrGone) {
					t.Errorf("closed with %v", err)
				}
				<-c.Ended()
				if name == "down" {
					if _, _, err := w.Connect(context.Background(), clientSide()); !errors.Is(err, dc.ErrDown) {
						t.Errorf("connected over a port that is down: %v", err)
					}
					w.a.change(func(p *verbs.Port) { p.State = verbs.PortActive })
					synctest.Wait()
					w.connect()
				}
				w.end()
			})
		})
	}
}

func TestADeviceThatFailsIsOpenedAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.connect()
		w.a.mu.Lock()
		w.a.mu.broken = errors.New("not yet")
		w.a.mu.Unlock()
		w.a.events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal}
		<-c.Ended()
		time.Sleep(4 * adapter.FirstPause) // after 2 s and 4 s more it was tried
		synctest.Wait()
		if s := w.Stats(); s.Rails[0].Up || s.Rails[0].Why != "not yet" || s.Rails[0].DeviceFailures != 1 || s.Rails[0].Reopened != 0 {
			t.Errorf("%+v", s.Rails[0])
		}
		w.a.mu.Lock()
		w.a.mu.broken = nil
		w.a.mu.Unlock()
		time.Sleep(4 * adapter.FirstPause)
		synctest.Wait()
		w.connect()
		if s := w.Stats(); !s.Rails[0].Up || s.Rails[0].DeviceFailures != 1 || s.Rails[0].Reopened != 1 {
			t.Errorf("%+v", s.Rails[0])
		}
		w.end()
		var told []bool
		for _, e := range w.events {
			told = append(told, e.Up)
		}
		if len(told) != 2 || told[0] || !told[1] {
			t.Errorf("events: %+v, expected down and up", w.events)
		}
	})
}

func TestAFailedDeviceWhoseQueuePairsStayIsReplacedBesideThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c := w.connect()
		w.a.pair(0).set(func(p *fakePair) { p.mu.stuck = verbs.ErrStuck })
		w.a.events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal}
		<-c.Ended()
		time.Sleep(closeWait - time.Second)
		synctest.Wait()
		if s := w.Stats(); s.Rails[0].Reopened != 0 {
			t.Errorf("%+v: opened again before the queue pairs had their time", s.Rails[0])
		}
		time.Sleep(time.Second + 2*adapter.FirstPause)
		synctest.Wait()
		if s := w.Stats().Rails[0]; !s.Up || s.Reopened != 1 || s.Unclosed != 1 {
			t.Errorf("%+v, expected a new device beside the old one", s)
		}
		w.connect()
		w.a.pair(0).set(func(p *fakePair) { p.mu.stuck = nil })
		time.Sleep(2 * maxPause)
		synctest.Wait()
		if s := w.Stats(); s.Rails[0].Unclosed != 0 || s.Open != 1 {
			t.Errorf("%+v, expected the new device and connection alone", s)
		}
		w.end()
	})
}

func TestADeviceThatNeverClosesIsNotReplacedForEver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		for i := range adapter.MaxUnclosed + 1 {
			w.connect()
			w.a.pair(i).set(func(p *fakePair) { p.mu.stuck = verbs.ErrStuck })
			w.a.events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal}
			time.Sleep(closeWait + 2*adapter.MaxPause)
			synctest.Wait()
		}
		if s := w.Stats().Rails[0]; s.Up || s.Reopened != adapter.MaxUnclosed || s.Unclosed != adapter.MaxUnclosed+1 || !strings.Contains(s.Why, "restart the node") {
			t.Errorf("%+v, expected the rail to stay down and to say what to do", s)
		}
		for i := range adapter.MaxUnclosed + 1 {
			w.a.pair(i).set(func(p *fakePair) { p.mu.stuck = nil })
		}
		time.Sleep(2*maxPause + adapter.MaxPause)
		synctest.Wait()
		if s := w.Stats().Rails[0]; !s.Up || s.Unclosed != 0 {
			t.Errorf("%+v, expected it to be up once they were gone", s)
		}
		w.end()
	})
}

func TestAClientThatCannotBeReachedHoldsNobodyUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		release := make(chan struct{})
		w.a.mu.Lock()
		w.a.mu.rtr = release
		w.a.mu.Unlock()
		began := time.Now()
		if _, _, err := w.Connect(context.Background(), clientSide()); !errors.Is(err, dc.ErrUnreachable) || time.Since(began) != connectLimit {
			t.Errorf("%v after %v, expected %v", err, time.Since(began), connectLimit)
		}
		close(release)
		synctest.Wait()
		if s := w.Stats(); s.Open != 0 || s.Failed != 1 {
			t.Errorf("%+v, expected nothing to be left of it", s)
		}
		w.end()
	})
}

// After a power cut a switch may be up later than its hosts.
func TestAPortThatIsDownAtTheStartServesWhenItIsUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a := newAdapter(t)
		a.change(func(p *verbs.Port) { p.State = 1 })
		w := newWorldOf(t, a, Config{Ports: []dc.Port{{Device: "fake0", Number: 1}}})
		if _, _, err := w.Connect(context.Background(), clientSide()); !errors.Is(err, dc.ErrDown) {
			t.Errorf("connected over a port that is down: %v", err)
		}
		a.change(func(p *verbs.Port) { p.State = verbs.PortActive })
		<-time.After(2 * adapter.FirstPause)
		c, _, err := w.Connect(context.Background(), clientSide())
		if err != nil {
			t.Fatalf("the port is up: %v", err)
		}
		c.Retire(errTestOver)
		synctest.Wait()
		w.end()
	})
}

func TestAPortThatGoesDownWhileAConnectionIsMadeLeavesNone(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		release := make(chan struct{})
		w.a.mu.Lock()
		w.a.mu.rtr = release
		w.a.mu.Unlock()
		done := make(chan error, 1)
		go func() {
			_, _, err := w.Connect(context.Background(), clientSide())
			done <- err
		}()
		synctest.Wait()
		w.a.change(func(p *verbs.Port) { p.State = 1 })
		synctest.Wait()
		close(release)
		if err := <-done; !errors.Is(err, dc.ErrDown) {
			t.Errorf("connected over a port that is down: %v", err)
		}
		if s := w.Stats(); s.Open != 0 || w.a.pair(0).mu.closed == 0 {
			t.Errorf("%+v, expected nothing to be left of it", s)
		}
		w.end()
	})
}

func TestClientsOfAKindThatNoPortHasAreNotConnected(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	ib := clientSide()
	ib.LID = 5
	if _, _, err := w.Connect(t.Context(), ib); !errors.Is(err, dc.ErrDown) {
		t.Errorf("InfiniBand: %v", err)
	}
	six := clientSide()
	six.GID = verbs.GIDFromAddr(netip.MustParseAddr("fd00::2"))
	if _, mine, err := w.Connect(t.Context(), six); err != nil || mine.GID.Addr() != netip.MustParseAddr("fd00::1") {
		t.Errorf("IPv6: %+v, %v", mine, err)
	}
}

func TestCloseWaitsForTransfers(t *testing.T) {
	w := newWorld(t)
	c := w.connect()
	w.a.pair(0).set(func(p *fakePair) { p.mu.hold = true })
	tr := w.begin(c, 10)
	done := make(chan error, 1)
	go func() {
		_, err := tr.Read(make([]byte, 1))
		done <- errors.Join(err, tr.Close())
	}()
	w.end() // it ends the connection, and with it the transfer
	if err := <-done; !errors.Is(err, ErrGone) {
		t.Errorf("the transfer: %v", err)
	}
	if _, _, err := w.Connect(t.Context(), clientSide()); !errors.Is(err, dc.ErrDown) {
		t.Errorf("a new connection: %v", err)
	}
}
