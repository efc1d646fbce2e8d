package double

import (
	"bytes"
	"testing"

	"objstore/internal/verbs"
)

const lateBytes = 600_000 // several turns of the engine

// lateWrite is a DC WRITE that has completed, and is not visible yet.
type lateWrite struct {
	server, client *side
	dci            *verbs.DCI
	wr             verbs.DCWR
	region         *verbs.MR
}

func writeLate(t *testing.T) *lateWrite {
	t.Helper()
	server, client := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
	w := &lateWrite{server: server, client: client, dci: server.initiator(t), region: must(client.pd.Register(client.mem, 0, lateBytes, remoteAll))(t)}
	later(t, w.region)
	fill(server.mem.Bytes()[:lateBytes], 1)
	inject(t, "late write 0 -1")
	w.wr = verbs.DCWR{Op: verbs.OpWrite, Local: must(server.mr.SGE(0, lateBytes))(t), Remote: must(w.region.Remote(0, lateBytes))(t),
		AH: server.handle(t, client), Target: client.target(t, remoteAll).Num(), Key: testKey}
	check(t, w.dci.Post(w.wr))
	server.expectStatus(t, verbs.StatusSuccess)
	expectVisible(t, server, client, false)
	return w
}

// read reads n bytes of another region than the one that was written.
func (w *lateWrite) read(t *testing.T, dci *verbs.DCI, target uint32, n int) {
	t.Helper()
	wr := w.wr
	wr.Op, wr.Target = verbs.OpRead, target
	wr.Local, wr.Remote = must(w.server.mr.SGE(lateBytes, n))(t), must(w.client.mr.Remote(lateBytes, n))(t)
	check(t, dci.Post(wr))
	w.server.expectStatus(t, verbs.StatusSuccess)
}

func expectVisible(t *testing.T, from, to *side, visible bool) {
	t.Helper()
	want := make([]byte, lateBytes)
	if visible {
		want = from.mem.Bytes()[:lateBytes]
	}
	if !bytes.Equal(to.mem.Bytes()[:lateBytes], want) {
		t.Fatalf("the memory has other bytes than expected with the WRITE visible: %t", visible)
	}
}

func TestOnlyAReadOfItsOwnInitiatorAndTargetOrdersALateWrite(t *testing.T) {
	w := writeLate(t)
	w.read(t, w.server.initiator(t), w.wr.Target, 1)
	w.read(t, w.dci, w.client.target(t, remoteAll).Num(), 1)
	w.read(t, w.dci, w.wr.Target, 0)
	expectVisible(t, w.server, w.client, false)
	w.read(t, w.dci, w.wr.Target, 1)
	expectVisible(t, w.server, w.client, true)

	clear(w.client.mem.Bytes())
	w.read(t, w.dci, w.wr.Target, 1)
	check(t, w.region.Close())
	expectVisible(t, w.server, w.client, false) // it lands only once
}

func TestALateWriteLandsBeforeItsRegionIsDeregistered(t *testing.T) {
	w := writeLate(t)
	check(t, w.dci.Close(), w.region.Close())
	expectVisible(t, w.server, w.client, true)
}

func TestALateWriteLandsWhenItsInitiatorFails(t *testing.T) {
	w := writeLate(t)
	w.wr.Remote.Key++
	check(t, w.dci.Post(w.wr))
	w.server.expectStatus(t, verbs.StatusRemoteAccess)
	expectVisible(t, w.server, w.client, true)
}

func TestAReceiveCompletionOrdersLateWrites(t *testing.T) {
	a, b := rocePair(t, "mlx5_0", "mlx5_1")
	fill(a.mem.Bytes()[:lateBytes], 1)
	inject(t, "late write 0 -1")
	check(t, a.postWrite(0, must(a.mr.SGE(0, lateBytes))(t), must(b.mr.Remote(0, lateBytes))(t)))
	a.expectStatus(t, verbs.StatusSuccess)
	expectVisible(t, a.side, b.side, false)

	must(b.qp.PostRecv(verbs.RecvWR{}))(t)
	must(a.qp.Post(verbs.SendWR{Op: verbs.OpWriteImm, Local: []verbs.SGE{must(a.mr.SGE(0, 1))(t)}, Remote: must(b.mr.Remote(0, 1))(t)}))(t)
	b.expectStatus(t, verbs.StatusSuccess)
	expectVisible(t, a.side, b.side, true)
	a.expectStatus(t, verbs.StatusSuccess)
}

func TestTheReportShowsRelaxedOrdering(t *testing.T) {
	a, b := rocePair(t, "mlx5_0", "mlx5_1")
	for _, optional := range []verbs.Access{0, verbs.AccessRelaxedOrdering} {
		b.mr = must(b.pd.Register(b.mem, 0, 64, remoteAll|optional))(t)
		later(t, b.mr)
		a.expectWrite(t, b, verbs.StatusSuccess)
		if got := lastAccess(t).Relaxed; got != (optional != 0) {
			t.Errorf("with the optional flags %#x, Relaxed is %t", optional, got)
		}
	}
}
