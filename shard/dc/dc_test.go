package dc

import (
	"bytes"
	"context"
	"errors"
	"io"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
)

func TestMain(m *testing.M) {
	os.Exit(double.Main(m, "mlx5_0@10.77.0.1,mlx5_1@10.77.0.2,mlx5_2@10.77.0.3/1024"))
}

func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// patience is for tests that poll.
const patience = time.Minute

func openFabric(t *testing.T, cfg Config) *Fabric {
	t.Helper()
	double.Need(t)
	if cfg.Ports == nil {
		cfg.Ports = []Port{{Device: "mlx5_0"}}
	}
	if cfg.Initiators == 0 {
		cfg.Initiators = 2
	}
	if cfg.StagingBytes == 0 {
		cfg.StagingBytes = 8 << 20
	}
	if cfg.Timeout == 0 {
		cfg.Timeout = 8
	}
	cfg.RetryPause = 50 * time.Millisecond
	leaks := goleak.IgnoreCurrent()
	f := must(Open(context.Background(), cfg, func(e Event) { t.Logf("event %+v", e) }))(t)
	t.Cleanup(func() {
		if err := f.Close(); err != nil {
			t.Error(err)
		}
		goleak.VerifyNone(t, leaks)
	})
	return f
}

// memory is a client's.
type memory struct {
	mem  *verbs.Memory
	mr   *verbs.MR
	peer Peer
}

const everything = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead

func clientMemory(t *testing.T, device string, size int, region verbs.Access) *memory {
	t.Helper()
	double.Need(t)
	lib := must(verbs.Load())(t)
	direct := must(lib.Direct())(t)
	dev := must(lib.Open(device))(t)
	pd := must(dev.AllocPD())(t)
	cq := must(dev.CreateCQ(1, 0))(t)
	m := &memory{mem: must(verbs.NewMemory(verbs.MemoryConfig{Size: size, NUMANode: -1}))(t)}
	m.mr = must(pd.Register(m.mem, 0, size, region))(t)
	port := must(dev.Port(1))(t)
	for _, e := range must(dev.GIDs(1))(t) {
		if e.Type == verbs.GIDTypeRoCEv2 && !e.GID.LinkLocal() {
			m.peer.GID, m.peer.Global = e.GID, true
			dct := must(direct.CreateDCT(pd, verbs.DCTConfig{CQ: cq, Access: everything, Key: DefaultKey, MTU: port.ActiveMTU,
				Path: verbs.Path{Port: 1, GIDIndex: e.Index, Global: true}}))(t)
			m.peer.Target = dct.Num()
			t.Cleanup(func() {
				for _, c := range []io.Closer{dct, m.mr, m.mem, cq, pd, dev} {
					if err := c.Close(); err != nil {
						t.Errorf("%T: %v", c, err)
					}
				}
			})
		}
	}
	return m
}

// spec is of a request that has all the time that a slow machine may need.
func (m *memory) spec(offset, n int) Spec {
	return Spec{Peer: m.peer, Began: time.Now().Add(patience), Window: Window{Addr: m.mr.Addr(offset), Size: uint64(n), Key: m.mr.RKey()}}
}

func faults(t *testing.T, lines ...string) {
	t.Helper()
	dir := double.Need(t)
	if err := double.SetFaults(dir, lines...); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { double.SetFaults(dir) })
}

func pattern(n int, seed byte) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i>>8) ^ byte(i)*3 + seed
	}
	return b
}

// whileThereIsTime runs f with more and more time until it was enough: ErrLate says that it was over too soon.
func whileThereIsTime(t *testing.T, f func(left time.Duration) error) {
	t.Helper()
	for left := 500 * time.Millisecond; errors.Is(f(left), ErrLate); left *= 2 {
		if left > patience {
			t.Fatalf("%v are not enough", left)
		}
	}
}

// leased is Lease for who has time: a second may be too short for an address to be resolved or an initiator to be mended.
func (f *Fabric) leased(ctx context.Context, s Spec) (*Order, error) {
	for end := time.Now().Add(patience); ; {
		o, err := f.Lease(ctx, s)
		if !errors.Is(err, ErrUnreachable) && !errors.Is(err, ErrBusy) || time.Now().After(end) {
			return o, err
		}
	}
}

func (f *Fabric) pooled() bool { return f.Stats().Rails[0].Free == f.cfg.Initiators }

func TestAnOrderReadsAndWritesExactlyItsWindow(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 16<<20, everything)
	f := openFabric(t, Config{})
	for _, n := range []int{1, 4096, slotSize, slotSize + 1, 4*slotSize + 7, 9 * slotSize} {
		body := pattern(n, byte(n))
		clear(m.mem.Bytes())
		o := must(f.leased(context.Background(), m.spec(100, n)))(t)
		for rest := body; len(rest) > 0; { // in odd pieces
			k := min(len(rest), 100_003)
			if _, err := o.Write(rest[:k]); err != nil {
				t.Fatal(err)
			}
			rest = rest[k:]
		}
		if _, err := o.Write([]byte{1}); !errors.Is(err, ErrWindow) {
			t.Fatalf("a byte past the window: %v", err)
		}
		if err := o.Close(); !errors.Is(err, ErrWindow) || o.Close() == nil {
			t.Fatalf("closing after a write past the window: %v", err)
		}
		o = must(f.leased(context.Background(), m.spec(100, n)))(t)
		if _, err := o.Write(body); err != nil {
			t.Fatal(err)
		}
		if err := o.Close(); err != nil {
			t.Fatal(err)
		}
		if got := m.mem.Bytes(); !bytes.Equal(got[100:100+n], body) || len(bytes.TrimLeft(got[100+n:], "\x00")) > 0 || len(bytes.TrimLeft(got[:100], "\x00")) > 0 {
			t.Fatalf("%d bytes: the memory does not hold exactly them", n)
		}
		o = must(f.leased(context.Background(), m.spec(100, n)))(t)
		back := must(io.ReadAll(o))(t)
		if err := o.Close(); err != nil || !bytes.Equal(back, body) {
			t.Fatalf("reading %d bytes: %d came, %v", n, len(back), err)
		}
	}
	if s := f.Stats(); s.ProbeRight != 2 || s.ProbeWrong != 0 {
		t.Errorf("%d read-backs were right and %d wrong, expected one of a byte and one of more for the target", s.ProbeRight, s.ProbeWrong)
	}
	testwait.Until(t, "mending", f.pooled)
	if s := f.Stats(); s.StagedFree != s.StagingBytes {
		t.Errorf("%d of %d bytes of staging memory came back", s.StagedFree, s.StagingBytes)
	}
}

func TestWhatIsNotDeliveredIsNotAcknowledged(t *testing.T) {
	f := openFabric(t, Config{})
	deliver := func(m *memory) error {
		testwait.Until(t, "mending", f.pooled)
		o := must(f.leased(context.Background(), m.spec(0, 5000)))(t)
		_, err := o.Write(pattern(5000, 1))
		return errors.Join(err, o.Close())
	}
	mismatched := clientMemory(t, "mlx5_2", 1<<20, everything)
	for range 2 { // a target that failed once is probed again
		if deliver(mismatched) == nil {
			t.Error("writes over a path of another MTU were taken for delivered")
		}
	}
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	faults(t, "lose write 0 2")
	for range 2 {
		if err := deliver(m); !errors.Is(err, ErrNotDelivered) {
			t.Errorf("a write that was acknowledged and lost: %v", err)
		}
	}
	if err := deliver(m); err != nil {
		t.Error(err)
	}
}

// Packets that fit the smaller MTU arrive, and say nothing of longer ones.
func TestShortWritesThatArriveDoNotProveLongOnes(t *testing.T) {
	f := openFabric(t, Config{})
	m := clientMemory(t, "mlx5_2", 4<<20, everything)
	for _, c := range []struct {
		n  int
		ok bool
	}{{200, true}, {5000, false}, {200, true}, {slotSize + 200, false}, {4*slotSize - 1, false}} {
		testwait.Until(t, "mending", f.pooled)
		o := must(f.leased(context.Background(), m.spec(0, 4<<20)))(t)
		_, err := o.Write(pattern(c.n, 1))
		if err = errors.Join(err, o.Close()); (err == nil) != c.ok {
			t.Errorf("%d bytes over a path of another MTU: %v, expected success %v", c.n, err, c.ok)
		}
	}
}

func TestMemoryThatMayNotBeReadBackIsCountedNotFailed(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, verbs.AccessLocalWrite|verbs.AccessRemoteWrite)
	f := openFabric(t, Config{})
	for range 3 { // it is not asked again for a while: each time breaks an initiator
		o := must(f.leased(context.Background(), m.spec(0, 5000)))(t)
		if _, err := o.Write(pattern(5000, 1)); err != nil {
			t.Fatal(err)
		}
		if err := o.Close(); err != nil {
			t.Error(err)
		}
	}
	if s := f.Stats(); s.ProbeRefused != 1 {
		t.Errorf("%+v", s)
	}
	testwait.Until(t, "mending", f.pooled)
}

func TestNothingIsPostedWhenItsTimeIsOver(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 4<<20, everything)
	f := openFabric(t, Config{})
	s := m.spec(0, 4<<20)
	s.Began = time.Now().Add(-PostWindow)
	if _, err := f.Lease(context.Background(), s); !errors.Is(err, ErrLate) {
		t.Errorf("a lease after the time: %v", err)
	}
	var o *Order
	whileThereIsTime(t, func(left time.Duration) (err error) {
		s.Began = time.Now().Add(left - PostWindow)
		o, err = f.Lease(context.Background(), s)
		return err
	})
	before := f.Stats().Requests
	if _, err := o.Write(pattern(100, 1)); err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the end of the time", func() bool { return time.Since(s.Began) > PostWindow })
	if err := o.Close(); !errors.Is(err, ErrLate) {
		t.Errorf("closing with unsent bytes after the time: %v", err)
	}
	if got := f.Stats().Requests - before; got != 0 {
		t.Errorf("%d work requests were posted", got)
	}
	if len(bytes.TrimLeft(m.mem.Bytes(), "\x00")) > 0 {
		t.Error("something was written")
	}
}

func TestAnOrderStopsAtItsDeadlineAndWhenItsContextEnds(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 4<<20, everything)
	f := openFabric(t, Config{})
	faults(t, "delay any 60000 -1")
	stops := func(ctx context.Context, name string, s Spec) error {
		o, err := f.Lease(ctx, s)
		if err != nil {
			return err
		}
		if _, err = io.ReadAll(o); !errors.Is(err, ErrStopped) && !errors.Is(err, ErrLate) {
			t.Errorf("%s: reading ended with %v", name, err)
		}
		if again := o.Close(); !errors.Is(again, err) {
			t.Errorf("%s: closing ended with %v", name, again)
		}
		return err
	}
	whileThereIsTime(t, func(left time.Duration) error {
		s := m.spec(0, 2<<20)
		s.Began = time.Now().Add(left - PostWindow)
		return stops(context.Background(), "deadline", s)
	})
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	before := f.Stats().Requests
	go func() {
		for end := time.Now().Add(patience); f.Stats().Requests == before && time.Now().Before(end); {
			time.Sleep(time.Millisecond)
		}
		cancel()
	}()
	if err := stops(ctx, "context", m.spec(0, 2<<20)); !errors.Is(err, ErrStopped) {
		t.Errorf("when its context ended: %v", err)
	}
	faults(t)
	testwait.Until(t, "mending", f.pooled)
}

func TestPostedWorkIsStoppedWhileItsOwnerIsElsewhere(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 4<<20, everything)
	f := openFabric(t, Config{})
	faults(t, "delay write 60000 -1")
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	o := must(f.leased(ctx, m.spec(0, 2<<20)))(t)
	if _, err := o.Write(pattern(slotSize, 1)); err != nil { // a whole slot is sent at once
		t.Fatal(err)
	}
	testwait.Until(t, "the write to be posted", func() bool { return f.Stats().Requests > 0 })
	cancel()
	testwait.Until(t, "its initiator to be stopped and restarted", func() bool { return f.Stats().Mended == 1 })
	if len(bytes.TrimLeft(m.mem.Bytes(), "\x00")) > 0 {
		t.Error("a write landed after the client had gone")
	}
	if err := o.Close(); !errors.Is(err, ErrStopped) {
		t.Errorf("closing: %v", err)
	}
}

func TestAnOrderIsClosedOnlyWhenNothingOfItMovesAnyMore(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 4<<20, everything)
	f := openFabric(t, Config{})
	faults(t, "delay write 60000 -1", "linger write 300 -1")
	var after []byte
	for begins := 500 * time.Millisecond; len(bytes.TrimLeft(after, "\x00")) == 0; begins *= 2 {
		if begins > patience {
			t.Fatal("nothing landed at all: the fault did not do its work")
		}
		ctx, cancel := context.WithCancel(context.Background())
		defer cancel()
		o := must(f.leased(ctx, m.spec(0, 2<<20)))(t)
		if _, err := o.Write(pattern(slotSize, 1)); err != nil { // a whole slot is sent at once
			t.Fatal(err)
		}
		begun := time.Now().Add(begins)
		testwait.Until(t, "the adapter to begin", func() bool { return time.Now().After(begun) })
		cancel()
		if err := o.Close(); !errors.Is(err, ErrStopped) {
			t.Errorf("closing: %v", err)
		}
		after = bytes.Clone(m.mem.Bytes())
	}
	until := time.Now().Add(800 * time.Millisecond)
	testwait.Until(t, "the fault", func() bool { return time.Now().After(until) })
	if !bytes.Equal(after, m.mem.Bytes()) {
		t.Error("a write landed after the order was closed")
	}
}

func TestALostCompletionCostsItsOrderAndNothingElse(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 4<<20, everything)
	f := openFabric(t, Config{})
	faults(t, "drop read 0 1") // only the closing READ is signaled
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	o := must(f.leased(ctx, m.spec(0, 2<<20)))(t)
	if _, err := o.Write(pattern(2<<20, 1)); err != nil {
		t.Fatal(err)
	}
	impatient := time.AfterFunc(300*time.Millisecond, cancel)
	defer impatient.Stop()
	if err := o.Close(); !errors.Is(err, ErrStopped) {
		t.Errorf("closing: %v", err)
	}
	testwait.Until(t, "mending", f.pooled)
	if s := f.Stats(); s.Stuck != 0 || s.StagedFree != s.StagingBytes {
		t.Errorf("%+v", s)
	}
}

func TestManyOrdersShareOneInitiatorAndFewSlots(t *testing.T) {
	const orders, size = 16, 2*slotSize + 5
	m := clientMemory(t, "mlx5_1", orders*size, everything)
	f := openFabric(t, Config{Initiators: 1, StagingBytes: 4 << 20})
	var open []*Order
	for i := range orders { // each stays open with a partly filled slot
		open = append(open, must(f.leased(context.Background(), m.spec(i*size, size)))(t))
		must(open[i].Write(pattern(size, byte(i))))(t)
	}
	for i, o := range open {
		if err := o.Close(); err != nil || !bytes.Equal(m.mem.Bytes()[i*size:][:size], pattern(size, byte(i))) {
			t.Errorf("order %d: %v, or wrong bytes", i, err)
		}
	}
	if s := f.Stats(); s.Busy != 0 || s.StagedFree != s.StagingBytes || !f.pooled() {
		t.Errorf("%+v, expected no refusal and everything returned", s)
	}
}

func TestAnUnreachableAddressIsNotTriedAgainAtOnce(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	faults(t, "noroute any 1 1")
	if _, err := f.Lease(context.Background(), m.spec(0, 1)); !errors.Is(err, ErrUnreachable) {
		t.Errorf("the first lease: %v", err)
	}
	if _, err := f.Lease(context.Background(), m.spec(0, 1)); !errors.Is(err, ErrUnreachable) {
		t.Errorf("a lease directly after, from memory: %v", err)
	}
	if n := f.Stats().Unreachable; n != 1 {
		t.Errorf("the network was asked %d times", n)
	}
}

func TestAPortThatIsDownIsNotUsed(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	faults(t, "down any 0 -1")
	testwait.Until(t, "the port to be down", func() bool { return !f.Stats().Rails[0].Up })
	if _, err := f.Lease(context.Background(), m.spec(0, 1)); !errors.Is(err, ErrDown) {
		t.Errorf("%v", err)
	}
	faults(t)
	testwait.Until(t, "the port to be up", func() bool { return f.Stats().Rails[0].Up })
	o := must(f.leased(context.Background(), m.spec(0, 1)))(t)
	if err := o.Close(); err != nil {
		t.Error(err)
	}
}

func TestHandlesOfOnePeerAreSeveral(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	for range 2 * handlesOfPeer {
		before := f.Stats().Handles
		if err := must(f.leased(context.Background(), m.spec(0, 1)))(t).Close(); err != nil {
			t.Fatal(err)
		}
		testwait.Until(t, "a handle", func() bool { n := f.Stats().Handles; return n > before || n == handlesOfPeer })
	}
	if n := f.Stats().Handles; n != handlesOfPeer {
		t.Errorf("%d handles, expected %d", n, handlesOfPeer)
	}
}

func TestConfigNamesEveryProblem(t *testing.T) {
	err := Config{Timeout: 31, Retry: 7, Initiators: -1, StagingBytes: 1}.Validate()
	for _, want := range []string{"Timeout is 31", "Retry is 7", "Initiators is -1", "StagingBytes is 1"} {
		if err == nil || !bytes.Contains([]byte(err.Error()), []byte(want)) {
			t.Errorf("%v lacks %q", err, want)
		}
	}
	if err := (Config{}).Validate(); err != nil {
		t.Error(err)
	}
}
