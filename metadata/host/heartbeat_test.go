package host

import (
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// newLeader returns a replica that has just won its election, and has a learner to send heartbeats to.
func newLeader(t *testing.T, cfg *Config) *replica {
	t.Helper()
	check := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	log := raft.NewMemoryStorage()
	check(log.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(1)), Term: new(uint64(1)),
		ConfState: confState([]Member{{Replica: 1}, {Replica: 2, Learner: true}})}}))
	rn, err := raft.NewRawNode(&raft.Config{ID: 1, ElectionTick: cfg.ElectionTicks, HeartbeatTick: cfg.HeartbeatTick,
		Storage: log, MaxSizePerMsg: 1 << 10, MaxInflightMsgs: 1, Logger: raftLogger{}})
	check(err)
	check(rn.Campaign())
	for rn.HasReady() {
		rd := rn.Ready()
		check(log.Append(rd.Entries))
		rn.Advance(rd)
	}
	return &replica{rn: rn, leader: true, term: 1}
}

func TestLeadersSendHeartbeatsInTheSameTicksWheneverTheyWereElected(t *testing.T) {
	for interval := 1; interval <= 3; interval++ {
		for elected := range 2 * interval {
			cfg := &Config{ElectionTicks: 15, HeartbeatTick: interval}
			c, r := newCore(cfg, &metrics{}), newLeader(t, cfg)
			for c.ticks = elected + 1; c.ticks < 40; c.ticks++ {
				r.rn.Tick()
				c.alignHeartbeat(r)
				rd := r.rn.Ready()
				sent := slices.ContainsFunc(rd.Messages, func(m *pb.Message) bool { return m.GetType() == pb.MsgHeartbeat })
				if sent != (c.ticks%interval == 0) {
					t.Fatalf("interval %d, elected after tick %d: heartbeat in tick %d is %t", interval, elected, c.ticks, sent)
				}
				r.rn.Advance(rd)
			}
		}
	}
}
