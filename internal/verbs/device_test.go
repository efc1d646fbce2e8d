package verbs

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Tests named TestDevice… need a device. They skip where Load proves that there is none; with -require-device they fail
// instead, for a machine that is meant to have one.
var requireDevice = flag.Bool("require-device", false, "fail instead of skipping where there is no RDMA device")

const (
	deviceTestTimeout = 2 * time.Minute // for what takes milliseconds where nothing else wants the processors
	// An emulated machine may stand still for seconds, and one of its processors for longer than the other: what does
	// not test the giving up waits for 7 times 4.3 s, and for a receiver that is not ready for 6 times 491 ms.
	patientAck   = 20
	briefAck     = 14 // 7 times 67 ms
	patientTimer = 31
)

// loadForTest returns a Library of a real device or skips.
func loadForTest(t testing.TB) *Library {
	t.Helper()
	lib, err := Load()
	switch {
	case err == nil:
		return lib
	case *requireDevice:
		t.Fatal(err)
	case errors.Is(err, ErrBuiltWithout), errors.Is(err, ErrLibraryAbsent), errors.Is(err, ErrNoDevice):
		t.Skip(err)
	default:
		t.Fatal(err)
	}
	return nil
}

// must ends the test on an error and passes the value on.
func must[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// closeLater closes in the reverse order of the calls, which is the order of teardown. What a machine that stands still
// has not destroyed in time is asked for again.
func closeLater(t testing.TB, c interface{ Close() error }) {
	t.Helper()
	t.Cleanup(func() {
		began := time.Now()
		err := c.Close()
		for errors.Is(err, ErrStuck) && time.Since(began) < deviceTestTimeout {
			err = c.Close()
		}
		if err != nil {
			t.Errorf("closing %T: %v", c, err)
		}
	})
}

// rig is an open device with one region of memory.
type rig struct {
	lib  *Library
	dev  *Device
	pd   *PD
	cq   *CQ
	mem  *Memory
	port Port
	gid  GIDEntry
	ack  uint8 // acknowledgement timeout of the QPs that connect makes
}

const rigMemory = 4 << 20

func newRig(t testing.TB) *rig {
	t.Helper()
	r := &rig{lib: loadForTest(t), ack: patientAck}
	t.Cleanup(func() {
		if s := r.lib.Stats(); s != (Stats{}) {
			t.Errorf("left behind: %+v", s)
		}
	})
	devices := must(r.lib.Devices())(t)
	r.dev = must(r.lib.Open(devices[0].Name))(t)
	closeLater(t, r.dev)
	r.port = must(r.dev.Port(1))(t)
	if r.port.State != PortActive {
		t.Fatalf("%s port 1 is %s, expected active", devices[0].Name, r.port.State)
	}
	for _, e := range must(r.dev.GIDs(1))(t) {
		if e.Type != GIDTypeRoCEv1 && (r.gid.GID.IsZero() || r.gid.GID.LinkLocal() && !e.GID.LinkLocal()) {
			r.gid = e // the first: one that comes while the tests run cannot be sent from yet
		}
	}
	r.pd = must(r.dev.AllocPD())(t)
	closeLater(t, r.pd)
	r.cq = must(r.dev.CreateCQ(1024, 0))(t)
	closeLater(t, r.cq)
	r.mem = must(NewMemory(MemoryConfig{Size: rigMemory, NUMANode: -1, HugeTLB: true}))(t)
	closeLater(t, r.mem)
	return r
}

func (r *rig) register(t testing.TB, offset, length int, access Access) *MR {
	t.Helper()
	mr := must(r.pd.Register(r.mem, offset, length, access))(t)
	closeLater(t, mr)
	return mr
}

// connect brings q into service with the QP number of a peer on the same port.
func (r *rig) connect(q *QP, peer uint32, access Access) error {
	if err := q.Init(InitAttr{Port: 1, Access: access}); err != nil {
		return err
	}
	path := Path{Port: 1, GIDIndex: r.gid.Index, DGID: r.gid.GID, Global: r.port.LinkLayer == LinkEthernet, DLID: r.port.LID}
	err := q.RTR(RTRAttr{Path: path, MTU: r.port.ActiveMTU, DestQPN: peer, RecvPSN: 7, MaxDestRdAtomic: 8, MinRNRTimer: patientTimer})
	if err != nil {
		return err
	}
	return q.RTS(RTSAttr{SendPSN: 7, Timeout: r.ack, RetryCount: 6, RNRRetry: 6, MaxRdAtomic: 8})
}

// pair makes two connected QPs; the first acts, the second is acted on.
func (r *rig) pair(t testing.TB, access Access) (a, b *QP) {
	t.Helper()
	cfg := QPConfig{SendCQ: r.cq, RecvCQ: r.cq, SendWR: 64, RecvWR: 64, SendSGE: 2, RecvSGE: 1}
	a = must(r.pd.CreateQP(cfg))(t)
	closeLater(t, a)
	b = must(r.pd.CreateQP(cfg))(t)
	closeLater(t, b)
	check(t, r.connect(a, b.Num(), access))
	check(t, r.connect(b, a.Num(), access))
	return a, b
}

// await waits for n completions.
func (r *rig) await(t testing.TB, n int) []Completion {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
	defer cancel()
	var out []Completion
	buf := make([]Completion, 16)
	for len(out) < n {
		got, err := r.cq.Wait(ctx, buf)
		if err != nil {
			t.Fatalf("after %d of %d completions: %v", len(out), n, err)
		}
		out = append(out, buf[:got]...)
	}
	return out
}

func (r *rig) awaitGood(t testing.TB, n int) []Completion {
	t.Helper()
	out := r.await(t, n)
	for _, c := range out {
		check(t, c.Err())
	}
	return out
}

func fill(b []byte, seed uint64) {
	rng := rand.NewChaCha8([32]byte{byte(seed), byte(seed >> 8), byte(seed >> 16)})
	_, _ = rng.Read(b)
}

func TestDeviceTellsWhatItIs(t *testing.T) {
	r := newRig(t)
	info, limits := r.dev.Info(), r.dev.Limits()
	t.Logf("%+v", info)
	t.Logf("%+v", limits)
	t.Logf("%+v", r.port)
	t.Logf("gid %s, memory in %s", r.gid, r.mem.Backing())
	if info.Driver == "" || info.GUID == 0 {
		t.Errorf("driver %q GUID %#x, expected both", info.Driver, info.GUID)
	}
	if limits.MaxQP < 2 || limits.MaxCQE < 64 || limits.Ports < 1 || limits.PageSizes&(1<<12) == 0 || limits.MaxQPRdAtom < 1 || limits.MaxQPInitRdAtom < 1 {
		t.Errorf("limits make no sense: %+v", limits)
	}
	if r.port.ActiveMTU.Bytes() == 0 || r.port.MaxMsg < 1<<20 || r.port.GIDs < 1 || r.port.PKeys < 1 {
		t.Errorf("port makes no sense: %+v", r.port)
	}
	for deadline := time.Now().Add(deviceTestTimeout); ; time.Sleep(time.Millisecond) { // an address may come between the two
		fromKernel, fromLibrary := must(r.lib.sys.gids(info.Name, 1))(t), must(r.dev.GIDs(1))(t)
		if fmt.Sprint(fromKernel) == fmt.Sprint(fromLibrary) {
			break
		}
		if time.Now().After(deadline) {
			t.Errorf("GID tables differ:\nsysfs   %v\nlibrary %v", fromKernel, fromLibrary)
			break
		}
	}
	if got := must(r.dev.FindGID(1, r.gid.GID, r.gid.Type))(t); got != r.gid {
		t.Errorf("found %v, expected %v", got, r.gid)
	}
	if _, err := r.dev.FindGID(1, GID{1}, GIDTypeRoCEv2); !errors.Is(err, ErrNoGID) {
		t.Errorf("a GID that is not there: %v", err)
	}
	if pkey := must(r.dev.PKey(1, 0))(t); pkey&0x7fff == 0 {
		t.Errorf("P_Key 0 is %#x", pkey)
	}
	counters := must(HWCounters(info.Name, 1))(t)
	t.Log("hardware counters ", counters)
	if len(counters) == 0 {
		t.Error("no hardware counters")
	}
	must(PortCounters(info.Name, 1))(t)
	if _, err := r.lib.Open("no-such-device"); !errors.Is(err, ErrNoDevice) {
		t.Errorf("a device that is not there: %v", err)
	}
	if _, err := r.dev.Port(99); err == nil {
		t.Error("port 99 was read")
	}
}

func TestDeviceMovesBytesOfEverySize(t *testing.T) {
	r := newRig(t)
	const size = 1 << 20
	local := r.register(t, 0, size, AccessLocalWrite)
	remote := r.register(t, size, size, AccessLocalWrite|AccessRemoteRead|AccessRemoteWrite|AccessRelaxedOrdering)
	a, b := r.pair(t, AccessRemoteRead|AccessRemoteWrite)
	for i, n := range []int{1, 2, 63, 64, 4095, 4096, 4097, 65536, 262144, size} {
		for _, op := range []Opcode{OpRead, OpWrite, OpSend, OpSendImm, OpWriteImm} {
			t.Run(fmt.Sprintf("%s/%d", op, n), func(t *testing.T) {
				fill(local.Bytes(), uint64(i*16+int(op)))
				fill(remote.Bytes(), uint64(i*16+int(op)+1000))
				from, to := local.Bytes(), remote.Bytes()
				if op == OpRead {
					from, to = to, from
				}
				want := bytes.Clone(from[:n])
				after := bytes.Clone(to[n:])
				wr := SendWR{ID: 42, Op: op, Imm: 0xfeedf00d, Local: []SGE{must(local.SGE(0, n))(t)}}
				recvs := 0
				switch op {
				case OpSend, OpSendImm:
					recvs = must(b.PostRecv(RecvWR{ID: 43, Local: []SGE{must(remote.SGE(0, n))(t)}}))(t)
				case OpWriteImm:
					recvs = must(b.PostRecv(RecvWR{ID: 43}))(t)
				}
				if op == OpRead || op == OpWrite || op == OpWriteImm {
					wr.Remote = must(remote.Remote(0, n))(t)
				}
				must(a.Post(wr))(t)
				for _, c := range r.awaitGood(t, 1+recvs) {
					checkCompletion(t, c, op, n, a, b)
				}
				if !bytes.Equal(to[:n], want) {
					t.Error("the bytes differ")
				}
				if !bytes.Equal(to[n:], after) {
					t.Error("bytes behind the end changed")
				}
			})
		}
	}
}

func checkCompletion(t *testing.T, c Completion, op Opcode, n int, a, b *QP) {
	t.Helper()
	switch c.ID {
	case 42:
		want := map[Opcode]CompletionOp{OpRead: CompletedRead, OpWrite: CompletedWrite, OpWriteImm: CompletedWrite, OpSend: CompletedSend, OpSendImm: CompletedSend}[op]
		if c.Op != want || c.QPN != a.Num() {
			t.Errorf("%+v, expected operation %d on QP %d", c, want, a.Num())
		}
	case 43:
		want := Completion{ID: 43, Op: CompletedRecv, Bytes: uint32(n), QPN: b.Num()}
		if op == OpWriteImm {
			want.Op = CompletedRecvImm
		}
		if op != OpSend {
			want.HasImm, want.Imm = true, 0xfeedf00d
		}
		if c.Vendor = 0; c != want {
			t.Errorf("%+v, expected %+v", c, want)
		}
	default:
		t.Errorf("unknown completion %+v", c)
	}
}

func TestDevicePostsBatchesLargerThanABlock(t *testing.T) {
	r := newRig(t)
	local := r.register(t, 0, 1<<20, AccessLocalWrite)
	remote := r.register(t, 1<<20, 1<<20, AccessRemoteRead)
	a, _ := r.pair(t, AccessRemoteRead)
	fill(remote.Bytes(), 1)
	const n, piece = 60, 4096 // more than fit into a block at two scatter entries each
	if a.send.batch >= n {
		t.Fatalf("%d work requests fit into a block: make the batch larger", a.send.batch)
	}
	wrs := make([]SendWR, n)
	for i := range wrs {
		off := i * piece
		wrs[i] = SendWR{ID: uint64(i), Op: OpRead, Remote: must(remote.Remote(off, piece))(t), Unsignaled: i%4 != 3,
			Local: []SGE{must(local.SGE(off, 1000))(t), must(local.SGE(off+1000, piece-1000))(t)}}
	}
	if posted := must(a.Post(wrs...))(t); posted != n {
		t.Fatalf("posted %d of %d", posted, n)
	}
	for i, c := range r.awaitGood(t, n/4) {
		if c.ID != uint64(i*4+3) {
			t.Errorf("completion %d is of work request %d", i, c.ID)
		}
	}
	if !bytes.Equal(local.Bytes()[:n*piece], remote.Bytes()[:n*piece]) {
		t.Error("the bytes differ")
	}
}

func TestDeviceReportsAPartialPost(t *testing.T) {
	r := newRig(t)
	local := r.register(t, 0, 4096, AccessLocalWrite)
	a, b := r.pair(t, AccessRemoteRead)
	// Nothing of it completes: the peer is in RESET, so the queue fills.
	check(t, b.Reset())
	wrs := make([]SendWR, 2000)
	for i := range wrs {
		wrs[i] = SendWR{ID: uint64(i), Op: OpRead, Local: []SGE{must(local.SGE(0, 8))(t)}, Remote: Remote{Addr: 4096, Key: 1}}
	}
	posted, err := a.Post(wrs...)
	if !errors.Is(err, ErrQueueFull) || posted < a.cfg.SendWR || posted >= len(wrs) {
		t.Fatalf("posted %d of %d with room for %d: %v", posted, len(wrs), a.cfg.SendWR, err)
	}
	check(t, a.Fail())
	if posted > r.cq.Depth() {
		t.Skipf("the device took %d work requests, more than the queue's %d entries: draining would overrun it", posted, r.cq.Depth())
	}
	seen := map[uint64]bool{}
	for _, c := range r.await(t, posted) {
		if c.Status == StatusSuccess || seen[c.ID] || c.ID >= uint64(posted) {
			t.Errorf("%+v, expected each of the %d posted ones once, with an error", c, posted)
		}
		seen[c.ID] = true
	}
}

func TestDeviceRefusesWhatTheRegionDoesNotAllow(t *testing.T) {
	for _, c := range []struct {
		name   string
		region Access
		qp     Access
		op     Opcode
		reach  int // bytes past the region's end
		want   []Status
	}{
		{"a READ without the right to read", AccessLocalWrite, AccessRemoteRead, OpRead, 0, []Status{StatusRemoteAccess}},
		{"a WRITE without the right to write", AccessLocalWrite | AccessRemoteRead, AccessRemoteRead | AccessRemoteWrite, OpWrite, 0, []Status{StatusRemoteAccess}},
		{"a READ past the end", AccessLocalWrite | AccessRemoteRead, AccessRemoteRead, OpRead, 1, []Status{StatusRemoteAccess}},
		{"a WRITE over a QP for reading", AccessLocalWrite | AccessRemoteWrite, AccessRemoteRead, OpWrite, 0, []Status{StatusRemoteAccess, StatusRemoteInvalid}},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newRig(t)
			local := r.register(t, 0, 8192, AccessLocalWrite)
			remote := r.register(t, 65536, 4096, c.region)
			a, _ := r.pair(t, c.qp)
			fill(remote.Bytes(), 3)
			before := bytes.Clone(remote.Bytes())
			must(a.Post(SendWR{ID: 1, Op: c.op, Local: []SGE{must(local.SGE(0, 4096+c.reach))(t)}, Remote: Remote{remote.Addr(0), remote.RKey()}}))(t)
			got := r.await(t, 1)[0]
			ok := false
			for _, s := range c.want {
				ok = ok || errors.Is(got.Err(), s)
			}
			if !ok {
				t.Errorf("completed with %v, expected %v", got.Err(), c.want)
			}
			if state := must(a.State())(t); state != StateErr {
				t.Errorf("the QP is in %s, expected ERR", state)
			}
			if !bytes.Equal(before, remote.Bytes()) {
				t.Error("the peer's memory changed")
			}
		})
	}
}

func TestDeviceFlushesWhatIsOutstandingOnError(t *testing.T) {
	r := newRig(t)
	local := r.register(t, 0, 4096, AccessLocalWrite)
	_, b := r.pair(t, 0)
	const n = 20
	for i := range n {
		must(b.PostRecv(RecvWR{ID: uint64(i), Local: []SGE{must(local.SGE(0, 64))(t)}}))(t)
	}
	check(t, b.Fail())
	for i, c := range r.await(t, n) {
		if c.Status != StatusFlushed || c.ID != uint64(i) {
			t.Errorf("%+v, expected receive %d flushed", c, i)
		}
	}
}

func TestDeviceReportsAPeerThatDoesNotAnswer(t *testing.T) {
	r := newRig(t)
	r.ack = briefAck
	local := r.register(t, 0, 4096, AccessLocalWrite)
	a, b := r.pair(t, AccessRemoteRead)
	before := must(HWCounters(r.dev.Info().Name, 1))(t)
	check(t, b.Reset())
	start := time.Now()
	check(t, a.PostRead(1, must(local.SGE(0, 64))(t), Remote{Addr: 4096, Key: 1}))
	got := r.await(t, 1)[0]
	if !errors.Is(got.Err(), StatusRetryExceeded) {
		t.Errorf("completed with %v, expected retries exceeded", got.Err())
	}
	const timeout = 4096 * time.Nanosecond << briefAck
	if took := time.Since(start); took < timeout {
		t.Errorf("gave up after %v, before one timeout of %v", took, timeout)
	}
	if r.dev.Info().Driver == "rdma_rxe" {
		const name = "retry_exceeded_err"
		if after := must(HWCounters(r.dev.Info().Name, 1))(t); after[name] != before[name]+1 {
			t.Errorf("%s went from %d to %d", name, before[name], after[name])
		}
	}
}

func TestDeviceWaitParksUntilACompletionComes(t *testing.T) {
	r := newRig(t)
	local := r.register(t, 0, 4096, AccessLocalWrite|AccessRemoteRead)
	a, _ := r.pair(t, AccessRemoteRead)
	start := time.Now()
	ctx, cancel := context.WithDeadline(context.Background(), start.Add(50*time.Millisecond))
	defer cancel()
	buf := make([]Completion, 4)
	if n, err := r.cq.Wait(ctx, buf); n != 0 || !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("waiting for nothing gave %d completions, %v", n, err)
	}
	if took := time.Since(start); took < 50*time.Millisecond {
		t.Errorf("gave up after %v", took)
	}
	for i := range 200 {
		done := make(chan error, 1)
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
			defer cancel()
			n, err := r.cq.Wait(ctx, buf)
			if err == nil && (n != 1 || buf[0].ID != uint64(i)) {
				err = fmt.Errorf("%d completions, the first of %d", n, buf[0].ID)
			}
			done <- err
		}()
		check(t, a.PostRead(uint64(i), must(local.SGE(0, 64))(t), must(local.Remote(64, 64))(t)))
		check(t, <-done)
	}
}

func TestDeviceCloseWakesWaiters(t *testing.T) {
	r := newRig(t)
	cq := must(r.dev.CreateCQ(16, 0))(t)
	waits := make(chan error, 2)
	ctx, cancel := context.WithTimeout(context.Background(), deviceTestTimeout)
	defer cancel()
	for range 2 {
		go func() {
			_, err := cq.Wait(ctx, make([]Completion, 1))
			waits <- err
		}()
	}
	for deadline := time.Now().Add(deviceTestTimeout); len(cq.events.slot) == 0 && time.Now().Before(deadline); {
		time.Sleep(time.Millisecond)
	}
	check(t, cq.Close())
	check(t, cq.Close())
	for range 2 {
		if err := <-waits; !errors.Is(err, ErrClosed) {
			t.Errorf("the waiter got %v, expected closed", err)
		}
	}
	if _, err := cq.Poll(make([]Completion, 1)); !errors.Is(err, ErrClosed) {
		t.Errorf("polling a closed queue: %v", err)
	}
}

func TestDeviceKeepsTheOrderOfTeardown(t *testing.T) {
	r := newRig(t)
	mr := must(r.pd.Register(r.mem, 0, 4096, AccessLocalWrite))(t)
	qp := must(r.pd.CreateQP(QPConfig{SendCQ: r.cq, RecvCQ: r.cq, SendWR: 1, SendSGE: 1}))(t)
	for name, c := range map[string]interface{ Close() error }{"device": r.dev, "PD": r.pd, "CQ": r.cq, "memory": r.mem} {
		if err := c.Close(); !errors.Is(err, ErrChildren) {
			t.Errorf("closing the %s first: %v", name, err)
		} else {
			t.Log(err)
		}
	}
	check(t, qp.Close())
	check(t, mr.Close())
	if _, err := qp.Post(SendWR{}); !errors.Is(err, ErrClosed) {
		t.Errorf("posting to a closed QP: %v", err)
	}
	if err := qp.Fail(); !errors.Is(err, ErrClosed) {
		t.Errorf("changing a closed QP: %v", err)
	}
}

func TestDeviceRefusesQPsThatCouldOverrunTheQueue(t *testing.T) {
	r := newRig(t)
	cq := must(r.dev.CreateCQ(16, 0))(t)
	closeLater(t, cq)
	cfg := QPConfig{SendCQ: cq, RecvCQ: cq, SendWR: cq.Depth() / 2, RecvWR: cq.Depth() - cq.Depth()/2 + 1, SendSGE: 1, RecvSGE: 1}
	if qp, err := r.pd.CreateQP(cfg); err == nil {
		_ = qp.Close()
		t.Fatal("a QP with more work requests than entries was made")
	}
	cfg.RecvWR--
	qp := must(r.pd.CreateQP(cfg))(t)
	check(t, qp.Close())
	qp = must(r.pd.CreateQP(cfg))(t) // its entries came back
	check(t, qp.Close())
}

func TestDeviceErrorsKeepTheirNumbers(t *testing.T) {
	r := newRig(t)
	qp := must(r.pd.CreateQP(QPConfig{SendCQ: r.cq, RecvCQ: r.cq, SendWR: 1, SendSGE: 1}))(t)
	closeLater(t, qp)
	if err := qp.RTS(RTSAttr{Timeout: 14}); !errors.Is(err, unix.EINVAL) {
		t.Errorf("RESET to RTS: %v, expected EINVAL", err)
	}
	if _, e := r.lib.create(r.lib.sym.createCQ, r.dev.ptr, 1<<30, 0, 0, 0); e != unix.EINVAL && e != unix.ENOMEM {
		t.Errorf("a queue of a billion entries: %v", e)
	}
	for _, bad := range []RTSAttr{{Timeout: 0}, {Timeout: 32}, {Timeout: 14, RetryCount: 7}, {Timeout: 14, RNRRetry: 7}, {Timeout: 14, SendPSN: 1 << 24}} {
		if err := qp.RTS(bad); err == nil || errors.Is(err, unix.EINVAL) {
			t.Errorf("%+v: %v, expected a refusal before the kernel's", bad, err)
		}
	}
}
