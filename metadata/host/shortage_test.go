package host

import (
	"bytes"
	"context"
	"errors"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
)

func TestCompactionsThatLackSpaceDoNotFailTheHost(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for many retries")
	}
	d := newFaultyDrive(t)
	state := d.h.stores.state
	d.set(2, 2, "first") // overlaps an older table, so that a compaction has to write
	if err := state.flush(); err != nil {
		t.Fatal(err)
	}
	enough, cancel := context.WithCancel(d.h.ctx) // Compact never returns by itself once the host has failed
	defer cancel()
	var failures atomic.Int64
	full := failOps(syscall.ENOSPC, ".sst", errorfs.OpCreate)
	d.inject(func(op errorfs.Op) error {
		if bytes.Contains(debug.Stack(), []byte("(*DB).flush")) { // the idle leader still writes, and failed flushes do count
			return nil
		}
		err := full(op)
		if err != nil && failures.Add(1) > maxBackgroundErrors+1 {
			cancel()
		}
		return err
	})
	for enough.Err() == nil {
		err := state.db.Compact(enough, prefix(0, 0), groupEnd(d.group), false)
		if !errors.Is(err, syscall.ENOSPC) && !errors.Is(err, context.Canceled) {
			t.Fatalf("compaction: %v; host: %v", err, d.h.failure())
		}
	}
	d.set(3, 3, "during")
	d.fault.Store(nil)
	d.reopen("during")
}

//test:race-full
func TestASuccessfulFlushResetsTheCountOfShortages(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for many retries")
	}
	d := newFaultyDrive(t)
	var failures atomic.Int64
	d.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && failures.Add(-1) >= 0 {
			return syscall.ENOSPC
		}
		return nil
	})
	for i := range uint64(2) {
		d.set(i, i, "a")
		failures.Store(maxBackgroundErrors/2 + 1)
		if err := d.h.stores.state.flush(); err != nil {
			t.Fatal(err)
		}
	}
	d.reopen("a")
}

func TestReadingOldEntriesSurvivesABriefLackOfDescriptors(t *testing.T) {
	const entries = 200
	cfg := writeLog(t, vfs.NewMem(), entrySizes(entries, 64<<10))
	var countdown atomic.Int64
	cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		// Pebble may have opened the tables already, so the error comes from a read in the middle of the scan.
		if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "/log/") && countdown.Add(-1) == 0 {
			return syscall.EMFILE
		}
		return nil
	}))
	c, h := openLog(t, cfg)
	c.onLoop(h, func(r *replica) bool {
		countdown.Store(20)
		if es, err := r.log.Entries(1, entries+1, 1<<30); err != nil || len(es) != entries {
			t.Errorf("%d entries, %v", len(es), err)
		}
		return true
	})
	if err := h.failure(); err != nil || countdown.Load() > 0 {
		t.Errorf("host: %v; %d reads before the fault", err, countdown.Load())
	}
}
