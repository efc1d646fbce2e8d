package drives

import (
	"errors"
	"fmt"
	"os"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/shard/store"
)

// A snapshot or a storage failover can hold up every drive of a cluster for a minute, and lose
// nothing. A stall is therefore never stored: a drive is stalled exactly while an operation is
// overdue. The cluster treats it like the drive of a node that is down, and rebuilds its data after
// OBJ_REBUILD_AFTER.

// timedOut reports whether a folder or store did not open in time.
func timedOut(err error) bool { return errors.Is(err, os.ErrDeadlineExceeded) }

// stall describes the overdue write of a drive's shard store or metadata store, or returns "".
func (m *Manager) stall(s store.Status) string {
	if s.State == admin.StateStalled {
		return oerr.StripOps(s.Cause)
	}
	if age := m.cfg.Metadata.OldestWrite(s.Drive); age > m.cfg.Settings.DriveStuckTimeout {
		return fmt.Sprintf("a metadata write has not ended for %s", age.Round(time.Second))
	}
	return ""
}

// trackStall reports whether a drive is stalled. When a stall ends, it requests an inventory, in case
// the storage came back without some of its data.
func (m *Manager) trackStall(s store.Status, was bool) bool {
	cause := m.stall(s)
	if cause != "" && !was {
		m.cfg.Event("drive_stalled")
		m.cfg.Log.Warn("a drive is stalled; it returns by itself if its writes complete", "drive", s.Drive, "cause", cause)
	}
	if cause == "" && was {
		if d := m.find(s.Drive); d != nil {
			d.checkAfterStall()
			retry.Signal(d.wake)
		}
	}
	return cause != ""
}

const wasStalled = "it was stalled"

func (d *drive) checkAfterStall() { d.doubt.CompareAndSwap(nil, new(wasStalled)) }
