package host

import (
	"fmt"
	"math"
	"slices"
	"testing"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"objstore/internal/test/must"
)

// The leader lease and the start check carry their messages in fields that etcd raft does not use
// there. Nothing promises that, so these tests run the library alone, and fail if an update of it
// gives one of those fields a meaning.

// bareGroup is three voters of the library, without the host. Replica 1 leads.
type bareGroup struct {
	t     *testing.T
	nodes [4]*raft.RawNode // by ID
	logs  [4]*raft.MemoryStorage
	edit  func(*pb.Message) (deliver bool) // sees each message on its way; may be nil
	sent  []*pb.Message                    // copies, as the library made them
	trace []string                         // all that the library has sent or become
}

func newBareGroup(t *testing.T) *bareGroup {
	g := &bareGroup{t: t}
	for id := uint64(1); id <= 3; id++ {
		log := raft.NewMemoryStorage()
		must.Succeed(t, log.ApplySnapshot(&pb.Snapshot{Metadata: &pb.SnapshotMetadata{Index: new(uint64(bootstrapIndex)),
			Term: new(uint64(bootstrapTerm)), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}}}}))
		must.Succeed(t, log.SetHardState(&pb.HardState{Term: new(uint64(bootstrapTerm)), Commit: new(uint64(bootstrapIndex))}))
		node, err := raft.NewRawNode(&raft.Config{ID: id, ElectionTick: 15, HeartbeatTick: 1, Storage: log, Applied: bootstrapIndex,
			MaxSizePerMsg: 1 << 10, MaxInflightMsgs: 4, CheckQuorum: true, PreVote: true, ReadOnlyOption: raft.ReadOnlySafe, Logger: raftLogger{}})
		must.Succeed(t, err)
		g.nodes[id], g.logs[id] = node, log
	}
	must.Succeed(t, g.nodes[1].Campaign())
	g.settle()
	return g
}

// settle delivers messages until there are none.
func (g *bareGroup) settle() {
	for slices.ContainsFunc(g.nodes[1:], (*raft.RawNode).HasReady) {
		for id := 1; id <= 3; id++ {
			ready := g.nodes[id].Ready()
			must.Succeed(g.t, g.logs[id].Append(ready.Entries))
			g.nodes[id].Advance(ready)
			s := g.nodes[id].Status()
			g.trace = append(g.trace, fmt.Sprint(s.GetTerm(), s.GetVote(), s.GetCommit(), s.SoftState, len(ready.ReadStates)))
			for peer := uint64(1); peer <= 3 && s.RaftState == raft.StateLeader; peer++ {
				g.trace = append(g.trace, new(s.Progress[peer]).String())
			}
			for _, m := range ready.Messages {
				g.sent = append(g.sent, proto.CloneOf(m))
				g.trace = append(g.trace, raft.DescribeMessage(m, nil))
				if g.edit == nil || g.edit(m) {
					must.Succeed(g.t, g.nodes[m.GetTo()].Step(m))
				}
			}
		}
	}
}

// of returns the messages of one type, of which there must be some.
func (g *bareGroup) of(typ pb.MessageType) []*pb.Message {
	g.t.Helper()
	found := slices.DeleteFunc(slices.Clone(g.sent), func(m *pb.Message) bool { return m.GetType() != typ })
	if len(found) == 0 {
		g.t.Fatalf("raft sent no %s", typ)
	}
	return found
}

// leaveBehind commits an entry that replica 3 does not get.
func (g *bareGroup) leaveBehind() {
	edit := g.edit
	g.edit = func(m *pb.Message) bool { return m.GetTo() != 3 }
	must.Succeed(g.t, g.nodes[1].Propose([]byte("x")))
	g.settle()
	g.edit = edit
}

// handOver has replica 3 catch up and take over, with a heartbeat and a read on the way.
func (g *bareGroup) handOver() {
	g.leaveBehind()
	g.nodes[1].TransferLeader(3)
	g.settle()
	g.nodes[1].Tick()
	g.nodes[1].ReadIndex([]byte("read"))
	g.settle()
}

// wantIgnored requires that a script goes the same way if a field of some messages is set.
func wantIgnored(t *testing.T, script func(*bareGroup), typ pb.MessageType, set func(m *pb.Message, value uint64)) *bareGroup {
	t.Helper()
	plain := newBareGroup(t)
	script(plain)
	for _, value := range []uint64{1, 2, 3, 100, math.MaxUint64} {
		g := newBareGroup(t)
		g.edit = func(m *pb.Message) bool {
			if m.GetType() == typ {
				set(m, value)
			}
			return true
		}
		script(g)
		if !slices.Equal(g.trace, plain.trace) {
			t.Errorf("raft acts on the value %d in a %s", value, typ)
		}
	}
	return plain
}

func TestRaftLeavesTheRejectHintOfAHeartbeatAnswerToThePromise(t *testing.T) {
	g := wantIgnored(t, (*bareGroup).handOver, pb.MsgHeartbeatResp, func(m *pb.Message, value uint64) { m.RejectHint = &value })
	for _, m := range g.of(pb.MsgHeartbeatResp) {
		if m.GetRejectHint() != 0 {
			t.Errorf("raft sets the hint %d, which a leader would take for a promise", m.GetRejectHint())
		}
	}
}

func TestRaftGivesAContextToTheHeartbeatsOfAReadAndToNoOthers(t *testing.T) {
	g := newBareGroup(t)
	for _, read := range []bool{false, true, false} {
		g.sent = nil
		if read {
			g.nodes[1].ReadIndex([]byte("read"))
		} else {
			g.nodes[1].Tick()
		}
		g.settle()
		for _, m := range g.of(pb.MsgHeartbeat) {
			if (len(m.Context) > 0) != read {
				t.Errorf("with a read: %t, a heartbeat has the context %q", read, m.Context)
			}
		}
	}
}

func TestRaftLeavesTheIndexOfAnOrderToTakeOverToTheLease(t *testing.T) {
	g := wantIgnored(t, (*bareGroup).handOver, pb.MsgTimeoutNow, func(m *pb.Message, value uint64) { m.Index = &value })
	order := g.of(pb.MsgTimeoutNow)[0]
	if order.GetIndex() != 0 {
		t.Errorf("raft sets the index %d", order.GetIndex())
	}
	// sendLease compares the vote requests with the order. The log ends with the no-op and one entry.
	votes := g.of(pb.MsgVote)
	if vote := votes[len(votes)-1]; vote.GetFrom() != 3 || vote.GetTerm() != order.GetTerm()+1 || vote.GetIndex() != bootstrapIndex+2 {
		t.Errorf("the order of term %d is followed by %s", order.GetTerm(), raft.DescribeMessage(vote, nil))
	}
}

func TestRaftMarksTheVotesOfATransferWithTransferContextAndNoOthers(t *testing.T) {
	for _, marked := range []bool{true, false} {
		g := newBareGroup(t)
		for _, m := range slices.Concat(g.of(pb.MsgPreVote), g.of(pb.MsgVote)) {
			if len(m.Context) > 0 {
				t.Errorf("an ordinary %s has the context %q", m.GetType(), m.Context)
			}
		}
		g.sent = nil
		g.edit = func(m *pb.Message) bool {
			if m.GetType() == pb.MsgVote && !marked { // as sendLease does after an outdated order
				m.Context = nil
			}
			return true
		}
		g.handOver()
		for _, m := range g.of(pb.MsgVote) {
			if string(m.Context) != transferContext {
				t.Errorf("the vote request of a transfer has the context %q", m.Context)
			}
		}
		if won := g.nodes[3].Status().RaftState == raft.StateLeader; won != marked {
			t.Errorf("with the context: %t, won against a live leader: %t", marked, won)
		}
	}
}

func TestRaftNeverSendsWhatLooksLikeAStartCheck(t *testing.T) {
	g := newBareGroup(t)
	for _, m := range g.of(pb.MsgPreVote) {
		if m.GetTerm() <= bootstrapTerm {
			t.Errorf("a group's first pre-vote has the term %d", m.GetTerm())
		}
	}
	// Raft rejects an old term, and a short log in the current one, in two different places.
	for _, term := range []uint64{bootstrapTerm, g.nodes[2].Status().GetTerm()} {
		g.sent = nil
		must.Succeed(t, g.nodes[2].Step(&pb.Message{Type: pb.MsgPreVote.Enum(), From: new(uint64(3)), To: new(uint64(2)),
			Term: &term, Context: []byte("nonce")}))
		g.settle()
		if m := g.of(pb.MsgPreVoteResp)[0]; !m.GetReject() || len(m.Context) > 0 {
			t.Errorf("term %d: raft's answer has reject %t and the context %q", term, m.GetReject(), m.Context)
		}
	}
}

func TestRaftTakesOnlyTheTermFromTheAnswerToAStartCheck(t *testing.T) {
	const newer = 9
	answer := func(g *bareGroup) {
		// Replica 3 gets an entry, and does not learn that it is committed.
		edit := g.edit
		g.edit = func(m *pb.Message) bool { return m.GetTo() != 1 }
		must.Succeed(t, g.nodes[1].Propose([]byte("x")))
		g.settle()
		m := &pb.Message{Type: pb.MsgPreVoteResp.Enum(), From: new(uint64(2)), To: new(uint64(3)), Term: new(uint64(newer)), Reject: new(true)}
		if edit != nil {
			edit(m)
		}
		must.Succeed(t, g.nodes[3].Step(m))
		g.settle()
	}
	g := wantIgnored(t, answer, pb.MsgPreVoteResp, func(m *pb.Message, value uint64) {
		term := uint64(bootstrapTerm + 1) // of the entries
		m.Context = []byte("nonce")
		m.Index, m.LogTerm = &value, &term
		m.Commit, m.RejectHint = &value, &term
	})
	if s := g.nodes[3].Status(); s.GetTerm() != newer || s.GetVote() != 0 || s.Lead != 0 {
		t.Errorf("after an answer of term %d, the replica is %v", newer, s)
	}
}
