package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"go.uber.org/goleak"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func TestAWriteErrorFailsTheHostAndLosesNothing(t *testing.T) {
	for name, c := range map[string]struct {
		errno syscall.Errno
		match string
		kinds []errorfs.OpKind
		slow  bool
	}{
		"WAL write":        {syscall.ENOSPC, ".log", []errorfs.OpKind{errorfs.OpFileWrite}, false},
		"WAL sync":         {syscall.EIO, ".log", syncOps, false},
		"WAL rotation":     {syscall.EMFILE, ".log", []errorfs.OpKind{errorfs.OpCreate, errorfs.OpReuseForWrite}, false},
		"manifest":         {syscall.EIO, "state/MANIFEST", syncOps, false},
		"read-only tables": {syscall.EROFS, ".sst", []errorfs.OpKind{errorfs.OpCreate}, false},
		"table sync":       {syscall.EIO, ".sst", syncOps, false},
		"no room to flush": {syscall.ENOSPC, ".sst", []errorfs.OpKind{errorfs.OpFileWrite}, true},
	} {
		t.Run(name, func(t *testing.T) {
			if c.slow && testing.Short() {
				t.Skip("waits for all retries")
			}
			defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
			d := newFaultyDrive(t)
			defer d.close(1)
			var hits atomic.Int64
			fault := failOps(c.errno, c.match, c.kinds...)
			d.inject(func(op errorfs.Op) error {
				err := fault(op)
				if err != nil {
					hits.Add(1)
				}
				return err
			})
			acked := d.writeUntilFailure()
			if err := d.fatal(); !errors.Is(err, c.errno) || oerr.IsCorrupt(err) {
				t.Errorf("Fatal got %v, expected %v", err, c.errno)
			}
			if strings.HasPrefix(name, "WAL") && name != "WAL rotation" && len(acked) > 0 {
				t.Errorf("%d writes were acknowledged without a sync", len(acked))
			}
			if n := hits.Load(); n > 3*maxBackgroundErrors {
				t.Errorf("the operation was tried %d times", n)
			}
			d.checkFailed()
			d.reopen(acked...)
		})
	}
}

func TestABriefLackOfSpaceForTablesIsSurvived(t *testing.T) {
	d := newFaultyDrive(t)
	var tries atomic.Int64
	d.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate && strings.HasSuffix(op.Path, ".sst") && tries.Add(1) <= 2 {
			return syscall.ENOSPC
		}
		return nil
	})
	if err := d.h.stores.state.flush(); err != nil || !d.h.saw(EventStore) {
		t.Fatalf("flush: %v; event: %t", err, d.h.saw(EventStore))
	}
	d.reopen()
}

// fill writes a state table with many blocks, closes the host and returns the table's path.
func (d *faultyDrive) fill() string {
	d.tb.Helper()
	for i := range uint64(16) {
		d.set(i, i, fmt.Sprint("m", i, strings.Repeat("x", 2<<10)))
	}
	if err := d.h.stores.state.flush(); err != nil {
		d.tb.Fatal(err)
	}
	d.close(1)
	return d.largest("state/*.sst")
}

func (d *faultyDrive) largest(pattern string) string {
	d.tb.Helper()
	paths, _ := filepath.Glob(filepath.Join(d.h.cfg.Dir, pattern))
	best, size := "", int64(-1)
	for _, p := range paths {
		if info, err := os.Stat(p); err == nil && info.Size() > size {
			best, size = p, info.Size()
		}
	}
	if best == "" {
		d.tb.Fatalf("no file %s", pattern)
	}
	return best
}

func rewrite(tb testing.TB, path string, change func([]byte)) {
	tb.Helper()
	b, err := os.ReadFile(path)
	if err == nil {
		change(b)
		err = os.WriteFile(path, b, 0o600)
	}
	if err != nil {
		tb.Fatal(err)
	}
}

// scanIgnoringErrors reads all rows and, like the router, does not return the error.
func scanIgnoringErrors(r Reader) error {
	it, err := r.Iter(nil, nil)
	if err == nil {
		for it.Next() {
		}
		_ = it.Close()
	}
	return nil
}

func TestACorruptBlockFailsTheHostWhoeverReadsIt(t *testing.T) {
	for name, read := range map[string]func(*faultyDrive){
		"view": func(d *faultyDrive) {
			if err := d.h.View(d.group, scanIgnoringErrors); !oerr.Is(err, oerr.Unavailable) {
				d.tb.Errorf("View: %v", err)
			}
		},
		"hash": func(d *faultyDrive) {
			d.until("a failure", func() bool {
				_ = d.h.CheckHashes(d.ctx(), d.group)
				return d.h.failure() != nil
			})
		},
		"compaction": func(d *faultyDrive) {
			d.h.background(func() {
				_ = d.h.stores.state.db.Set(append(prefix(d.group, stateRow), "k/m5"...), nil, nil) // so that the table is rewritten
				_ = d.h.stores.state.db.Compact(d.h.ctx, prefix(0, 0), groupEnd(d.group), false)
			})
		},
	} {
		t.Run(name, func(t *testing.T) {
			defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
			d := newFaultyDrive(t)
			defer d.close(1)
			rewrite(t, d.fill(), func(b []byte) { b[len(b)/3] ^= 1 })
			d.open(1)
			read(d)
			if err := d.fatal(); !oerr.Is(err, oerr.Corrupt) {
				t.Errorf("Fatal got %v", err)
			}
			d.checkFailed()
			d.close(1)
			if err := os.RemoveAll(d.h.cfg.Dir); err != nil {
				t.Fatal(err)
			}
			d.open(1)
			d.bootstrap(1)
			d.set(1, 1, "a")
		})
	}
}

func TestAReadErrorFailsTheHost(t *testing.T) {
	d := newFaultyDrive(t)
	d.fill()
	d.open(1)
	d.inject(failOps(syscall.EIO, ".sst", errorfs.OpFileReadAt))
	if err := d.h.View(d.group, scanIgnoringErrors); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("View: %v", err)
	}
	if err := d.fatal(); !errors.Is(err, syscall.EIO) || oerr.IsCorrupt(err) {
		t.Errorf("Fatal got %v", err)
	}
	d.checkFailed()
	d.reopen()
}

// listing returns the size and time of every file under dir.
func listing(tb testing.TB, dir string) map[string]string {
	tb.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		if err == nil {
			files[path] = fmt.Sprint(info.Size(), info.ModTime())
		}
		return err
	})
	if err != nil {
		tb.Fatal(err)
	}
	return files
}

//test:race-full
func TestAHangingDriveHoldsUpNeitherCallersNorClose(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for Close to give up")
	}
	for _, abort := range []bool{true, false} {
		t.Run(fmt.Sprint("abort=", abort), func(t *testing.T) {
			t.Parallel()
			d := newFaultyDrive(t)
			d.h.hangs = true
			hung, release := make(chan struct{}, 1), make(chan struct{})
			d.inject(func(op errorfs.Op) error {
				if slices.Contains(syncOps, op.Kind) {
					retry.Signal(hung)
					<-release
				}
				return nil
			})
			old, calls := d.h.Host, make(chan error, 3)
			go func() {
				_, err := old.Propose(context.Background(), d.group, command(opSet, 2, 0, 2, "a"))
				calls <- err
			}()
			<-hung
			go func() { calls <- old.CreateReplica(context.Background(), d.group+1, 9) }()
			go func() { calls <- old.DestroyReplica(context.Background(), d.group, replicaOf(1)) }()
			if abort {
				old.Abort(errors.New("unplugged"))
				d.checkFailed()
			} else {
				d.close(1)
			}
			for range cap(calls) {
				if err := <-calls; err == nil {
					t.Error("a call succeeded on a hanging drive")
				}
			}
			d.close(1)
			before := listing(t, d.h.cfg.Dir)
			close(release)
			<-old.done
			if after := listing(t, d.h.cfg.Dir); !maps.Equal(before, after) {
				t.Errorf("changed after Close:\n%v\n%v", before, after)
			}
			d.reopen()
		})
	}
}

//test:race-full
func TestTheLocksAreHeldUntilAHangingWriteReturns(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for Close to give up")
	}
	d := newFaultyDrive(t)
	d.h.hangs = true
	hung, release := make(chan struct{}, 1), make(chan struct{})
	d.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpCreate {
			retry.Signal(hung)
			<-release
		}
		return nil
	})
	d.h.background(func() { _ = d.h.stores.state.flush() })
	<-hung
	d.close(1)
	d.fault.Store(nil)
	h, err := Open(d.h.cfg)
	if !oerr.Is(err, oerr.Busy) {
		t.Errorf("Open during the old host's write: %v", err)
	}
	if err == nil {
		_ = h.Close()
	}
	close(release)
	<-d.h.done
	d.reopen()
}

func TestTheLocksOfAHangingHostAreReleased(t *testing.T) {
	if testing.Short() {
		t.Skip("waits for Close to give up")
	}
	d := newFaultyDrive(t)
	d.fill()
	d.open(1)
	d.h.hangs = true
	hung, release := make(chan struct{}, 1), make(chan struct{})
	defer close(release)
	d.inject(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt {
			retry.Signal(hung)
			<-release
		}
		return nil
	})
	old := d.h.Host
	go func() { _ = old.View(d.group, scanIgnoringErrors) }()
	<-hung
	d.close(1)
	d.until("the locks", func() bool {
		l, err := vfs.Default.Lock(filepath.Join(d.h.cfg.Dir, stateFolder, "LOCK"))
		return err == nil && l.Close() == nil
	})
	d.reopen()
}

func TestCloseReportsAVanishedFolder(t *testing.T) {
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	d := newFaultyDrive(t)
	if err := os.RemoveAll(d.h.cfg.Dir); err != nil {
		t.Fatal(err)
	}
	if err := d.h.Close(); !errors.Is(err, os.ErrNotExist) && !d.h.saw(EventStore) {
		t.Errorf("Close: %v", err)
	}
	<-d.h.done
	d.h.down.Store(true)
	close(d.h.stop)
	if _, err := os.Stat(d.h.cfg.Dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the folder is back: %v", err)
	}
}

//test:race-soak
func TestOpenTellsDamageFromOtherErrors(t *testing.T) {
	zero := func(b []byte) { clear(b) }
	garble := func(pattern string, change func([]byte)) func(*faultyDrive) {
		return func(d *faultyDrive) { rewrite(d.tb, d.largest(pattern), change) }
	}
	setLogRow := func(key, value []byte) func(*faultyDrive) {
		return func(d *faultyDrive) {
			cfg := d.h.cfg
			cfg.setDefaults()
			s, err := openStores(&cfg, storeHooks{})
			if err == nil {
				err = errors.Join(s.log.db.Set(key, value, nil), s.close())
			}
			if err != nil {
				d.tb.Fatal(err)
			}
		}
	}
	injected := func(errno error, match string, kinds ...errorfs.OpKind) func(*faultyDrive) {
		return func(d *faultyDrive) { d.inject(failOps(errno, match, kinds...)) }
	}
	for name, c := range map[string]struct {
		damage  func(*faultyDrive)
		corrupt bool
		errno   error
	}{
		"zeroed log manifest":   {damage: garble("log/MANIFEST*", zero), corrupt: true},
		"zeroed state manifest": {damage: garble("state/MANIFEST*", zero), corrupt: true},
		"zeroed table":          {damage: garble("state/*.sst", zero), corrupt: true},
		"missing table":         {damage: func(d *faultyDrive) { _ = os.Remove(d.largest("state/*.sst")) }, corrupt: true},
		"undecodable row":       {damage: setLogRow(prefix(3, logHard), []byte{1}), corrupt: true},
		"newer format":          {damage: setLogRow(prefix(formatGroup, 0), []byte{storeFormat + 1})},
		"newer Pebble format": {damage: func(d *faultyDrive) {
			_ = os.WriteFile(filepath.Join(d.h.cfg.Dir, logFolder, "marker.format-version.000099.099"), nil, 0o600)
		}},
		"read-only":          {damage: injected(syscall.EROFS, "", errorfs.OpCreate, errorfs.OpLock), errno: syscall.EROFS},
		"unreadable":         {damage: injected(syscall.EIO, "", errorfs.OpFileRead, errorfs.OpFileReadAt), errno: syscall.EIO},
		"unwritable tables":  {damage: injected(syscall.EIO, ".sst", errorfs.OpFileWrite), errno: syscall.EIO},
		"failing state sync": {damage: injected(syscall.EIO, "/state", syncOps...), errno: syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
			d := newFaultyDrive(t)
			defer d.close(1)
			d.fill()
			c.damage(d)
			for range 2 { // the first attempt must leave no lock and hide no damage
				h, err := Open(d.h.cfg)
				if err == nil {
					t.Fatalf("opened: %+v, %v", h.Status(), h.Close())
				}
				if oerr.Is(err, oerr.Corrupt) != c.corrupt || (c.errno != nil && !errors.Is(err, c.errno)) {
					t.Fatalf("%s: %v", oerr.KindOf(err), err)
				}
			}
			if c.errno != nil {
				d.reopen()
			}
		})
	}
}

// TestEveryOperationOfOpenAndCloseMayFail lets the drive fail for good at each operation in turn.
func TestEveryOperationOfOpenAndCloseMayFail(t *testing.T) {
	if testing.Short() {
		t.Skip("opens the stores about 100 times")
	}
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) { cfg.FS, cfg.Fatal = vfs.NewCrashableMem(), nil })
	c.bootstrap(1)
	c.set(1, 1, "a")
	cfg := c.hosts[1].cfg
	image := cfg.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
	c.close(1)
	for n, failed := int64(0), true; failed; n++ {
		var ops atomic.Int64
		mem := image.CrashClone(vfs.CrashCloneCfg{})
		cfg.FS = errorfs.Wrap(mem, errorfs.InjectorFunc(func(errorfs.Op) error {
			if ops.Add(1) > n {
				return syscall.EIO
			}
			return nil
		}))
		h, err := Open(cfg)
		if err == nil {
			err = h.Close()
			<-h.done
		}
		if err != nil && (!errors.Is(err, syscall.EIO) || oerr.IsCorrupt(err)) {
			t.Fatalf("after %d operations: %v", n, err)
		}
		failed = ops.Load() > n
		cfg.FS = mem
		if h, err = Open(cfg); err != nil {
			t.Fatalf("after a failure at operation %d: %v", n, err)
		}
		if s := h.Status(); len(s) != 1 || s[0].Stopped != "" || s[0].Last < 3 {
			t.Fatalf("after a failure at operation %d: %+v", n, s)
		}
		if err := h.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestAnyOperationOfABusyHostMayFail cuts the power after the failure, so that only synced writes are left.
func TestAnyOperationOfABusyHostMayFail(t *testing.T) {
	if testing.Short() {
		t.Skip("fails a host 40 times")
	}
	defer goleak.VerifyNone(t, goleak.IgnoreCurrent())
	for n := range int64(40) {
		d := &faultyDrive{fatals: make(chan error, 8)}
		mem := vfs.NewCrashableMem()
		var left atomic.Int64
		d.cluster = newCluster(t, 1, func(_ ident.Node, cfg *Config) {
			cfg.FS = errorfs.Wrap(mem, errorfs.InjectorFunc(func(op errorfs.Op) error {
				routine := strings.HasSuffix(op.Path, ".log") && (op.Kind == errorfs.OpFileWrite || slices.Contains(syncOps, op.Kind))
				if !routine && left.Add(-1) == 0 {
					left.Store(1) // it stays broken
					return syscall.EIO
				}
				return nil
			}))
			cfg.Fatal, cfg.TickInterval = func(err error) { d.fatals <- err }, time.Millisecond
			cfg.Limits.LogMemTable = 64 << 10
			cfg.Limits.StateMemTable = 64 << 10
			cfg.Limits.LogKeepEntries = 16
		})
		d.h = d.hosts[1]
		d.bootstrap(1)
		d.set(1, 1, "first")
		left.Store(1 + 7*n)
		acked := d.writeUntilFailure()
		if err := d.fatal(); !errors.Is(err, syscall.EIO) {
			t.Fatalf("operation %d: %v", 7*n, err)
		}
		d.close(1)
		d.h.cfg.FS = mem.CrashClone(vfs.CrashCloneCfg{})
		d.reopen(acked...)
		d.close(1)
	}
}
