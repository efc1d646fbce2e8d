package host

import (
	"math"
	"slices"

	pb "go.etcd.io/raft/v3/raftpb"
)

// A group must keep writing while one member's drive is full, but every entry would use up that drive's last free bytes,
// which it needs to compact and to delete. Members therefore report Config.Full with each heartbeat response, and the
// leader acts on the level of its majority:
//
//   - Config.Admit is told the lowest level that a majority of the voters does not exceed.
//   - A member at NoRoom is paused while a majority has more room. It gets heartbeats but no entries, and Raft does not
//     see its responses. To Raft it is down, and it catches up in the same way.
//
// Pausing only drops messages, so it cannot affect safety. It ends before the leader could lose its quorum: with levels
// 0, 0 and NoRoom, the third voter resumes half an election timeout after the second falls silent. Group 0 pauses nobody,
// because each node reads the cluster map from its own replica.

// NoRoom is the highest level of Config.Full: the drive has space only for entries that free space.
const NoRoom uint8 = 2

// levelElections is for how many election timeouts a silent member's level counts for Config.Admit. A member that is
// only slow must not make writes fail for lack of space.
const levelElections = 4

// fullness is what a member last said of its drive.
type fullness struct {
	level  uint8
	age    int // in ticks
	paused bool
}

// resetFull starts a term as leader. Members are assumed to have room, but nobody is paused on that assumption.
func (c *core) resetFull(r *replica) {
	clear(r.full)
	for _, m := range r.members {
		r.full[m.Replica] = fullness{age: c.cfg.ElectionTicks}
	}
	c.tickFull(r)
}

// noteFull records the level in a heartbeat response. It reports whether the message must be hidden from Raft.
func (r *replica) noteFull(m *pb.Message, hint uint64) (drop bool) {
	from := m.GetFrom()
	if !r.leader || m.GetTerm() != r.term || r.member(from) == nil {
		return false
	}
	f := r.full[from]
	if m.GetType() == pb.MsgHeartbeatResp {
		f.level, f.age = uint8(min(hint, math.MaxUint8)), 0
		r.full[from] = f
	}
	return f.paused
}

// tickFull ages the members' levels, publishes that of the majority, and decides who is paused.
func (c *core) tickFull(r *replica) {
	r.full[r.id] = fullness{level: c.cfg.Full()}
	var buffer [8]uint8
	levels, withRoom := buffer[:0], 0
	for id, f := range r.full {
		m := r.member(id)
		if m == nil || f.age > levelElections*c.cfg.ElectionTicks {
			delete(r.full, id)
		} else if !m.Learner {
			levels = append(levels, f.level)
			if f.level < NoRoom && f.age <= c.cfg.ElectionTicks/2 {
				withRoom++
			}
		}
	}
	majority := r.voters()/2 + 1
	for id, f := range r.full {
		f.age++
		f.paused = f.level >= NoRoom && withRoom >= majority && id != r.id && r.group != 0
		r.full[id] = f
	}
	slices.Sort(levels)
	if len(levels) > 0 {
		r.shared.full.Store(uint32(levels[min(majority, len(levels))-1]))
	}
}

// describeFull adds the members' levels to a leader's status.
func (r *replica) describeFull(s *GroupStatus) {
	for _, m := range r.members {
		f := r.full[m.Replica]
		if f.level == 0 {
			continue
		}
		if s.Full == nil {
			s.Full = map[uint64]uint8{}
		}
		s.Full[m.Replica] = f.level
		if f.paused {
			s.Paused = append(s.Paused, m.Replica)
		}
	}
}
