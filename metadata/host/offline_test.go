package host

import (
	"fmt"
	"maps"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"objstore/internal/ident"
)

// offline runs f on a closed node's stores.
func (c *cluster) offline(n ident.Node, readOnly bool, f func(*Offline) error) {
	c.tb.Helper()
	o, err := OpenOffline(c.hosts[n].cfg, readOnly)
	if err == nil {
		err = f(o)
	}
	if err != nil {
		c.tb.Fatal(err)
	}
	if err := o.Close(); err != nil {
		c.tb.Fatal(err)
	}
}

// inspect returns a closed node's replicas, and the rows of the usable one.
func (c *cluster) inspect(n ident.Node) (found []StoredReplica, rows map[string]string) {
	c.tb.Helper()
	rows = map[string]string{}
	c.offline(n, true, func(o *Offline) (err error) {
		if found, err = o.Replicas(); err != nil || len(found) == 0 {
			return err
		}
		return o.Inspect(&found[0], func(r Reader) error {
			it, err := r.Iter(nil, nil)
			if err != nil {
				return err
			}
			for it.Next() {
				rows[string(it.Key())] = string(it.Value())
			}
			return it.Close()
		})
	})
	return found, rows
}

// withUncommittedTail stops three replicas. One of them holds a write of x = 6, but knows of no commit.
func withUncommittedTail(t *testing.T, disks map[ident.Node]*vfs.MemFS) (*cluster, ident.Node) {
	c := newCluster(t, 3, crashable(disks))
	c.bootstrap(1, 2, 3)
	c.set(1, 5, "x")
	c.settled("x", 5, 1, 2, 3)
	c.set(2, 6, "x")
	c.settled("x", 6, 1)
	closeAll(c)
	c.offline(1, false, func(o *Offline) error { // forget that any entry was committed
		meta, err := o.stores.state.meta(c.group)
		if err != nil {
			return err
		}
		l, err := o.stores.log.load(c.group, 0)
		if err != nil {
			return err
		}
		meta.entryID, l.hs.commit = l.trunc, l.trunc.index
		if _, _, err := o.stores.log.write([]*appendTask{{r: &replica{group: c.group, log: l}, hs: l.hs, writeHS: true, sync: true}}); err != nil {
			return err
		}
		return o.stores.state.put(c.group, &meta)
	})
	return c, 1
}

func restartOn(c *cluster, n ident.Node, generation uint16) Restart {
	id := ReplicaIDAt(ident.Drive(n), 1, generation)
	return Restart{Group: c.group, Replica: id, Term: 1000 * uint64(generation), Index: 5000 * uint64(generation), Members: []Member{{Replica: id, Node: n}}}
}

func TestAGroupContinuesFromOneReplicaWithItsUncommittedEntries(t *testing.T) {
	c, n := withUncommittedTail(t, map[ident.Node]*vfs.MemFS{})
	c.offline(n, false, func(o *Offline) error { return o.Continue(restartOn(c, n, 1)) })
	c.open(n)
	c.settled("x", 6, n)
	if at := c.set(3, 7, "x"); at.Index <= 5000 {
		t.Fatalf("the next entry has index %d", at.Index)
	}
	// The old majority returns and elects a leader. Nothing passes between the two sides.
	c.open(2)
	c.open(3)
	c.until("a leader of the old members", func() bool { return c.hosts[2].Leader(c.group) != 0 })
	if _, err := c.hosts[n].ReadIndex(c.ctx(), c.group); err != nil {
		t.Fatal(err)
	}
	c.settled("x", 7, n)
	c.settled("x", 6, 2, 3)
}

func TestInspectionWritesNothing(t *testing.T) {
	disks := map[ident.Node]*vfs.MemFS{}
	c, n := withUncommittedTail(t, disks)
	before := disks[n].String()
	found, rows := c.inspect(n)
	if _, want := c.inspect(2); len(found) != 1 || found[0].LastCommand == nil || len(found[0].Configs[0]) != 3 || len(rows) < len(want) {
		t.Fatalf("found %+v with rows %q", found, rows)
	}
	if after := disks[n].String(); after != before {
		t.Fatalf("the files were\n%s\nand are\n%s", before, after)
	}
}

// TestARestartSurvivesAPowerCutAtAnyWrite expects the replica to keep all its rows, and a second restart to work.
//
//test:race-soak
func TestARestartSurvivesAPowerCutAtAnyWrite(t *testing.T) {
	disks := map[ident.Node]*vfs.MemFS{}
	c, n := withUncommittedTail(t, disks)
	_, want := c.inspect(n)
	states := map[string]int{}
	for at := int64(1); ; at++ {
		cut := &powerCut{fs: &steadyFS{MemFS: disks[n].CrashClone(vfs.CrashCloneCfg{})}, at: at, left: make(chan *vfs.MemFS, 1)}
		c.hosts[n].cfg.FS = errorfs.Wrap(cut.fs, cut)
		c.offline(n, false, func(o *Offline) error { return o.Continue(restartOn(c, n, 1)) })
		if cut.seen.Load() < at {
			break
		}
		c.hosts[n].cfg.FS = <-cut.left
		found, rows := c.inspect(n)
		if len(found) != 1 || !maps.Equal(rows, want) {
			t.Fatalf("cut before operation %d: %+v with rows %q", at, found, rows)
		}
		states[fmt.Sprint(ReplicaGeneration(found[0].Replica), found[0].LastIndex == 5000)]++
		c.offline(n, false, func(o *Offline) error { return o.Continue(restartOn(c, n, 2)) })
		if found, rows = c.inspect(n); found[0].LastIndex != 10000 || !maps.Equal(rows, want) {
			t.Fatalf("cut before operation %d, then repeated: %+v with rows %q", at, found, rows)
		}
	}
	if len(states) != 3 {
		t.Fatalf("the cuts must come before, between and after the two writes: %v", states)
	}
}

func TestStagedRowsReplaceAReplicaOnlyWhenActivated(t *testing.T) {
	c, n := withUncommittedTail(t, map[ident.Node]*vfs.MemFS{})
	want := map[string]string{}
	c.offline(n, false, func(o *Offline) error {
		return o.Stage(c.group, func(add func(key, value []byte) error) (err error) {
			for i := 0; i < 3 && err == nil; i++ { // more than one batch
				key, value := fmt.Sprint("key", i), make([]byte, maxApplyBatchBytes*2/3)
				want[key], err = string(value), add([]byte(key), value)
			}
			return err
		})
	})
	if found, _ := c.inspect(n); len(found) != 0 {
		t.Fatalf("staged rows count as %+v", found)
	}
	c.offline(n, false, func(o *Offline) error { return o.Activate(restartOn(c, n, 1)) })
	if _, rows := c.inspect(n); !maps.Equal(rows, want) {
		t.Fatalf("%d rows, expected %d", len(rows), len(want))
	}
}

func TestViewCommittedLeavesOutTheUncommittedTail(t *testing.T) {
	c, tail := withUncommittedTail(t, map[ident.Node]*vfs.MemFS{})
	for n, want := range map[ident.Node]bool{tail: false, 2: true} {
		found := !want
		c.offline(n, true, func(o *Offline) error {
			return o.ViewCommitted(c.group, func(r Reader) error {
				it, err := r.Iter(nil, nil)
				if err != nil {
					return err
				}
				found = it.Next()
				return it.Close()
			})
		})
		if found != want {
			t.Errorf("node %d has rows: %t, want %t", n, found, want)
		}
	}
}
