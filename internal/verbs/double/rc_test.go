package double

import (
	"bytes"
	"context"
	"errors"
	"testing"

	"objstore/internal/test/patience"
	"objstore/internal/verbs"
)

func check(t *testing.T, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

// inject sets the fabric's faults until the test ends.
func inject(t *testing.T, lines ...string) {
	t.Helper()
	check(t, SetFaults(Need(t), lines...))
	t.Cleanup(func() { check(t, SetFaults(Need(t))) })
}

func lastAccess(t *testing.T) Access {
	t.Helper()
	all := must(Accesses(Need(t)))(t)
	return all[len(all)-1]
}

func (s *side) expectEvent(t *testing.T, kind verbs.EventType, port int) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience.Limit)
	defer cancel()
	if e := must(s.dev.NextEvent(ctx))(t); e.Type != kind || e.Port != port {
		t.Fatalf("event %v, expected %v on port %d", e, kind, port)
	}
}

func (s *side) expectStatus(t *testing.T, want verbs.Status) {
	t.Helper()
	if got := s.wait(t, 1)[0].Status; got != want {
		t.Fatalf("completion status %q, expected %q", got, want)
	}
}

// rcEnd is one end of an RC connection.
type rcEnd struct {
	*side
	path      verbs.Path
	pkeyIndex int
	qp        *verbs.QP
}

func connect(t *testing.T, a, b *rcEnd) {
	t.Helper()
	for _, e := range []*rcEnd{a, b} {
		e.qp = must(e.pd.CreateQP(verbs.QPConfig{SendCQ: e.cq, RecvCQ: e.cq, SendWR: 8, RecvWR: 4, SendSGE: 2, RecvSGE: 2}))(t)
		later(t, e.qp)
	}
	for e, peer := range map[*rcEnd]*rcEnd{a: b, b: a} {
		check(t, e.qp.Init(verbs.InitAttr{Port: e.path.Port, PKeyIndex: e.pkeyIndex, Access: remoteAll}),
			e.qp.RTR(verbs.RTRAttr{Path: e.path, MTU: e.mtu, DestQPN: peer.qp.Num(), MaxDestRdAtomic: 4, MinRNRTimer: 12}),
			e.qp.RTS(verbs.RTSAttr{Timeout: 8, RetryCount: 1, RNRRetry: 1, MaxRdAtomic: 4}))
	}
}

func rocePair(t *testing.T, from, to string) (a, b *rcEnd) {
	t.Helper()
	a, b = &rcEnd{side: open(t, from, remoteAll)}, &rcEnd{side: open(t, to, remoteAll)}
	a.path = verbs.Path{Port: 1, Global: true, GIDIndex: a.gid.Index, DGID: b.gid.GID}
	b.path = verbs.Path{Port: 1, Global: true, GIDIndex: b.gid.Index, DGID: a.gid.GID}
	connect(t, a, b)
	return a, b
}

func (e *rcEnd) expectWrite(t *testing.T, to *rcEnd, want verbs.Status) {
	t.Helper()
	check(t, e.postWrite(0, must(e.mr.SGE(0, 64))(t), must(to.mr.Remote(0, 64))(t)))
	e.expectStatus(t, want)
}

func TestSendsGatherAndScatterWhileTheRingsWrap(t *testing.T) {
	a, b := rocePair(t, "mlx5_0", "mlx5_1")
	const n = 300_000
	gather := []verbs.SGE{must(a.mr.SGE(0, 7))(t), must(a.mr.SGE(7, n-7))(t)}
	scatter := []verbs.SGE{must(b.mr.SGE(n, 100))(t), must(b.mr.SGE(0, n))(t)}
	for i := range uint32(300) {
		sent, received := a.mem.Bytes()[:n], b.mem.Bytes()
		fill(sent[:200], byte(i))
		fill(sent[n-200:], byte(i))
		must(b.qp.PostRecv(verbs.RecvWR{ID: uint64(i), Local: scatter}))(t)
		must(a.qp.Post(verbs.SendWR{Op: verbs.OpSendImm, Imm: i, Local: gather}))(t)
		a.expectStatus(t, verbs.StatusSuccess)
		if c := b.wait(t, 1)[0]; c.ID != uint64(i) || c.Imm != i || c.Bytes != n || c.Op != verbs.CompletedRecv {
			t.Fatalf("receive %d: %+v", i, c)
		}
		if !bytes.Equal(received[n:n+100], sent[:100]) || !bytes.Equal(received[:n-100], sent[100:]) {
			t.Fatalf("receive %d has the wrong bytes", i)
		}
	}
}

func TestASendNeedsAReceiveThatFits(t *testing.T) {
	a, _ := rocePair(t, "mlx5_0", "mlx5_1")
	must(a.qp.Post(verbs.SendWR{Op: verbs.OpSend, Local: []verbs.SGE{must(a.mr.SGE(0, 9))(t)}}))(t)
	a.expectStatus(t, verbs.StatusRNRRetryExceeded)

	a, b := rocePair(t, "mlx5_0", "mlx5_1")
	short := verbs.RecvWR{Local: []verbs.SGE{must(b.mr.SGE(0, 8))(t)}}
	must(b.qp.PostRecv(short, short))(t)
	must(a.qp.Post(verbs.SendWR{Op: verbs.OpSend, Local: []verbs.SGE{must(a.mr.SGE(0, 9))(t)}}))(t)
	a.expectStatus(t, verbs.StatusRemoteInvalid)
	b.expectStatus(t, verbs.StatusLocalLength)
	b.expectStatus(t, verbs.StatusFlushed)
}

func TestAnAccessErrorFailsTheRCResponder(t *testing.T) {
	for _, readEvent := range []bool{true, false} { // closing the QP must not hang either way
		a, b := rocePair(t, "mlx5_0", "mlx5_1")
		must(b.qp.PostRecv(verbs.RecvWR{}))(t)
		a.expectWrite(t, a, verbs.StatusRemoteAccess)
		b.expectStatus(t, verbs.StatusFlushed)
		if readEvent {
			b.expectEvent(t, verbs.EventQPAccessError, 0)
		}
	}
}

func TestLoopbackHasItsOwnFaultsAndReport(t *testing.T) {
	dir := Need(t)
	accesses := len(must(Accesses(dir))(t))
	loopbacks := len(must(Loopbacks(dir))(t))
	connects := len(must(Connects(dir))(t))
	a, b := rocePair(t, "mlx5_0", "mlx5_0")
	inject(t, "error any 11 -1", "error dc-loopback 11 -1")
	a.expectWrite(t, b, verbs.StatusSuccess)
	inject(t, "error loopback 11 -1")
	a.expectWrite(t, b, verbs.StatusRemoteOperation)
	if n, m := len(must(Accesses(dir))(t))-accesses, len(must(Loopbacks(dir))(t))-loopbacks; n != 0 || m != 2 {
		t.Errorf("%d accesses and %d loopbacks, expected 0 and 2", n, m)
	}
	if got := must(Connects(dir))(t)[connects:]; len(got) != 2 || !got[0].Loopback || got[0].PeerQP != got[1].Local.QP {
		t.Errorf("connects: %+v", got)
	}
}

func (e *rcEnd) postWrite(id uint64, local verbs.SGE, remote verbs.Remote) error {
	_, err := e.qp.Post(verbs.SendWR{ID: id, Op: verbs.OpWrite, Local: []verbs.SGE{local}, Remote: remote})
	return err
}
