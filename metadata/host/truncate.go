package host

import (
	"fmt"

	"objstore/internal/ident"
)

// A log is cut below what the state store has flushed, but kept for members that lag:
//
//   - For any member, up to Limits.LogKeepEntries and Limits.LogKeepBytes.
//   - For a member that receives a snapshot or is catching up, for as long as it makes progress. This is a hold.
//
// Each kind gets half of the drive's log budget, divided equally among the groups.
const (
	logBudgetShare   = 4        // the logs take at most 1/4 of the space that would be free without them
	minLogBudget     = 32 << 20 // bytes
	defaultLogBudget = 4 << 30  // bytes, while the free space is unknown
	holdElections    = 10       // election timeouts without progress after which a hold ends

	// The state store is flushed early when that lets a log be cut by this much.
	flushForEntries = 20_000
	flushForBytes   = 32 << 20
)

// hold keeps a leader's log for one member.
type hold struct {
	after     uint64 // the log has to keep the entries after this index
	idleTicks int    // since the member last made progress
}

// setFreeSpace derives the log budget from the drive's free bytes.
func (c *core) setFreeSpace(free uint64) {
	for _, r := range c.order {
		free += r.log.bytes
	}
	c.logBudget = max(free/logBudgetShare, minLogBudget)
}

// entryBytes returns the average size of the log's entries.
func (l *groupLog) entryBytes() uint64 { return l.bytes/max(l.last.index-l.trunc.index, 1) + 1 }

// keepEntries returns how many entries the log keeps for members without a hold.
func (c *core) keepEntries(r *replica) uint64 {
	bytes := min(c.cfg.Limits.LogKeepBytes, c.logBudget/2/uint64(len(c.order)))
	return min(c.cfg.Limits.LogKeepEntries, bytes/r.log.entryBytes())
}

// trackProgress starts, moves or ends the hold for a member whose log matches the leader's up to match. It runs every tick.
func (c *core) trackProgress(r *replica, id, match uint64) {
	advanced := match > r.matches[id]
	r.matches[id] = match
	h, held := r.holds[id]
	switch {
	case r.sending[id]: // a transfer that stalls ends by the sender's timeout
	case match >= h.after && match+c.keepEntries(r)/2 >= r.log.last.index:
		delete(r.holds, id) // it has caught up
	case advanced && match >= r.log.trunc.index:
		r.holds[id] = hold{after: match}
	case held && h.idleTicks < holdElections*c.cfg.ElectionTicks:
		r.holds[id] = hold{h.after, h.idleTicks + 1}
	default:
		delete(r.holds, id)
	}
}

// limitHolds ends the holds that need more than their group's share of the budget.
func (c *core) limitHolds(r *replica) {
	if len(r.holds) == 0 {
		return
	}
	holding := uint64(0)
	for _, other := range c.order {
		if len(other.holds) > 0 && !other.stopped {
			holding++
		}
	}
	share := c.logBudget / 2 / holding
	for id, h := range r.holds {
		if (r.log.last.index-min(h.after, r.log.last.index))*r.log.entryBytes() <= share {
			continue
		}
		delete(r.holds, id)
		if r.sending[id] {
			c.event(EventSnapshotFailed, r, 0, fmt.Sprintf(
				"to %#x: the entries written meanwhile exceed %d MiB, so it will need another snapshot: free space on this drive or write less", id, share>>20))
		}
	}
}

// cuttable returns the index up to which no member needs the log. A follower knows from the leader's heartbeats what
// every member has.
func (c *core) cuttable(r *replica) uint64 {
	last := r.log.last.index
	to := min(max(r.minMatch, last-min(last, c.keepEntries(r))), r.applied.index)
	for _, h := range r.holds {
		to = min(to, h.after)
	}
	return max(to, r.log.trunc.index)
}

// truncate cuts the logs. durable is each group's applied index as of the state store's last flush.
func (c *core) truncate(durable map[ident.Group]uint64) {
	step := min(64, c.cfg.Limits.LogKeepEntries/4+1) // each cut leaves a range tombstone: not for a few entries
	for _, r := range c.order {
		if r.stopped || len(r.held) > 0 || r.resets > 0 { // a cut written behind a reset would put the log's beginning back
			continue
		}
		to := min(c.cuttable(r), durable[r.group], r.log.last.index)
		if n := to - min(to, r.log.trunc.index); n < step && n*r.log.entryBytes() < flushForBytes {
			continue
		}
		term, err := r.log.Term(to)
		if err != nil {
			c.stop(r, StopDamaged, "log: "+err.Error())
			continue
		}
		c.cut(r, entryID{to, term})
	}
}

func (c *core) cut(r *replica, to entryID) {
	l := r.log
	gone := to.index - l.trunc.index
	l.bytes -= l.bytes / (l.last.index - l.trunc.index) * gone
	l.trunc = to
	// The average is too much to subtract if the remaining entries are the larger ones. After an error, the next cut corrects it.
	if stored, err := l.tableBytes(); err == nil {
		l.bytes = max(l.bytes, stored)
	}
	l.evict(to.index, -1)
	c.out.appends = append(c.out.appends, &appendTask{r: r, trunc: &to})
	c.metrics.truncations.Add(1)
	c.event(EventTruncated, r, to.index, "")
}

// logPressure reports whether much of some log only waits for the state store to flush.
func (c *core) logPressure() bool {
	for _, r := range c.order {
		if r.stopped {
			continue
		}
		n := c.cuttable(r) - r.log.trunc.index
		if n > min(c.cfg.Limits.LogKeepEntries, flushForEntries) || n*r.log.entryBytes() > flushForBytes {
			return true
		}
	}
	return false
}
