package host

import "objstore/internal/ident"

// truncate cuts the logs below what the state store has flushed (durable: applied index by group). What every member
// has is not needed by anybody; for the sake of members that lag, more is kept up to the limits. A follower knows what
// every member has from the leader's heartbeats.
func (c *core) truncate(durable map[ident.Group]uint64) {
	l := c.cfg.Limits
	step := min(64, l.LogKeepEntries/4+1) // each cut leaves a range tombstone: not for a few entries
	for _, r := range c.order {
		if r.stopped || len(r.held) > 0 || r.resets > 0 { // a cut written behind a reset would put the log's beginning back
			continue
		}
		n := r.log.last.index - r.log.trunc.index
		if n == 0 {
			continue
		}
		keep := min(n, l.LogKeepEntries)
		if per := r.log.bytes/n + 1; r.log.bytes > l.LogKeepBytes {
			keep = min(keep, l.LogKeepBytes/per)
		}
		to := min(max(r.minMatch, r.log.last.index-keep), durable[r.group], r.applied.index)
		for _, from := range r.holds {
			to = min(to, from)
		}
		if to < r.log.trunc.index+step {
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
	l.evict(to.index, -1)
	c.out.appends = append(c.out.appends, &appendTask{r: r, trunc: &to})
	c.metrics.truncations.Add(1)
	c.event(EventTruncated, r, to.index, "")
}

// logPressure reports whether some log is longer than its limits and waits for the state store to flush.
func (c *core) logPressure() bool {
	for _, r := range c.order {
		if !r.stopped && len(r.holds) == 0 && c.tooMuch(r, r.log.trunc.index, 2) {
			return true
		}
	}
	return false
}

// tooMuch reports whether the log after an index is longer than so many times the limits.
func (c *core) tooMuch(r *replica, after, times uint64) bool {
	l := c.cfg.Limits
	return r.log.bytes > times*l.LogKeepBytes || r.log.last.index > after+times*l.LogKeepEntries
}
