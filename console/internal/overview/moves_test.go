package overview

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"objstore/admin"
)

func TestMoves(t *testing.T) {
	due := func(i *admin.Info) {
		stopNode(i, 1)
		i.Drives[0].RebuildAt, i.Repair.Incomplete = i.Time.Add(29*time.Minute), true
	}
	drain := func(i *admin.Info) { i.Drives[0].Mode = "drain" }
	for _, c := range []struct {
		change    func(*admin.Info)
		rebalance *admin.Rebalance
		want      string
	}{
		{func(*admin.Info) {}, nil, ""},
		{func(i *admin.Info) {
			drain(i)
			i.Drives[0].Unplaced = true
		}, nil, ""},
		{func(i *admin.Info) { i.Repair.Pending, i.FullRedundancy = 9, &admin.Estimate{ETASeconds: 600} }, nil,
			"Rebuild|Repairing||[{Full redundancy In about 10 min} {Pending repairs 9} {Lost shards 0}]|"},
		{func(i *admin.Info) { i.Repair.Pending = 1200 }, nil, "Rebuild|Repairing||[{Pending repairs 1,200} {Lost shards 0}]|"},
		{func(i *admin.Info) { i.Repair = admin.RepairInfo{Lost: 2} }, nil, "Rebuild|Data lost||[{Pending repairs Unknown} {Lost shards At least 2}]|"},
		{due, nil, "Rebuild|Waiting||[{Automatic rebuild Starts in 29 min} {Pending repairs None queued} {Lost shards 0}]|"},
		{func(i *admin.Info) {
			due(i)
			i.Holds = []admin.MoveHold{{Rebuild: true, Drives: []uint32{1}, Message: "no spare node"}}
		}, nil, "Rebuild|Blocked||[{Pending repairs None queued} {Lost shards 0}]|"},
		{drain, &admin.Rebalance{State: admin.RebalanceMoving, MovedBytes: gib, RemainingBytes: 3 * gib, BytesPerSecond: 1 << 20, ETASeconds: 3072,
			Moves: []admin.MoveCount{{Reason: "drain", Started: 2, Queued: 5}}},
			"Rebalance|Moving|1.0 GiB of about 4.0 GiB moved (25%)|" +
				"[{Time left About 51 min} {Speed 1.0 MiB/s} {Moves left 7 to drain} {Pending repairs 0} {Lost shards 0}]|"},
		{drain, &admin.Rebalance{State: admin.RebalancePaused, Moves: []admin.MoveCount{{Reason: "drain", Queued: 5}}, Holds: []string{"no space"}},
			"Rebalance|Paused||[{Time left Unknown} {Speed 0 B/s} {Moves left 5 to drain} {Pending repairs 0} {Lost shards 0}]|No space."},
		{drain, nil, "Rebalance|Progress unknown||[{Pending repairs 0} {Lost shards 0}]|Denied."},
	} {
		info, got := testInfo(5, 1), ""
		c.change(info)
		if m := newMoves(info, c.rebalance, "Denied."); m != nil {
			got = fmt.Sprintf("%s|%s|%s|%v|%s", m.Title, m.State.Text, m.Amount, m.Facts, strings.Join(m.Notes, ""))
		}
		if got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
