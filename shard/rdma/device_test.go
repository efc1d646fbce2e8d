package rdma

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/adapter"
	"objstore/shard/shardtest"
)

// library loads the real one; without a device the test is skipped with what is missing.
func library(t testing.TB) *verbs.Library {
	t.Helper()
	lib, err := verbs.Load()
	if errors.Is(err, verbs.ErrNoDevice) || errors.Is(err, verbs.ErrLibraryAbsent) || errors.Is(err, verbs.ErrBuiltWithout) {
		t.Skipf("needs an RDMA device, such as Soft-RoCE: %v", err)
	}
	check(t, err)
	return lib
}

// deviceNodes are two nodes on the devices of this machine.
func deviceNodes(t testing.TB, o testOptions) (a, b *testNode, m *shardtest.Mem) {
	return deviceNodesOf(t, library(t), o)
}

func deviceNodesOf(t testing.TB, lib *verbs.Library, o testOptions) (a, b *testNode, m *shardtest.Mem) {
	o.lib = func(ident.Node) opener { return adapter.Library{Library: lib} }
	c := newTestCluster(t)
	m = shardtest.NewMem(3)
	t.Cleanup(func() { // runs last: nothing is left of either node
		if s := lib.Stats(); s.QPs+s.CQs+s.MRs+s.PDs+s.Devices != 0 {
			t.Errorf("left behind: %+v", s)
		}
	})
	a, b = c.start(t, 1, shardtest.NewMem(1), o), c.start(t, 2, m, o)
	c.connect(t)
	return a, b, m
}

func TestDeviceShardsPassTheSuite(t *testing.T) {
	shardtest.Run(t, func(t *testing.T) shardtest.Subject {
		a, b, m := deviceNodes(t, testOptions{})
		s := shardtest.MemSubject(m, 3)
		s.Endpoint, s.Pools = a.shards.Moved(2), []*shard.Pool{a.put, b.receive, b.offering}
		return registered(s, a)
	})
}

func TestDeviceCarriesWholeShards(t *testing.T) {
	var fell atomic.Int64
	a, b, _ := deviceNodes(t, testOptions{fallback: func(_ ident.Node, r shard.Reason) {
		if fell.Add(1); !shardtest.Starved(r.String()) {
			t.Errorf("fell back: %s", r)
		}
	}})
	for range 5 { // until the machine has not stood still meanwhile
		fell.Store(0)
		carryWhole(t, a, func() bool { return fell.Load() == 0 })
		if fell.Load() == 0 {
			break
		}
	}
	if fell.Load() > 0 {
		t.Error("RDMA never carried a whole shard")
	}
	for _, r := range append(a.fabric.Rails(), b.fabric.Rails()...) {
		t.Logf("%+v", r)
	}
}

// carryWhole puts and gets a shard, by RDMA alone when nothing fell back.
func carryWhole(t *testing.T, a *testNode, undisturbed func() bool) {
	t.Helper()
	counts := map[string]int{}
	ep := shard.Counted(a.shards.Moved(2), "rdma", func(tr string, n int, _ time.Duration) { counts[tr] += n })
	s, data, crcs := testShard(1, 16<<20)
	buf, err := a.put.Get(within(t, patience), len(data))
	check(t, err)
	defer buf.Release()
	copy(buf.B, data)
	w, err := ep.Create(within(t, patience), s)
	check(t, err)
	check(t, w.Append(within(t, patience), buf, buf.B, crcs))
	_, err = w.Commit(within(t, patience))
	check(t, err)
	clear(buf.B)
	got, err := ep.Read(within(t, patience), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, buf.B)
	check(t, err)
	check(t, shard.CheckBlocks(s.Blob, s.Index, 0, buf.B, got))
	if undisturbed() && (counts["rdma"] != 2*len(data) || counts["tcp"] != 0) {
		t.Errorf("carried %v, expected %d by RDMA", counts, 2*len(data))
	}
}
