package host

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
)

const testLogGroup = 3

// writeLog stores an applied and flushed log with entries of the given sizes. Entry i has term i.
func writeLog(t *testing.T, fs vfs.FS, sizes []int) Config {
	t.Helper()
	cfg := Config{Dir: "/drive", FS: fs, Node: 1, Sender: nopSender{}, StateMachines: func(ident.Group) StateMachine { return &register{} }}
	cfg.setDefaults()
	s, err := openStores(&cfg, storeHooks{})
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	check(err)
	check(s.create(testLogGroup, 1, nil))
	task := &appendTask{r: &replica{group: testLogGroup, log: &groupLog{}}}
	for i, size := range sizes {
		task.entries = append(task.entries, &pb.Entry{Index: new(uint64(i + 1)), Term: new(uint64(i + 1)), Data: make([]byte, size)})
	}
	_, _, err = s.log.write([]*appendTask{task})
	check(err)
	last := uint64(len(sizes))
	check(s.state.put(testLogGroup, &appliedMeta{entryID: entryID{last, last}, members: []Member{{Replica: 1, Node: 1}, {Replica: 2, Node: 2}}}))
	check(s.log.db.Flush())
	check(s.close())
	return cfg
}

// openLog opens a host on what writeLog stored.
func openLog(t *testing.T, cfg Config) (*cluster, *testHost) {
	t.Helper()
	h, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = h.Close()
		<-h.done
	})
	return &cluster{tb: t, group: testLogGroup}, &testHost{Host: h}
}

func entrySizes(n, size int) []int {
	sizes := make([]int, n)
	for i := range sizes {
		sizes[i] = size
	}
	return sizes
}

//test:race-soak
func TestOpenDoesNotReadTheAppliedLog(t *testing.T) {
	const entries, size = 200, 64 << 10 // one block each
	cfg := writeLog(t, vfs.NewMem(), entrySizes(entries, size))
	var reads atomic.Int64
	cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
		if op.Kind == errorfs.OpFileReadAt && strings.Contains(op.Path, "/log/") {
			reads.Add(1)
		}
		return nil
	}))
	c, h := openLog(t, cfg)
	if n := reads.Load(); n > entries/2 {
		t.Errorf("%d reads for %d applied entries", n, entries)
	}
	c.onLoop(h, func(r *replica) bool {
		if term, err := r.log.Term(7); err != nil || term != 7 || r.log.last != (entryID{entries, entries}) || r.stopped {
			t.Errorf("entry 7 has term %d (%v), the last is %v, stopped: %t", term, err, r.log.last, r.stopped)
		}
		if got := r.log.bytes; got < entries*size*9/10 || got > entries*size*11/10 {
			t.Errorf("counted %d bytes, expected about %d", got, entries*size)
		}
		return true
	})
}

func TestCuttingSmallEntriesKeepsTheLargeOnesCounted(t *testing.T) {
	const small, large, size = 900, 100, 32 << 10
	c, h := openLog(t, writeLog(t, vfs.NewMem(), append(entrySizes(small, 10), entrySizes(large, size)...)))
	c.onLoop(h, func(r *replica) bool {
		h.core.cut(r, entryID{small, small})
		if got := r.log.bytes; got < large*size*9/10 || got > large*size*11/10 {
			t.Errorf("counted %d bytes, expected about %d", got, large*size)
		}
		return true
	})
}
