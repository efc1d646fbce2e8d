package rdma

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/shard"
)

// givesWay is the Caller of a node whose every hello meets one of its peer's.
type givesWay struct{ wire.Caller }

func (c givesWay) Call(ctx context.Context, to ident.Node, m wire.Method, req []byte) ([]byte, error) {
	if m == wire.MethodRDMAHello {
		return nil, oerr.Errorf("test", oerr.InProgress, "node %d is saying hello itself", to)
	}
	return c.Caller.Call(ctx, to, m, req)
}

// secondOnlyAnswers lets node 1 begin every handshake.
func secondOnlyAnswers(id ident.Node, cfg *Config) {
	if id == 2 {
		cfg.Caller = givesWay{cfg.Caller}
	}
}

func TestASideThatOnlyAnswersKnowsThatItsProbesFail(t *testing.T) {
	d := newDouble()
	var warned atomic.Bool
	_, a, b, _ := doublePairOf(t, d, testOptions{config: secondOnlyAnswers, events: func(id ident.Node, e Event) {
		if id == 2 && e.Kind == "path_failed" && e.Reason == shard.ReasonCircuit {
			warned.Store(true)
		}
	}})
	agreed(t, a, b)
	if p, n := firstPath(b), b.fabric.Rails()[0].ConnectFailed; p.Failures != 0 || n != 0 {
		t.Errorf("a handshake that worked left %+v and %d failed connections", p, n)
	}

	d.setFault(func(string, string, uint32) (verbs.Status, bool) { return verbs.StatusRetryExceeded, true })
	a.fabric.paths(2)[0].drop(shard.ReasonTransport, nil)
	testwait.Until(t, "node 2 reports the path", warned.Load)
	if p := firstPath(b); p.State != shard.ReasonCircuit.String() || !strings.Contains(p.Why, "rdma.pull") {
		t.Errorf("node 2 shows %+v, expected an open circuit and the probe's error", p)
	}

	d.setFault(nil)
	agreed(t, a, b)
	if why := firstPath(b).Why; why != "" {
		t.Errorf("the healed path still says %q", why)
	}
}

func TestASideThatOnlyAnswersKnowsWhyItCannotConnect(t *testing.T) {
	_, b := infiniBandHosts([]uint16{0x8012}, []uint16{0x8013}).start(t, testOptions{config: secondOnlyAnswers})
	testwait.Until(t, "node 2 names the setting", func() bool {
		p := firstPath(b)
		return p.State == "peer" && strings.Contains(p.Why, "set OBJ_RDMA_PKEY")
	})
}
