package host

import (
	"bytes"
	"encoding/binary"

	pb "go.etcd.io/raft/v3/raftpb"
)

// The phases of a start check, in election timeouts.
const (
	answerElections  = 2 // a voter that has not answered by then counts as down
	longestElections = 8 // the voter with the longest log has had time to win by then
)

// startCheck keeps a replica that was restored from an old copy from helping to lose entries.
//
// Say A and B acknowledged an entry while C was down, and B is then restored from a snapshot. B and
// C are a majority, and can elect a leader that overwrites the entry on A. B cannot tell a restore
// from a restart, so after every start it asks the other voters for their terms and logs, and acts
// as if it had promised all that they report:
//
//   - It follows no leader until enough voters have answered to reveal a newer one.
//   - It neither votes nor campaigns until all have answered, and never votes in a reported term.
//   - It supports no candidate, itself included, whose log is behind a reported one.
//
// The check must not block a group whose replicas are all intact. So it waits for a silent voter,
// and for a voter whose extra entries may be uncommitted, only for a limited time. The rule for
// committed entries needs no limit, because Raft never elects a candidate that lacks one.
//
// No check can help if every voter that has the entry stays silent. To B and C, that looks like a
// cold start after the loss of A, which must work. The first rule also allows for only one restored
// replica, and a replica asks only the voters that it knows.
//
// Peers could instead remember how far each replica got. But only A has seen B advance, so B would
// still have to wait for A. That would also add a stored format, and after a restore of the whole
// cluster it would disqualify all but the newest replica of each group.
//
// The zero value allows everything. docs/protocols.md#restored-replicas states the guarantee.
type startCheck struct {
	nonce    []byte          // identifies the answers to this start
	answered map[uint64]bool // by replica; nil when no more answers are wanted
	replay   uint64          // the member list may be old until this entry is applied
	ticks    int             // counted only while an election is possible
	wanted   bool            // another replica leads or campaigns, so our member list may be old

	term      uint64  // the highest reported
	committed entryID // the newest entry known to be committed, here or on a voter that answered
	longest   entryID // the most up-to-date last entry reported
}

// behind orders entries as a Raft election orders the logs that end with them.
func (e entryID) behind(o entryID) bool {
	return e.term < o.term || (e.term == o.term && e.index < o.index)
}

func newest(a, b entryID) entryID {
	if a.behind(b) {
		return b
	}
	return a
}

// beginStartCheck is called for a replica that existed before its host was opened.
func (c *core) beginStartCheck(r *replica) {
	if r.stopped {
		return
	}
	r.check = startCheck{
		nonce:    binary.LittleEndian.AppendUint64(nil, c.nextNonce()),
		answered: map[uint64]bool{r.id: true},
		replay:   r.hs.commit,
	}
	c.promise(r)
	// The applied index may be much older, until the log is replayed. Raft reports a failed read.
	if term, err := r.log.Term(r.hs.commit); err == nil {
		r.check.committed = entryID{r.hs.commit, term}
	}
}

// silentVoters counts the voters that have not answered.
func (r *replica) silentVoters() (n int) {
	for _, m := range r.members {
		if !m.Learner && !r.check.answered[m.Replica] {
			n++
		}
	}
	return n
}

// tickStartCheck repeats the question to the voters that have not answered.
func (c *core) tickStartCheck(r *replica) {
	k := &r.check
	if k.answered == nil {
		return
	}
	// In a cold start, a replica may be alone for minutes. That must not use up its time.
	if silent := r.silentVoters(); k.wanted || 2*silent < r.voters() {
		k.ticks++
		if k.ticks == answerElections*c.cfg.ElectionTicks && silent > 0 && r.lead == 0 {
			r.sinceLeader, r.campaigns = c.cfg.ElectionTicks, 0 // its campaigns so far were held back
		}
	}
	if k.ticks >= longestElections*c.cfg.ElectionTicks {
		k.answered, k.longest = nil, entryID{}
		return
	}
	for _, m := range r.members {
		if m.Learner || k.answered[m.Replica] {
			continue
		}
		// No real pre-vote has this term.
		c.out.msgs = append(c.out.msgs, outMsg{node: m.Node, group: r.group, r: r, m: &pb.Message{
			Type: pb.MsgPreVote.Enum(), To: new(m.Replica), From: new(r.id),
			Term: new(uint64(bootstrapTerm)), Context: k.nonce,
		}})
	}
}

// stepStartCheck handles questions and answers. It reports whether m goes on to raft.
func (c *core) stepStartCheck(r *replica, m *pb.Message) bool {
	k := &r.check
	switch t := m.GetType(); {
	case t == pb.MsgPreVote && m.GetTerm() == bootstrapTerm:
		committed := newest(r.applied, k.committed)
		c.send(r, &pb.Message{
			Type: pb.MsgPreVoteResp.Enum(), To: m.From, From: new(r.id), Reject: new(true),
			Term: new(max(r.term, bootstrapTerm)), Context: m.Context,
			Index: new(r.log.last.index), LogTerm: new(r.log.last.term),
			Commit: new(committed.index), RejectHint: new(committed.term),
		})
		return false
	case t == pb.MsgPreVoteResp && m.GetReject():
		if k.answered != nil && bytes.Equal(m.Context, k.nonce) {
			if !k.answered[m.GetFrom()] {
				c.promise(r)
			}
			k.answered[m.GetFrom()] = true
			k.term = max(k.term, m.GetTerm())
			k.longest = newest(k.longest, entryID{m.GetIndex(), m.GetLogTerm()})
			k.committed = newest(k.committed, entryID{m.GetCommit(), m.GetRejectHint()})
		}
		return len(m.Context) == 0 || m.GetTerm() > r.term // an answer only passes on its term
	case t == pb.MsgPreVote && m.GetTerm() <= k.term:
		// Pre-votes raise no term, so without a rejection the candidate would ask for this one forever.
		k.wanted = true
		c.send(r, &pb.Message{
			Type: pb.MsgPreVoteResp.Enum(), To: m.From, From: new(r.id), Reject: new(true), Term: new(k.term),
		})
		return false
	case t == pb.MsgPreVote || t == pb.MsgVote:
		k.wanted = true
		return c.maySupport(r, m.GetTerm(), entryID{m.GetIndex(), m.GetLogTerm()})
	case t == pb.MsgTimeoutNow:
		return c.maySupport(r, m.GetTerm()+1, r.log.last)
	case t == pb.MsgApp || t == pb.MsgHeartbeat:
		k.wanted = true
		return c.mayFollow(r)
	}
	return true
}

func (c *core) awaitsAnswers(r *replica) bool {
	return r.check.answered != nil && r.check.ticks < answerElections*c.cfg.ElectionTicks
}

// mayFollow reports whether the silent voters are too few to have elected a leader with this
// replica's forgotten vote.
func (c *core) mayFollow(r *replica) bool {
	if !c.awaitsAnswers(r) {
		return true
	}
	voters := r.voters()
	if m := r.member(r.id); m == nil || m.Learner {
		voters++ // it may have been promoted since
	}
	return r.silentVoters() < max(voters/2, 1)
}

// maySupport reports whether the replica may vote for, or be, a candidate whose log ends with last.
func (c *core) maySupport(r *replica, term uint64, last entryID) bool {
	k := &r.check
	if c.awaitsAnswers(r) && (r.silentVoters() > 0 || r.applied.index < k.replay) {
		return false
	}
	return term > k.term && !last.behind(k.committed) && !last.behind(k.longest)
}

// overwritten is why a replica stops when a start check elsewhere has not prevented a loss.
const overwritten = "the leader lacks entries that this replica had committed: acknowledged writes were lost, " +
	"probably because another node was started from a snapshot or a copy while this one was away"

// contradicts reports whether a current leader has another entry at the applied index. Raft would
// reject that leader's appends forever, without a word.
func (r *replica) contradicts(m *pb.Message) bool {
	return m.GetType() == pb.MsgApp && m.GetTerm() >= r.term &&
		m.GetIndex() == r.applied.index && m.GetLogTerm() != r.applied.term
}
