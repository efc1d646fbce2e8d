// Package compaction schedules the compactions of a Pebble store without polling.
package compaction

import "github.com/cockroachdb/pebble/v2"

// scheduler is Pebble's default scheduler without its ticker.
//
// That ticker checks ten times a second whether the store may run more compactions at once, which
// makes 30 wake-ups a second for the three stores of an idle drive. The limit follows the store's
// backlog, so it is enough to check when a flush or a compaction ends.
//
// Invariant: a compaction waits only while another holds a slot, and the release of a slot starts
// as many waiting compactions as the limit allows.
type scheduler struct {
	*pebble.ConcurrencyLimitScheduler
}

// NewScheduler returns a scheduler for one call of pebble.Open.
func NewScheduler() pebble.CompactionScheduler {
	// Pebble exports no other constructor. This one only leaves out the ticker's goroutine.
	return scheduler{pebble.NewConcurrencyLimitSchedulerWithNoPeriodicGrantingForTest()}
}

// UpdateGetAllowedWithoutPermission is called after a flush. If a slot is free, it takes and
// releases it. The release needs the store's lock, which the caller holds. After the store is
// closed, neither step touches it.
func (s scheduler) UpdateGetAllowedWithoutPermission() {
	go func() {
		if free, slot := s.TrySchedule(); free {
			slot.Done()
		}
	}()
}
