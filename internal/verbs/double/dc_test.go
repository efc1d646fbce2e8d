package double

import (
	"bytes"
	"context"
	"errors"
	"net/netip"
	"os"
	"testing"

	"objstore/internal/test/patience"
	"objstore/internal/verbs"
)

const testKey = 0xffeeddcc

func TestMain(m *testing.M) {
	os.Exit(Main(m, "mlx5_0@10.77.0.1,mlx5_1@10.77.0.2,mlx5_2@10.77.0.3/1024,rxe0@10.77.0.4,"+
		"dual@10.1.0.1%lo+fd00::1/numa=1/rate=400,dual:2@10.2.0.1,bare@/down/nodc,"+
		"ib0@/lid=5/pkeys=0x7fff+0x8012,ib1@/lid=6/pkeys=0x7fff+0x0012+0xffff,ib2@/lid=7/grh,"+
		"far0@/lid=5/fabric=1,far1@/lid=6/fabric=1,connectx@10.77.0.5/firmware"))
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

func later(t testing.TB, c interface{ Close() error }) {
	t.Cleanup(func() {
		if err := c.Close(); err != nil {
			t.Errorf("%T: %v", c, err)
		}
	})
}

// side is an open device with a region of 4 MiB.
type side struct {
	lib    *verbs.Library
	direct *verbs.Direct
	dev    *verbs.Device
	pd     *verbs.PD
	cq     *verbs.CQ
	mem    *verbs.Memory
	mr     *verbs.MR
	gid    verbs.GIDEntry
	mtu    verbs.MTU
}

func open(t *testing.T, device string, access verbs.Access) *side {
	t.Helper()
	Need(t)
	s := &side{lib: must(verbs.Load())(t)}
	s.direct = must(s.lib.Direct())(t)
	s.dev = must(s.lib.Open(device))(t)
	later(t, s.dev)
	s.pd = must(s.dev.AllocPD())(t)
	later(t, s.pd)
	s.cq = must(s.dev.CreateCQ(64, 0))(t)
	later(t, s.cq)
	s.mem = must(verbs.NewMemory(verbs.MemoryConfig{Size: 4 << 20, NUMANode: -1}))(t)
	later(t, s.mem)
	s.mr = must(s.pd.Register(s.mem, 0, 4<<20, access))(t)
	later(t, s.mr)
	port := must(s.dev.Port(1))(t)
	s.mtu = port.ActiveMTU
	for _, e := range must(s.dev.GIDs(1))(t) {
		if e.Type == verbs.GIDTypeRoCEv2 {
			s.gid = e
		}
	}
	return s
}

const remoteAll = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead

func (s *side) target(t *testing.T, access verbs.Access) *verbs.DCT {
	t.Helper()
	d := must(s.direct.CreateDCT(s.pd, verbs.DCTConfig{CQ: s.cq, Access: access, Key: testKey, MTU: s.mtu,
		Path: verbs.Path{Port: 1, GIDIndex: s.gid.Index, Global: true}}))(t)
	later(t, d)
	return d
}

func (s *side) attr() verbs.DCIAttr {
	return verbs.DCIAttr{Port: 1, GIDIndex: s.gid.Index, Global: true, MTU: s.mtu, Timeout: 10, RetryCount: 2, RNRRetry: 6, MaxRdAtomic: 16}
}

func (s *side) initiator(t *testing.T) *verbs.DCI {
	t.Helper()
	d := must(s.direct.CreateDCI(s.pd, verbs.DCIConfig{CQ: s.cq, SendWR: 16, SendSGE: 1}))(t)
	later(t, d)
	if err := d.Start(s.attr()); err != nil {
		t.Fatal(err)
	}
	return d
}

func (s *side) handle(t *testing.T, to *side) *verbs.AH {
	t.Helper()
	ah := must(s.direct.CreateAH(s.pd, verbs.Path{Port: 1, GIDIndex: s.gid.Index, DGID: to.gid.GID, Global: true}))(t)
	later(t, ah)
	return ah
}

func (s *side) wait(t *testing.T, n int) []verbs.Completion {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience.Limit)
	defer cancel()
	var out []verbs.Completion
	for len(out) < n {
		buf := make([]verbs.Completion, n-len(out))
		got, err := s.cq.Wait(ctx, buf)
		if err != nil {
			t.Fatalf("after %d of %d completions: %v", len(out), n, err)
		}
		out = append(out, buf[:got]...)
	}
	return out
}

func fill(b []byte, seed byte) {
	for i := range b {
		b[i] = byte(i)*7 + seed
	}
}

func TestAnInitiatorReadsAndWritesATargetsMemory(t *testing.T) {
	server, client := open(t, "mlx5_0", verbs.AccessLocalWrite), open(t, "mlx5_1", remoteAll)
	dct, dci, ah := client.target(t, remoteAll), server.initiator(t), server.handle(t, client)
	if dct.Num() == 0 {
		t.Error("the target has no number after RTR")
	}
	fill(client.mem.Bytes(), 1)
	const n = 1 << 20
	wr := verbs.DCWR{ID: 7, Op: verbs.OpRead, Local: must(server.mr.SGE(0, n))(t), Remote: must(client.mr.Remote(n, n))(t), AH: ah, Target: dct.Num(), Key: testKey}
	if err := dci.Post(wr); err != nil {
		t.Fatal(err)
	}
	if c := server.wait(t, 1)[0]; c.Err() != nil || c.ID != 7 || c.QPN != dci.Num() {
		t.Fatalf("%+v: %v", c, c.Err())
	}
	if !bytes.Equal(server.mem.Bytes()[:n], client.mem.Bytes()[n:2*n]) {
		t.Error("what was read is not what the client has")
	}
	fill(server.mem.Bytes()[:n], 99)
	wr.Op, wr.ID = verbs.OpWrite, 8
	second := wr
	second.ID, second.Remote = 9, must(client.mr.Remote(3*n, n))(t)
	if err := dci.Post(wr, second); err != nil {
		t.Fatal(err)
	}
	if c := server.wait(t, 2); c[0].ID != 8 || c[1].ID != 9 || c[0].Err() != nil || c[1].Err() != nil {
		t.Fatalf("%+v", c)
	}
	if !bytes.Equal(server.mem.Bytes()[:n], client.mem.Bytes()[n:2*n]) || !bytes.Equal(server.mem.Bytes()[:n], client.mem.Bytes()[3*n:]) {
		t.Error("the client does not have what was written")
	}
}

func TestWhatHardwareRefusesIsRefused(t *testing.T) {
	server, client := open(t, "mlx5_0", verbs.AccessLocalWrite), open(t, "mlx5_1", remoteAll)
	other := open(t, "mlx5_2", remoteAll)
	readable := must(client.pd.Register(client.mem, 0, 4096, verbs.AccessRemoteRead))(t)
	later(t, readable)
	gone := must(client.pd.Register(client.mem, 0, 4096, remoteAll))(t)
	goneKey := gone.RKey()
	if err := gone.Close(); err != nil {
		t.Fatal(err)
	}
	dct, writeOnly, small := client.target(t, remoteAll), client.target(t, verbs.AccessRemoteWrite), other.target(t, remoteAll)
	dci, ah, otherAH := server.initiator(t), server.handle(t, client), server.handle(t, other)
	good := verbs.DCWR{Op: verbs.OpWrite, Local: must(server.mr.SGE(0, 64))(t), Remote: must(client.mr.Remote(4<<20-64, 64))(t), AH: ah, Target: dct.Num(), Key: testKey}
	fill(server.mem.Bytes(), 3)
	for _, c := range []struct {
		name   string
		change func(w *verbs.DCWR)
		want   verbs.Status
	}{
		{"nothing wrong", func(*verbs.DCWR) {}, verbs.StatusSuccess},
		{"one byte past the region", func(w *verbs.DCWR) { w.Remote.Addr++ }, verbs.StatusRemoteAccess},
		{"a region of another key", func(w *verbs.DCWR) { w.Remote.Key++ }, verbs.StatusRemoteAccess},
		{"a region that is gone", func(w *verbs.DCWR) { w.Remote.Key, w.Remote.Addr = goneKey, client.mr.Addr(0) }, verbs.StatusRemoteAccess},
		{"a region without remote write", func(w *verbs.DCWR) { w.Remote = verbs.Remote{Addr: client.mr.Addr(0), Key: readable.RKey()} }, verbs.StatusRemoteAccess},
		{"this side's own region", func(w *verbs.DCWR) { w.Remote = verbs.Remote{Addr: server.mr.Addr(0), Key: server.mr.RKey()} }, verbs.StatusRemoteAccess},
		{"another DC key", func(w *verbs.DCWR) { w.Key = 1 }, verbs.StatusRetryExceeded},
		{"no such target", func(w *verbs.DCWR) { w.Target = 0x7fffff }, verbs.StatusRetryExceeded},
		{"a target at another address", func(w *verbs.DCWR) { w.AH = otherAH }, verbs.StatusRetryExceeded},
		{"READ of a target that only takes WRITEs", func(w *verbs.DCWR) { w.Op, w.Target = verbs.OpRead, writeOnly.Num() }, verbs.StatusRemoteInvalid},
		{"a local key that is none", func(w *verbs.DCWR) { w.Local.Key++ }, verbs.StatusLocalProtection},
		{"READ over a path of another MTU", func(w *verbs.DCWR) {
			w.Op, w.AH, w.Target, w.Remote = verbs.OpRead, otherAH, small.Num(), must(other.mr.Remote(0, 4096))(t)
			w.Local = must(server.mr.SGE(0, 4096))(t)
		}, verbs.StatusRemoteInvalid},
	} {
		w := good
		c.change(&w)
		behind := good
		behind.ID = 1
		if err := dci.Post(w, behind); err != nil {
			t.Fatalf("%s: %v", c.name, err)
		}
		got := server.wait(t, 2)
		if got[0].Status != c.want {
			t.Errorf("%s: %v, expected %v", c.name, got[0].Status, c.want)
		}
		if c.want == verbs.StatusSuccess {
			continue
		}
		if got[1].Status != verbs.StatusFlushed {
			t.Errorf("%s: what was behind it ended with %v, expected flushed", c.name, got[1].Status)
		}
		if s := must(dci.State())(t); s != verbs.StateErr {
			t.Errorf("%s: the initiator is in %v, expected ERR", c.name, s)
		}
		if err := errors.Join(dci.Reset(), dci.Start(server.attr())); err != nil {
			t.Fatal(err)
		}
	}
}

func TestWritesOverAPathOfAnotherMTUSucceedAndDeliverNothing(t *testing.T) {
	server, client := open(t, "mlx5_0", verbs.AccessLocalWrite), open(t, "mlx5_2", remoteAll)
	dct, dci, ah := client.target(t, remoteAll), server.initiator(t), server.handle(t, client)
	fill(server.mem.Bytes(), 3)
	if err := dci.Post(verbs.DCWR{Op: verbs.OpWrite, Local: must(server.mr.SGE(0, 4096))(t), Remote: must(client.mr.Remote(0, 4096))(t), AH: ah, Target: dct.Num(), Key: testKey}); err != nil {
		t.Fatal(err)
	}
	if c := server.wait(t, 1)[0]; c.Err() != nil {
		t.Errorf("%v", c.Err())
	}
	if len(bytes.TrimLeft(client.mem.Bytes(), "\x00")) > 0 {
		t.Error("something arrived")
	}
	if err := dci.Post(verbs.DCWR{Op: verbs.OpWrite, Local: must(server.mr.SGE(0, 256))(t), Remote: must(client.mr.Remote(0, 256))(t), AH: ah, Target: dct.Num(), Key: testKey}); err != nil {
		t.Fatal(err)
	}
	if c := server.wait(t, 1)[0]; c.Err() != nil || !bytes.Equal(client.mem.Bytes()[:256], server.mem.Bytes()[:256]) {
		t.Errorf("what fits one packet of either MTU did not arrive: %v", c.Err())
	}
}

func TestAFailedInitiatorTouchesNothingAndFlushesInOrder(t *testing.T) {
	dir := Need(t)
	server, client := open(t, "mlx5_0", verbs.AccessLocalWrite), open(t, "mlx5_1", remoteAll)
	dct, dci, ah := client.target(t, remoteAll), server.initiator(t), server.handle(t, client)
	if err := SetFaults(dir, "delay write 60000 -1"); err != nil {
		t.Fatal(err)
	}
	defer SetFaults(dir)
	fill(server.mem.Bytes(), 3)
	w := verbs.DCWR{Op: verbs.OpWrite, Local: must(server.mr.SGE(0, 4096))(t), Remote: must(client.mr.Remote(0, 4096))(t), AH: ah, Target: dct.Num(), Key: testKey}
	next := w
	next.ID = 1
	if err := dci.Post(w, next); err != nil {
		t.Fatal(err)
	}
	if err := dci.Fail(); err != nil {
		t.Fatal(err)
	}
	next.ID = 2
	if err := dci.Post(next); err != nil {
		t.Fatal(err)
	}
	for i, c := range server.wait(t, 3) {
		if c.ID != uint64(i) || c.Status != verbs.StatusFlushed {
			t.Errorf("completion %d is %d %v, expected %d flushed", i, c.ID, c.Status, i)
		}
	}
	if len(bytes.TrimLeft(client.mem.Bytes(), "\x00")) > 0 {
		t.Error("a write arrived although the initiator was stopped before")
	}
	if err := dci.Start(server.attr()); err == nil {
		t.Error("an initiator went from ERR to INIT without a reset")
	}
}

func TestTheReportNamesEveryAccess(t *testing.T) {
	dir := Need(t)
	server, client := open(t, "mlx5_0", verbs.AccessLocalWrite), open(t, "mlx5_1", remoteAll)
	dct, dci, ah := client.target(t, remoteAll), server.initiator(t), server.handle(t, client)
	remote := must(client.mr.Remote(128, 512))(t)
	if err := dci.Post(verbs.DCWR{Op: verbs.OpRead, Local: must(server.mr.SGE(0, 512))(t), Remote: remote, AH: ah, Target: dct.Num(), Key: testKey}); err != nil {
		t.Fatal(err)
	}
	server.wait(t, 1)
	all := must(Accesses(dir))(t)
	want := Access{Op: "read", By: os.Getpid(), Of: os.Getpid(), Target: dct.Num(), RKey: uint32(remote.Key), Addr: remote.Addr, Bytes: 512, Transport: "dc",
		Requester: Endpoint{Device: "mlx5_0", Port: 1, QP: dci.Num(), GID: netip.MustParseAddr("10.77.0.1"), PKey: 0xffff, GRH: true, Reads: 16},
		Responder: Endpoint{Device: "mlx5_1", Port: 1, QP: dct.Num(), GID: netip.MustParseAddr("10.77.0.2"), PKey: 0xffff, GRH: true}}
	got := all[len(all)-1]
	if got.Copy <= 0 || got.CPU < got.Copy {
		t.Errorf("moving took %s of the thread's %s", got.Copy, got.CPU)
	}
	if got.Copy, got.CPU = 0, 0; got != want {
		t.Errorf("reported %+v, expected %+v", got, want)
	}
}

func TestOnlyTheVendorsDevicesHaveDC(t *testing.T) {
	s := open(t, "mlx5_0", verbs.AccessLocalWrite)
	if !s.direct.Supported(s.dev) {
		t.Error("mlx5_0 is not supported")
	}
	other := must(s.lib.Open("rxe0"))(t)
	later(t, other)
	if s.direct.Supported(other) {
		t.Error("rxe0 is supported")
	}
}
