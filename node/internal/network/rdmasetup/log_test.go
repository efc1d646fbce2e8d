package rdmasetup

import (
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/shard"
	"objstore/shard/rdma"
)

func TestLastingPathFailuresWarnAtALimitedRate(t *testing.T) {
	var w pathWarnings
	start := time.Now()
	for _, c := range []struct {
		after  time.Duration
		peer   ident.Node
		reason shard.Reason
		want   bool
	}{
		{0, 2, shard.ReasonConnecting, false},
		{0, 2, shard.ReasonCircuit, true},
		{time.Minute, 2, shard.ReasonCircuit, false},
		{time.Minute, 2, shard.ReasonPeer, true},
		{time.Minute, 3, shard.ReasonCircuit, true},
		{pathWarningEvery, 2, shard.ReasonCircuit, true},
	} {
		if got := w.due(rdma.Event{Kind: "path_failed", Rail: "mlx5_0:1", Peer: c.peer, Reason: c.reason}, start.Add(c.after)); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}
