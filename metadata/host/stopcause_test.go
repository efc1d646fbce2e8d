package host

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"

	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

func (c *cluster) follower() *testHost {
	return c.hosts[c.leader().cfg.Node%ident.Node(len(c.hosts))+1]
}

// recreate replaces a stopped replica by one of the next generation on the same host, as a node does.
func (c *cluster) recreate(h *testHost) uint64 {
	c.tb.Helper()
	old := h.Status()[0].Replica
	id := ReplicaIDAt(ReplicaDrive(old), ReplicaIncarnation(old), ReplicaGeneration(old)+1)
	c.until("removal", func() bool { return c.leader().Remove(c.ctx(), c.group, old) == nil })
	if err := h.DestroyReplica(c.ctx(), c.group, old); err != nil {
		c.tb.Fatal(err)
	}
	if err := h.CreateReplica(c.ctx(), c.group, id); err != nil {
		c.tb.Fatal(err)
	}
	c.until("a learner", func() bool {
		return c.leader().AddLearner(c.ctx(), c.group, Member{Replica: id, Node: h.cfg.Node}) == nil
	})
	c.until("promotion", func() bool { return c.leader().Promote(c.ctx(), c.group, id) == nil })
	return id
}

func TestADamagedReplicaIsRecreatedOnItsHost(t *testing.T) {
	c := newCluster(t, 3, nil)
	c.bootstrap(1, 2, 3)
	c.set(1, 11, "a")
	c.settled("a", 11, 1, 2, 3)
	h := c.follower()
	if err := h.stores.state.db.Set(append(prefix(c.group, stateRow), registerKey("stray")...), make([]byte, 8), pebble.NoSync); err != nil {
		t.Fatal(err)
	}
	c.until("the stop", func() bool {
		_ = c.leader().CheckHashes(c.ctx(), c.group)
		return h.Status()[0].Cause == StopDamaged
	})
	id := c.recreate(h)
	c.close(h.cfg.Node)
	c.open(h.cfg.Node)
	c.set(2, 12, "a")
	c.settled("a", 12, 1, 2, 3)
	if _, stray := h.get(c.group, "stray"); stray || h.Status()[0].Replica != id || h.Status()[0].Cause != StopNone {
		t.Fatalf("stray row: %t, status %+v", stray, h.Status()[0])
	}
}

func TestAReplicaRestoredFromAnOldCopyStopsAndIsRecreated(t *testing.T) {
	c := newCluster(t, 3, func(_ ident.Node, cfg *Config) { cfg.FS = vfs.NewCrashableMem() })
	c.bootstrap(1, 2, 3)
	var h *testHost
	value := uint64(0)
	c.until("a stop", func() bool { // a new leader does not know what was acknowledged, and just sends the entries again
		h = c.follower()
		old := h.cfg.FS.(*vfs.MemFS).CrashClone(vfs.CrashCloneCfg{})
		value++
		index := c.set(value, value, "a").Index
		c.until("its acknowledgement", func() bool { return c.leader().Status()[0].Progress[replicaOf(h.cfg.Node)] >= index })
		c.close(h.cfg.Node)
		h.cfg.FS = old
		c.open(h.cfg.Node)
		c.until("a stop or the entry", func() bool { return h.Status()[0].Stopped != "" || h.appliedIndex(c.group) >= index })
		return h.Status()[0].Stopped != ""
	})
	if s := h.Status()[0]; s.Cause != StopRolledBack || s.Stopped != rolledBack {
		t.Fatalf("%+v", s)
	}
	c.until("its writes", func() bool { return c.onLoop(h, func(r *replica) bool { return r.pending == 0 }) })
	closeAll(c) // no leader is left to tell it again
	c.open(h.cfg.Node)
	if s := h.Status()[0]; s.Cause != StopRolledBack || s.Stopped != rolledBack {
		t.Fatalf("after a restart: %+v", s)
	}
	if groups, err := h.stores.groups(); err != nil || !groups[c.group].condemned {
		t.Fatalf("the first release would run it: %+v, %v", groups, err)
	}
	for n := range c.hosts {
		if n != h.cfg.Node {
			c.open(n)
		}
	}
	c.recreate(h)
	c.settled("a", value, 1, 2, 3)
}

func TestAReplicaResumesAtAnEntryThatOnlyANewerBinaryKnows(t *testing.T) {
	var old atomic.Bool
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) {
		cfg.StateMachines = func(ident.Group) StateMachine {
			return &register{fail: func(ident.Group, uint64) error {
				if old.Load() {
					return oerr.Errorf("test", oerr.NotImplemented, "unknown command")
				}
				return nil
			}}
		}
	})
	c.bootstrap(1)
	c.set(1, 1, "a")
	old.Store(true)
	h := c.leader()
	if _, err := h.Propose(c.ctx(), c.group, command(opSet, 2, 0, 2, "a")); !oerr.Is(err, oerr.OutcomeUnknown) {
		t.Fatal(err)
	}
	for range 2 {
		c.until("the stop", func() bool { return h.Status()[0].Cause == StopUnknownEntry })
		c.close(1)
		c.open(1)
	}
	c.close(1)
	old.Store(false)
	c.open(1)
	c.settled("a", 2, 1)
}

func TestAnUnknownKindOfEntryIsNeverSkipped(t *testing.T) {
	for _, data := range [][]byte{{lastEntryKind + 1}, appendEntryData(nil, 200, 1, []byte("body"))} {
		c := newCluster(t, 1, nil)
		c.bootstrap(1)
		before := c.set(1, 1, "a").Index
		h := c.leader()
		err := h.call(c.ctx(), func(w *waiter) {
			h.core.proposeOwn(h.core.replicas[c.group], data)
			w.done(Applied{}, nil)
		})
		if err != nil {
			t.Fatal(err)
		}
		for range 2 {
			c.until("the stop", func() bool { return h.Status()[0].Stopped != "" })
			if s := h.Status()[0]; s.Cause != StopUnknownEntry || s.Applied < before || s.Applied >= s.Last {
				t.Fatalf("%+v", s)
			}
			c.close(1)
			c.open(1)
		}
	}
}

func TestDestroyingAReplicaDuringAnInstallDoesNotFailItsHost(t *testing.T) {
	installing, release := make(chan struct{}, 1), make(chan struct{})
	c := newCluster(t, 2, func(_ ident.Node, cfg *Config) {
		cfg.FS = errorfs.Wrap(cfg.FS, errorfs.InjectorFunc(func(op errorfs.Op) error {
			if op.Kind == errorfs.OpOpen && strings.Contains(op.Path, stageFolder) {
				retry.Signal(installing)
				<-release
			}
			return nil
		}))
	})
	c.bootstrap(1)
	h := c.hosts[2]
	if err := h.CreateReplica(c.ctx(), c.group, replicaOf(2)); err != nil {
		t.Fatal(err)
	}
	c.until("a learner", func() bool {
		return c.leader().AddLearner(c.ctx(), c.group, Member{Replica: replicaOf(2), Node: 2}) == nil
	})
	<-installing
	destroyed := make(chan error)
	go func() { destroyed <- h.DestroyReplica(c.ctx(), c.group, replicaOf(2)) }()
	c.until("the stop", func() bool { return h.Status()[0].Cause == StopRemoved })
	if err := h.Campaign(c.ctx(), c.group); err == nil { // the loop has finished the stop when it answers
		t.Error("a destroyed replica campaigns")
	}
	close(release)
	if err := <-destroyed; err != nil {
		t.Fatal(err)
	}
}

func TestForsakeFindsTheDriveOfARecreatedReplica(t *testing.T) {
	c := newCluster(t, 2, nil)
	members := []Member{{Replica: ReplicaIDAt(1, 1, 3), Node: 1}, {Replica: ReplicaIDAt(2, 1, 0xffff), Node: 2}}
	for _, m := range members {
		if err := c.hosts[m.Node].Bootstrap(c.ctx(), c.group, m.Replica, members); err != nil {
			t.Fatal(err)
		}
	}
	c.set(1, 1, "a")
	closeAll(c)
	if done, err := c.forsake(1, 2); err != nil || len(done) != 1 {
		t.Fatalf("%v, %v", done, err)
	}
	c.open(1)
	c.set(2, 2, "b")
	c.settled("a", 1, 1)
}
