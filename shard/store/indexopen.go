package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/bloom"

	"objstore/internal/base/compaction"
	"objstore/internal/oerr"
)

// rebuildMark, when it exists beside the index, asks the next Open to make the index anew.
const rebuildMark = "index.rebuild"

// openIndex opens the index of a drive, or makes an empty one. fresh says that it is new (or of another incarnation,
// or damaged) and everything has to be found by scanning. onBroken is told when an index that was opened gives up.
func openIndex(drivePath string, o owner, cacheBytes int64, revoked revocation, onBroken func(error)) (x *index, fresh bool, err error) {
	x = &index{dir: filepath.Join(drivePath, "index"), onBroken: onBroken, fs: newIndexFS(revoked), gaveUp: make(chan struct{}),
		noRoom: make(chan error, 1)}
	x.mu.segments = map[uint64]*segmentRow{}
	if err := os.MkdirAll(x.dir, 0o700); err != nil {
		return nil, false, fmt.Errorf("index: %w", err)
	}
	if x.lock, err = pebble.LockDirectory(x.dir, x.fs); err != nil {
		if strings.Contains(err.Error(), "lock held by current process") { // Pebble has no sentinel for it
			err = oerr.E("store.open", oerr.Busy, err)
		}
		return nil, false, fmt.Errorf("index: %w", err)
	}
	defer func(x *index) {
		if err != nil {
			_ = x.lock.Close()
			x.fs.closeRest()
		}
	}(x)
	mark := filepath.Join(drivePath, rebuildMark)
	if err := x.checkPebbleFormat(); err != nil && !isIndexDamage(err) {
		return nil, false, err
	}
	switch _, err := os.Stat(mark); {
	case errors.Is(err, os.ErrNotExist):
		if fresh, err = x.open(o, cacheBytes); err == nil {
			if err = x.load(); err == nil {
				x.use()
				return x, fresh, nil
			}
			_ = x.db.Close()
		}
		if !isIndexDamage(err) {
			return nil, false, err
		}
	case err != nil:
		return nil, false, fmt.Errorf("index: %w", err)
	}
	if err := x.wipe(); err != nil {
		return nil, false, err
	}
	_ = os.Remove(mark)
	x.broken.Store(nil)
	x.gaveUp = make(chan struct{})
	x.mu.segments, x.mu.counts = map[uint64]*segmentRow{}, counts{}
	if _, err = x.open(o, cacheBytes); err != nil {
		return nil, false, err
	}
	x.use()
	return x, true, nil
}

// use ends the opening: whatever breaks from here on, or has in the background, is told to onBroken. What was found damaged
// earlier has been made anew, which is no reason to fence the drive.
func (x *index) use() {
	x.inUse.Store(true)
	if broken := x.broken.Load(); broken != nil {
		x.onBroken(fmt.Errorf("index: %w", *broken))
	}
}

// wipe empties the folder but for the lock that is held.
func (x *index) wipe() error {
	names, err := os.ReadDir(x.dir)
	if err != nil {
		return fmt.Errorf("index: %w", err)
	}
	for _, n := range names {
		if n.Name() == "LOCK" {
			continue
		}
		if err := x.fs.RemoveAll(filepath.Join(x.dir, n.Name())); err != nil {
			return fmt.Errorf("index: %w", err)
		}
	}
	return nil
}

func (x *index) open(o owner, cacheBytes int64) (fresh bool, err error) {
	opts := &pebble.Options{
		FS:                          x.fs,
		Lock:                        x.lock,
		CacheSize:                   cacheBytes + 2*indexTableBytes, // Pebble charges the active and the recycled memtable to it
		MemTableSize:                indexTableBytes,
		MemTableStopWritesThreshold: 4,
		MaxOpenFiles:                256,
		DisableWAL:                  true,
		FormatMajorVersion:          pebble.FormatValueSeparation, // pinned: a format upgrade is irreversible
		CompactionConcurrencyRange:  func() (int, int) { return 1, 1 },
		Logger:                      indexLogger{x},
		EventListener:               &pebble.EventListener{BackgroundError: x.background, FlushEnd: x.flushEnded},
	}
	opts.Experimental.CompactionScheduler = compaction.NewScheduler()
	opts.Experimental.FileCacheShards = 4 // the default, one per core, would leave few open files to each
	// A shard is in one level at most, so filters save a block read in each of the others. The last level has none:
	// Get would not use them, and they would take nine tenths of the cache that filters need.
	for i := range opts.Levels {
		opts.Levels[i].FilterPolicy = bloom.FilterPolicy(10)
	}
	opts.Levels[len(opts.Levels)-1].FilterPolicy = pebble.NoFilterPolicy
	if x.db, err = pebble.Open(x.dir, opts); err != nil {
		return false, fmt.Errorf("index: %w", err)
	}
	want := append(append([]byte(nil), o.UUID[:]...), pair(uint64(o.Incarnation), uint64(o.Drive))...)
	got, err := x.raw(keyOwner)
	switch {
	case err != nil:
	case got == nil:
		return true, x.db.Set([]byte(keyOwner), want, pebble.NoSync)
	case bytes.HasPrefix(got, want):
		if err = checkRowLength("index owner", got, len(want)); err == nil {
			return false, nil
		}
	default:
		err = fmt.Errorf("index: belongs to drive uuid %x, expected %x", got, want)
	}
	_ = x.db.Close()
	return false, err
}

// load reads what is kept in memory.
func (x *index) load() error {
	if err := x.checkKeysKnown(); err != nil {
		return err
	}
	b, err := x.raw(keyCounts)
	if err != nil {
		return err
	}
	if b != nil {
		n, size, err := unpair(b)
		if err != nil {
			return err
		}
		x.mu.counts = counts{int64(n), int64(size)}
	}
	return x.scan([]byte{'s'}, []byte{'t'}, func(k, v []byte) (bool, error) {
		s, err := decodeSegmentRow(v)
		if err == nil && len(k) != 9 {
			err = corrupt("segment row: read a key of %d bytes, expected 9", len(k))
		}
		if err == nil {
			x.mu.segments[binary.BigEndian.Uint64(k[1:])] = &s
		}
		return true, err
	})
}

// indexLogger swallows Pebble's messages; what it calls fatal breaks the index instead of ending the process.
type indexLogger struct{ x *index }

func (indexLogger) Infof(string, ...any)  {}
func (indexLogger) Errorf(string, ...any) {}

// Fatalf keeps the cause, which Pebble passes as an argument.
func (l indexLogger) Fatalf(f string, args ...any) {
	for _, arg := range args {
		if cause, ok := arg.(error); ok {
			l.x.breakIt(fmt.Errorf("%s: %w", strings.TrimSuffix(fmt.Sprintf(f, args...), ": "+cause.Error()), cause))
			return
		}
	}
	l.x.breakIt(fmt.Errorf(f, args...))
}

func (x *index) background(err error) {
	x.fs.failed.Store(true)
	if isNoSpace(err) || oerr.Exhausted(err) { // Pebble tries again
		select {
		case x.noRoom <- err:
		default:
		}
		return
	}
	if !errors.Is(err, pebble.ErrCancelledCompaction) {
		x.breakIt(err)
	}
}

func (x *index) breakIt(err error) {
	if x.broken.CompareAndSwap(nil, &err) {
		close(x.gaveUp)
		// Best effort: without the mark the next start finds the damage itself or scans from the last flush.
		if x.fs.revoked.check() == nil && (isIndexDamage(err) || isUnreadable(err)) {
			_ = os.WriteFile(filepath.Join(filepath.Dir(x.dir), rebuildMark), nil, 0o600)
		}
		if x.inUse.Load() {
			x.onBroken(fmt.Errorf("index: %w", err))
		}
	}
}
