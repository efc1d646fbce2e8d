package store

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"golang.org/x/sys/unix"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// newerPrefixes are the ways in which a block can be of a newer format.
var newerPrefixes = map[string]func(b []byte){
	"version": func(b []byte) { b[8]++ },
	"kind":    func(b []byte) { b[10] = kindFooter + 1 },
	"flag":    func(b []byte) { b[11] |= 0x80 },
}

// reseal edits the block at off and gives it a valid checksum. undo restores it.
func reseal(t *testing.T, path string, off int64, edit func([]byte)) (undo func()) {
	t.Helper()
	write := func(b []byte) {
		f, err := os.OpenFile(path, os.O_WRONLY, 0)
		must(t, err)
		_, err = f.WriteAt(b, off)
		must(t, errors.Join(err, f.Close()))
	}
	all, err := os.ReadFile(path)
	must(t, err)
	old := all[off : off+headerSize]
	b := append([]byte(nil), old...)
	edit(b)
	seal(b)
	write(b)
	return func() { write(old) }
}

func wantNewer(t *testing.T, what string, err error) {
	t.Helper()
	if !oerr.Is(err, oerr.NotImplemented) || oerr.IsCorrupt(err) || !strings.Contains(err.Error(), "newer objstore") {
		t.Fatalf("%s: got %v, want NotImplemented", what, err)
	}
}

// unfencedRig has one drive with a record and a file. A fence fails the test.
func unfencedRig(t *testing.T) (r *rig, record, file shard.Spec) {
	r = newRig(t, 1, func(c *Config) {
		c.OnFence = func(_ ident.Drive, cause error) { t.Errorf("fenced: %v", cause) }
	})
	record, file = specOf(1, 8192), specOf(1, shard.SegmentLimit)
	r.mustPut(record)
	r.mustPut(file)
	return r, record, file
}

//test:race-soak
func TestRecoveryStopsAtANewerBlockAndKeepsIt(t *testing.T) {
	r, record, file := unfencedRig(t)
	deleted := specOf(1, 4096)
	r.mustPut(deleted)
	must(t, r.Delete(testCtx(t), []shard.Ref{deleted.Ref})[0])
	dir, segment := r.cfg.Drives[0].Path, r.byID(1).segmentPath(1)
	path := shardPath(dir, keyOf(file.Blob, file.Index))
	for block, at := range map[string]struct {
		path string
		off  int64
	}{
		"superblock": {filepath.Join(dir, superName), 0}, "segment": {segment, 0}, "record": {segment, headerSize},
		"tombstone": {segment, 6 * headerSize}, "file": {path, 0}, "footer": {path, headerSize + shard.SegmentLimit},
	} {
		for how, edit := range newerPrefixes {
			r.close()
			must(t, os.RemoveAll(filepath.Join(dir, "index")))
			undo := reseal(t, at.path, at.off, edit)
			for range 2 { // without an index, then with an incomplete one
				_, err := Open(r.cfg)
				wantNewer(t, block+" "+how, err)
			}
			undo()
			r.open()
			r.mustCheck(&record)
			r.mustCheck(&file)
			wantKind(t, r.check(&deleted), oerr.ShardMissing)
		}
	}
}

func TestANewerShardIsNeitherCorruptNorOverwritten(t *testing.T) {
	r, record, file := unfencedRig(t)
	d := r.byID(1)
	path := shardPath(d.cfg.Path, keyOf(file.Blob, file.Index))
	for _, c := range []struct {
		spec shard.Spec
		path string
		off  int64
	}{{record, d.segmentPath(1), headerSize}, {file, path, 0}, {file, path, headerSize + shard.SegmentLimit}} {
		for how, edit := range newerPrefixes {
			undo := reseal(t, c.path, c.off, edit)
			d.fds.closeAll()
			for _, verify := range []bool{false, true} {
				_, err := r.Stat(testCtx(t), c.spec.Ref, verify)
				wantNewer(t, "stat, "+how, err)
			}
			c.spec.Repair = true
			_, err := r.put(testCtx(t), c.spec, 1<<20)
			wantNewer(t, "repair, "+how, err)
			testwait.Until(t, "the writer is gone", func() bool { return d.claims.len() == 0 })
			undo()
		}
	}

	// The newer format has no footer where this one expects it.
	reseal(t, path, 0, newerPrefixes["version"])
	must(t, os.Truncate(path, headerSize+shard.SegmentLimit))
	d.fds.closeAll()
	wantNewer(t, "read", r.check(&file))

	// Such a file without a row is in the way of a write, or looks like an unfinished repair.
	other := specOf(1, shard.SegmentLimit)
	otherPath := shardPath(d.cfg.Path, keyOf(other.Blob, other.Index))
	must(t, os.Link(path, otherPath))
	_, err := r.put(testCtx(t), other, 1<<20)
	wantNewer(t, "write", err)
	must(t, os.Rename(otherPath, otherPath+repairSuffix))
	must(t, d.index.flush())
	r.crash()
	_, err = Open(r.cfg)
	wantNewer(t, "open", err)
}

func TestClientDataThatLooksLikeANewerBlockDoesNotStopAScan(t *testing.T) {
	r, _, file := unfencedRig(t)
	d := r.byID(1)
	r.close()
	reseal(t, d.segmentPath(1), headerSize, func(b []byte) { clear(b) }) // a torn header
	reseal(t, d.segmentPath(1), 2*headerSize, func(b []byte) {
		putPrefix(b, kindRecord, 0, d.owner)
		newerPrefixes["version"](b)
	})
	must(t, os.RemoveAll(filepath.Join(d.cfg.Path, "index")))
	r.open()
	r.mustCheck(&file)
}

func TestANewerShardRowStopsItsReaders(t *testing.T) {
	r, record, _ := unfencedRig(t)
	x, key := r.byID(1).index, shardKey(keyOf(record.Blob, record.Index))
	old, err := x.raw(string(key))
	must(t, err)
	for i, v := range []byte{rowVersion + 1, rowFile + 1, 0x80} {
		b := append([]byte(nil), old...)
		b[i] = v
		must(t, x.db.Set(key, b, pebble.NoSync))
		wantNewer(t, "read", r.check(&record))
		wantNewer(t, "delete", r.Delete(testCtx(t), []shard.Ref{record.Ref})[0])
		_, err = r.List(testCtx(t), 1, ident.ID{}, 0, 10)
		wantNewer(t, "list", err)
	}
	r.mustPut(specOf(1, 4096))
}

// indexTables returns the content of the index's tables by name.
func indexTables(t *testing.T, dir string) map[string]string {
	paths, _ := filepath.Glob(filepath.Join(dir, "index", "*.sst"))
	if len(paths) == 0 {
		t.Fatal("the index has no tables")
	}
	tables := map[string]string{}
	for _, p := range paths {
		b, err := os.ReadFile(p)
		must(t, err)
		tables[p] = string(b)
	}
	return tables
}

func TestANewerIndexIsNotWiped(t *testing.T) {
	for key, value := range map[string][]byte{"mv": {2}, "z": nil, keyCounts: make([]byte, 24), string(segmentKey(1)): make([]byte, 40)} {
		r, _, _ := unfencedRig(t)
		must(t, r.byID(1).index.db.Set([]byte(key), value, pebble.NoSync))
		must(t, r.Remove(1))
		for range 2 {
			wantNewer(t, fmt.Sprintf("key %q", key), r.Add(r.cfg.Drives[0]))
		}
	}
	r, _, _ := unfencedRig(t)
	dc := r.cfg.Drives[0]
	must(t, r.Remove(1))
	before := indexTables(t, dc.Path)
	must(t, os.WriteFile(filepath.Join(dc.Path, "index", "marker.format-version.000099.099"), nil, 0o600))
	wantNewer(t, "Pebble format", r.Add(dc))
	if !maps.Equal(before, indexTables(t, dc.Path)) {
		t.Fatal("the index was changed")
	}
}

func TestOnlyDamageWipesTheIndex(t *testing.T) {
	for name, c := range map[string]struct {
		glob string
		harm func(path string) error
		want error // nil: the index is rebuilt
	}{
		"zeroed manifest":   {"MANIFEST-*", func(p string) error { return os.WriteFile(p, make([]byte, 200), 0o600) }, nil},
		"missing manifest":  {"MANIFEST-*", os.Remove, nil},
		"missing table":     {"*.sst", os.Remove, nil},
		"truncated table":   {"*.sst", func(p string) error { return os.Truncate(p, 10) }, nil},
		"garbled options":   {"OPTIONS-*", func(p string) error { return os.WriteFile(p, []byte("garbled"), 0o600) }, nil},
		"failed open call":  {"MANIFEST-*", func(p string) error { return errors.Join(os.Remove(p), os.Symlink(p, p)) }, syscall.ELOOP},
		"failed table stat": {"*.sst", func(p string) error { return errors.Join(os.Remove(p), os.Symlink(p, p)) }, syscall.ELOOP},
	} {
		t.Run(name, func(t *testing.T) {
			r, record, file := unfencedRig(t)
			dc := r.cfg.Drives[0]
			must(t, r.Remove(1))
			paths, _ := filepath.Glob(filepath.Join(dc.Path, "index", c.glob))
			for _, p := range paths {
				must(t, c.harm(p))
			}
			if err := r.Add(dc); len(paths) == 0 || !errors.Is(err, c.want) {
				t.Fatalf("Add after harming %v: got %v, want %v", paths, err, c.want)
			}
			if c.want == nil {
				r.mustCheck(&record)
				r.mustCheck(&file)
			} else if _, err := os.Lstat(paths[0]); err != nil {
				t.Fatalf("the index was wiped: %v", err)
			}
		})
	}
}

func TestOnlyDamageMarksTheIndexForRebuilding(t *testing.T) {
	for cause, want := range map[error]bool{pebble.ErrCorruption: true, syscall.EIO: true, syscall.EROFS: false, syscall.EACCES: false, syscall.EMFILE: false} {
		r := newRig(t, 1, nil)
		indexLogger{r.byID(1).index}.Fatalf("MANIFEST sync failed: %v", cause)
		if _, err := os.Stat(filepath.Join(r.cfg.Drives[0].Path, rebuildMark)); (err == nil) != want {
			t.Errorf("%v: marked is %v", cause, err == nil)
		}
	}
}

func TestAddFailsOnAReadOnlyMountAndKeepsTheIndex(t *testing.T) {
	dir := mount(t, "none", "tmpfs", "size=64m", 0)
	r := newRig(t, 1, func(c *Config) { c.Drives[0].Path = dir })
	dc, spec := r.cfg.Drives[0], specOf(1, 4096)
	r.mustPut(spec)
	must(t, r.Remove(1))
	before := indexTables(t, dir)
	must(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	for _, dc.DirectIO = range []string{"auto", "off"} {
		if err := r.Add(dc); !errors.Is(err, syscall.EROFS) || oerr.Is(err, oerr.InvalidArgument) {
			t.Fatalf("direct I/O %s: %v", dc.DirectIO, err)
		}
	}
	must(t, unix.Mount("", dir, "", unix.MS_REMOUNT, ""))
	if !maps.Equal(before, indexTables(t, dir)) {
		t.Fatal("the index was changed")
	}
	must(t, r.Add(dc))
	r.mustCheck(&spec)
}
