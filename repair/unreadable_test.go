package repair

import (
	"context"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/blob"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/store"
)

// realNodes are nodes with a shard store on one real folder each; of the first one parts can be made unreadable.
type realNodes struct {
	stores []*store.Store
	fs     *ruinedFS
}

func (n *realNodes) Endpoint(node ident.Node, _ uint64) (shard.Endpoint, string) {
	return n.stores[node-1], "local"
}

func newRealNodes(t *testing.T, count int) *realNodes {
	n := &realNodes{fs: &ruinedFS{FS: store.OS()}}
	cluster := ident.New()
	for i := range count {
		cfg := store.Config{Cluster: cluster, Drives: []store.DriveConfig{{ID: ident.Drive(i + 1), Incarnation: 1, UUID: ident.New(), Path: t.TempDir(),
			Reserve: -1, Ballast: -1, SegmentSize: 4 << 20}}}
		if i == 0 {
			cfg.FS = n.fs
		}
		if err := store.Format(nil, cluster, cfg.Drives[0]); err != nil {
			t.Fatal(err)
		}
		s, err := store.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { s.Close() })
		n.stores = append(n.stores, s)
	}
	return n
}

// ruinedFS cannot read some places, as a drive with bad sectors: EIO. A file that takes another's name is well.
type ruinedFS struct {
	store.FS
	mu   sync.Mutex
	dead bool // nothing can be read
	bad  []spot
}

type spot struct {
	file   os.FileInfo
	off, n int64
}

// ruin makes a shard's cells unreadable from now on.
func (x *ruinedFS) ruin(t *testing.T, info shard.Info) {
	t.Helper()
	st, err := os.Stat(info.Path)
	if err != nil {
		t.Fatal(err)
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	x.bad = append(x.bad, spot{st, int64(info.Offset) + shard.Align, int64(info.Length)})
}

func (x *ruinedFS) kill() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.dead = true
}

func (x *ruinedFS) Open(path string, flags int) (store.File, error) {
	f, err := x.FS.Open(path, flags)
	if err != nil {
		return nil, err
	}
	st, err := os.Stat(path)
	return &ruinedFile{f, x, st}, err
}

type ruinedFile struct {
	store.File
	fs *ruinedFS
	st os.FileInfo
}

func (f *ruinedFile) Pread(b []byte, off int64) (int, error) {
	f.fs.mu.Lock()
	defer f.fs.mu.Unlock()
	if f.fs.dead {
		return 0, fmt.Errorf("pread at %d: %w", off, syscall.EIO)
	}
	for _, p := range f.fs.bad {
		if os.SameFile(p.file, f.st) && off < p.off+p.n && off+int64(len(b)) > p.off {
			return 0, fmt.Errorf("pread at %d: %w", off, syscall.EIO)
		}
	}
	return f.File.Pread(b, off)
}

func (f *ruinedFile) PreadCached([]byte, int64) int { return 0 } // the page cache would hide it

// real is a harness over real folders, and the objects that it has: one in segments, one in files.
func real(t *testing.T) (h *harness, nodes *realNodes, bodies map[string][]byte) {
	nodes = newRealNodes(t, profile22.N())
	h = newHarness(t, options{stores: nodes, config: func(c *Config) { c.VerifyInterval = time.Hour }})
	bodies = map[string][]byte{}
	for key, size := range map[string]int{"small": 100 << 10, "large": 5 << 20} {
		bodies[key] = h.put(key, size)
	}
	t.Cleanup(h.close)
	return h, nodes, bodies
}

// onFirst is the shard of an object that drive 1 has, and the reference to it.
func (h *harness) onFirst(key string) (index int, ref shard.Ref) {
	h.t.Helper()
	b := h.blob(key)
	for i := range b.Digests {
		if ref = h.ref(b, i); ref.Drive == 1 {
			return i, ref
		}
	}
	h.t.Fatalf("%s has no shard on drive 1", key)
	return 0, ref
}

func TestAShardThatItsDriveCannotReadIsReadElsewhereAndRebuiltInAnotherPlace(t *testing.T) {
	for _, byCheck := range []bool{false, true} {
		t.Run(fmt.Sprintf("found by a check %t", byCheck), func(t *testing.T) {
			h, nodes, bodies := real(t)
			before := map[string]shard.Info{}
			for key := range bodies {
				_, ref := h.onFirst(key)
				info, err := nodes.stores[0].Stat(t.Context(), ref, true)
				if err != nil || info.State != shard.StateOK {
					t.Fatalf("%s: %v, %v", key, info.State, err)
				}
				before[key] = info
				nodes.fs.ruin(t, info)
			}
			for key, body := range bodies {
				h.expect(key, body)
			}
			for key := range bodies {
				index, _ := h.onFirst(key)
				b := h.blob(key)
				if byCheck || index >= int(b.K) { // a GET may not read parity: only a check is sure to find it
					ref := metadata.BlobRef{Blob: *b, Bucket: h.bucket(), Key: key, Version: h.version(key).ID}
					if s := h.w.Check(t.Context(), &ref, uint8(index)); s != shard.StateCorrupt {
						t.Fatalf("a check finds %s %v", key, s)
					}
					h.report(key, index)
				}
			}
			testwait.Until(t, "both shards have repair rows", func() bool { return h.count().Pending == 2 })
			h.run()
			testwait.Until(t, "the rows are gone", h.repaired)
			if n := h.w.Metrics.Rebuilt.Load(); n != 2 {
				t.Errorf("%d rebuilt, expected both", n)
			}
			for key, body := range bodies {
				h.expect(key, body)
				_, ref := h.onFirst(key)
				info, err := nodes.stores[0].Stat(t.Context(), ref, true)
				if err != nil || info.State != shard.StateOK || info.Digest != before[key].Digest {
					t.Errorf("%s: %v (%s), %v", key, info.State, info.Detail, err)
				}
				if key == "small" && info.Path == before[key].Path && info.Offset == before[key].Offset {
					t.Errorf("%s was written where it could not be read", key)
				}
			}
			if st := nodes.stores[0].Status()[0]; st.State != "ok" || st.Shards != 2 {
				t.Errorf("the drive is %s with %d shards, %s", st.State, st.Shards, st.Cause)
			}
			if h.w.Metrics.UnknownShards.Load() != 0 || !h.w.drives.Health(1).Healthy(blob.Writes) || !h.w.drives.Health(1).Healthy(blob.Reads) {
				t.Error("one unreadable place was taken for a drive that fails")
			}
		})
	}
}

func TestOfADriveThatCannotReadAtAllNothingIsKnown(t *testing.T) {
	h, nodes, bodies := real(t)
	for key := range bodies {
		_, ref := h.onFirst(key)
		info, err := nodes.stores[0].Stat(t.Context(), ref, false)
		if err != nil {
			t.Fatal(err)
		}
		nodes.fs.ruin(t, info)
	}
	nodes.fs.kill()
	for key, body := range bodies {
		h.expect(key, body)
		index, ref := h.onFirst(key)
		if _, err := nodes.stores[0].Stat(context.Background(), ref, true); !oerr.Is(err, oerr.Unavailable) {
			t.Errorf("%s: %v, expected %s", key, err, oerr.Unavailable)
		}
		b := metadata.BlobRef{Blob: *h.blob(key), Bucket: h.bucket(), Key: key}
		if s := h.w.Check(t.Context(), &b, uint8(index)); s != shard.StateUnknown {
			t.Errorf("a check finds %s %v", key, s)
		}
	}
	if n := h.w.Metrics.UnknownShards.Load(); n != 2 || h.w.Metrics.VerifiedShards.Load() != 0 {
		t.Errorf("%d unknown and %d verified", n, h.w.Metrics.VerifiedShards.Load())
	}
	h.report("small", func() int { i, _ := h.onFirst("small"); return i }())
	h.run()
	testwait.Until(t, "the drive is known to ail", func() bool { return !h.w.drives.Health(1).Healthy(blob.Writes) })
	if n := h.count().Pending; n != 1 || h.w.Metrics.Rebuilt.Load() != 0 {
		t.Errorf("%d repair rows and %d rebuilt, expected the one that a test made and none", n, h.w.Metrics.Rebuilt.Load())
	}
}
