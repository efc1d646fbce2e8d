package host

import (
	"fmt"
	"strings"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// StopCause classifies why a replica stopped. Values pass between nodes: append, never reorder.
type StopCause uint8

// The causes of a stop.
const (
	StopNone         StopCause = iota // the replica runs
	StopRemoved                       // it left its group
	StopDamaged                       // its rows differ from the majority's, or its log or state is inconsistent
	StopRolledBack                    // its log lacks entries that it acknowledged
	StopUnknownEntry                  // it met an entry that needs a newer binary; its data is sound
	StopStoreFailed                   // the drive's log or state store failed
)

// Reasons for StopRolledBack.
const (
	logEndsEarly = "log ends before the commit index: entries were lost"
	rolledBack   = "its log lacks entries that it had acknowledged: the drive lost writes or was restored from an old copy"
)

// reconcileCause classifies a reason that reconcile returned.
func reconcileCause(why string) StopCause {
	if why == logEndsEarly {
		return StopRolledBack
	}
	return StopDamaged
}

// applyCause classifies an error from applying an entry.
func applyCause(err error) StopCause {
	if oerr.Is(err, oerr.NotImplemented) {
		return StopUnknownEntry
	}
	return StopDamaged
}

// stopAfterPanic stops a replica for which raft found an invariant broken.
func (c *core) stopAfterPanic(r *replica, p any) {
	// A leader announces a commit index only up to what the follower has acknowledged.
	if strings.HasPrefix(fmt.Sprint(p), "tocommit(") {
		c.condemn(r, StopRolledBack, rolledBack)
		return
	}
	c.stop(r, StopDamaged, recovered(p))
}

// condemn stops a replica and marks it in the log store. It is for faults that the replica could not see itself after a restart.
func (c *core) condemn(r *replica, cause StopCause, why string) {
	if !r.stopped {
		c.out.appends = append(c.out.appends, &appendTask{r: r, condemns: cause, sync: true})
	}
	c.stop(r, cause, why)
}

// condemnedFor returns why the group's replica was condemned.
func (s *logStore) condemnedFor(g ident.Group) (cause StopCause, why string, err error) {
	mark, err := s.get(rolledBackKey(g))
	if mark != nil {
		return StopRolledBack, rolledBack, err
	}
	return StopDamaged, condemned, err
}
