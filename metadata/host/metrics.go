package host

import (
	"sync/atomic"
	"time"
)

type metrics struct {
	proposals, applied, readRounds, leasedReads, elections atomic.Uint64
	logBytes, logBatches, syncs, syncNanos                 atomic.Uint64
	rejected                                               atomic.Uint64
	snapshotsOut, snapshotsIn, truncations                 atomic.Uint64
	waitTicks                                              atomic.Int64 // of the oldest write or apply in flight
}

func (m *metrics) sync(d time.Duration) {
	m.syncs.Add(1)
	m.syncNanos.Add(uint64(d))
}

// Metrics are counters since the start.
type Metrics struct {
	Proposals    uint64 // accepted by the loop
	Applied      uint64 // entries
	ReadRounds   uint64 // rounds of ReadIndex
	LeasedReads  uint64 // reads answered by LeasedIndex
	Elections    uint64 // won here
	LogBytes     uint64 // written to the log store
	Syncs        uint64
	SyncTime     time.Duration // sum
	Rejected     uint64        // calls and batches refused because a queue was full
	SnapshotsOut uint64
	SnapshotsIn  uint64
}

// Metrics reads the counters that a node exports.
func (h *Host) Metrics() Metrics {
	m := &h.metrics
	return Metrics{
		Proposals: m.proposals.Load(), Applied: m.applied.Load(), ReadRounds: m.readRounds.Load(), LeasedReads: m.leasedReads.Load(),
		Elections: m.elections.Load(), LogBytes: m.logBytes.Load(), Syncs: m.syncs.Load(), SyncTime: time.Duration(m.syncNanos.Load()),
		Rejected: m.rejected.Load(), SnapshotsOut: m.snapshotsOut.Load(), SnapshotsIn: m.snapshotsIn.Load(),
	}
}

// OldestWrite returns for how long the oldest log write or apply in flight has been under way. It
// counts ticks, and so leaves out the time for which the process was suspended.
func (h *Host) OldestWrite() time.Duration {
	return time.Duration(h.metrics.waitTicks.Load()) * h.cfg.TickInterval
}
