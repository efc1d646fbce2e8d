package host

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/base/compaction"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
)

// The stores fail after maxBackgroundErrors flush or compaction errors, each within backgroundErrorGap of the one before.
// Shortages are counted separately: only for flushes, and only in a row.
const (
	maxBackgroundErrors = 20
	backgroundErrorGap  = time.Minute
)

// pebbleMonitor turns what one Pebble reports into failures. It is also that Pebble's logger, and drops all messages.
type pebbleMonitor struct {
	fs      *guardFS
	onEvent func(Event)
	parked  chan struct{} // has room for one; signalled when Fatalf has stopped a goroutine
	mu      struct {
		sync.Mutex
		errors       int
		last         time.Time
		shortFlushes int // flushes in a row that failed for a shortage
	}
}

// pebbleOptions returns what both stores have in common.
func pebbleOptions(cache *pebble.Cache, l Limits) *pebble.Options {
	o := &pebble.Options{
		Cache: cache, FormatMajorVersion: pebbleFormat, EventListener: &pebble.EventListener{},
		MemTableStopWritesThreshold: 4, L0CompactionThreshold: 8, L0StopWritesThreshold: 64, MaxOpenFiles: 512,
		LBaseMaxBytes:              max(64<<20, 8*int64(l.StateMemTable)), // grows with what L0 holds when it is compacted
		CompactionConcurrencyRange: func() (int, int) { return 1, max(l.Compactions, 1) },
	}
	o.Experimental.FileCacheShards = fileCacheShards
	o.Experimental.DisableIngestAsFlushable = func() bool { return true } // the state store has no WAL to put it in
	return o
}

// openPebble opens a store on fs, which opts.FS may wrap. Damage is oerr.Corrupt. If it returns a store, fs may have
// failed nevertheless.
func openPebble(dir string, opts *pebble.Options, fs *guardFS, onEvent func(Event)) (*pebble.DB, error) {
	m := &pebbleMonitor{fs: fs, onEvent: onEvent, parked: make(chan struct{}, 1)}
	opts.FS, opts.Logger = tableFS{cmp.Or(opts.FS, vfs.FS(fs))}, m
	opts.Experimental.CompactionScheduler = compaction.NewScheduler()
	opts.EventListener.BackgroundError = m.backgroundError
	flushEnd := opts.EventListener.FlushEnd
	opts.EventListener.FlushEnd = func(i pebble.FlushInfo) {
		m.flushEnd(i)
		if flushEnd != nil {
			flushEnd(i)
		}
	}
	opts.EventListener.DataCorruption = func(i pebble.DataCorruptionInfo) { fs.fail(fmt.Errorf("%s: %w", i.Path, i.Details)) }
	opened := make(chan *pebble.DB, 1)
	go func() {
		var db *pebble.DB
		defer func() {
			if p := recover(); p != nil {
				fs.fail(oerr.Errorf("host.open", oerr.Corrupt, "pebble: %v", p))
			}
			opened <- db
		}()
		db, err := pebble.Open(dir, opts)
		fs.fail(classifyOpenError(err))
	}()
	select {
	case db := <-opened:
		if db != nil {
			return db, nil
		}
	case <-m.parked:
	}
	return nil, fs.err()
}

// classifyOpenError marks what the files' contents caused as corruption. Pebble marks only some of that: not a missing
// table, for example, or a garbled options file.
func classifyOpenError(err error) error {
	switch {
	case err == nil:
		return nil
	case strings.Contains(err.Error(), "unknown format major version"):
		return oerr.Errorf("host.open", oerr.InvalidArgument, "written by a newer version of objstore: %w", err)
	case errors.As(err, new(syscall.Errno)) && !errors.Is(err, os.ErrNotExist):
		return err
	}
	return oerr.E("host.open", oerr.Corrupt, err)
}

// backgroundError counts an error after which Pebble tries again.
func (m *pebbleMonitor) backgroundError(err error) {
	if m.fs.err() != nil || errors.Is(err, pebble.ErrCancelledCompaction) {
		return
	}
	if pebble.IsCorruptionError(err) {
		m.fs.fail(err)
		return
	}
	m.onEvent(Event{Kind: EventStore, Text: err.Error()})
	if shortage(err) { // the store works without compactions for a while, and flushEnd counts the flushes
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if time.Since(m.mu.last) > backgroundErrorGap {
		m.mu.errors = 0
	}
	m.mu.last = time.Now()
	m.mu.errors++
	if m.mu.errors >= maxBackgroundErrors {
		m.fs.fail(fmt.Errorf("%d flushes or compactions failed: %w", m.mu.errors, err))
	}
}

// flushEnd fails the stores if a shortage keeps a memtable from being flushed, because writes would soon block.
func (m *pebbleMonitor) flushEnd(info pebble.FlushInfo) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !shortage(info.Err) {
		m.mu.shortFlushes = 0
		return
	}
	m.mu.shortFlushes++
	if m.mu.shortFlushes >= maxBackgroundErrors {
		m.fs.fail(fmt.Errorf("%d flushes failed: %w", m.mu.shortFlushes, info.Err))
	}
}

func (*pebbleMonitor) Infof(string, ...any)  {}
func (*pebbleMonitor) Errorf(string, ...any) {}

// Fatalf is called when Pebble finds an invariant broken; guardFS keeps I/O errors from getting here. It must not return.
func (m *pebbleMonitor) Fatalf(format string, args ...any) {
	text, _, _ := strings.Cut(fmt.Sprintf(format, args...), "\n") // the rest is a stack trace
	m.fs.fail(oerr.Errorf("host.store", oerr.Corrupt, "pebble: %s", text))
	retry.Signal(m.parked)
	select {}
}
