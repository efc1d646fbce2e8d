package host

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"objstore/internal/ident"
)

// newLearnerPair returns a voter on node 1, which never loses its leadership, and an empty replica on node 2.
func newLearnerPair(t *testing.T, tweak func(*Config)) *cluster {
	t.Helper()
	c := newCluster(t, 2, func(_ ident.Node, cfg *Config) {
		cfg.ElectionTicks = 300
		tweak(cfg)
	})
	c.bootstrap(1)
	if err := c.hosts[1].Campaign(c.ctx(), c.group); err != nil {
		t.Fatal(err)
	}
	if err := c.hosts[2].CreateReplica(c.ctx(), c.group, replicaOf(2)); err != nil {
		t.Fatal(err)
	}
	c.set(1, 1, "a")
	return c
}

func (c *cluster) addLearner(n ident.Node) {
	c.tb.Helper()
	c.until("a learner", func() bool {
		return c.leader().AddLearner(c.ctx(), c.group, Member{Replica: replicaOf(n), Node: n}) == nil
	})
}

// keepWriting writes to node 1 from several goroutines until stop is called.
func (c *cluster) keepWriting(key string) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	for range 16 {
		wg.Go(func() {
			for ctx.Err() == nil {
				_, _ = c.hosts[1].Propose(ctx, c.group, command(opSet, 1, 0, 1, key)) // an outcome is not needed
			}
		})
	}
	return func() {
		cancel()
		wg.Wait()
	}
}

func TestOneSnapshotIsEnoughHoweverManyEntriesItTakes(t *testing.T) {
	const keep = 8
	c := newLearnerPair(t, func(cfg *Config) {
		cfg.Limits.LogKeepEntries = keep
		cfg.Sender = longSnapshots{cfg.Sender.(clusterSender), 1000 * keep}
	})
	defer c.keepWriting("k")()
	c.addLearner(2)
	var installed uint64
	c.until("a snapshot", func() bool {
		installed = c.hosts[2].appliedIndex(c.group)
		return installed > 0
	})
	head := c.hosts[1].appliedIndex(c.group)
	c.until("the learner to follow", func() bool { return c.hosts[2].Status()[0].Last >= head })
	if n := c.hosts[2].Metrics().SnapshotsIn; n > 1 {
		t.Fatalf("it took %d snapshots", n)
	}
	c.until("the log to be cut again", func() bool { return c.hosts[1].cutTo() > head })
}

//test:race-soak
func TestARestartedReplicaCatchesUpFromTheLog(t *testing.T) {
	c := newLearnerPair(t, func(*Config) {})
	c.addLearner(2)
	c.settled("a", 1, 2)
	leader := c.hosts[1]
	c.until("the leader to know that the first snapshot arrived", func() bool { return leader.Status()[0].Progress[replicaOf(2)] > 0 })
	c.close(2)
	stop := c.keepWriting(fmt.Sprint("k", strings.Repeat("x", 1<<10)))
	c.until("30,000 entries and 30 MiB", func() bool { return leader.appliedIndex(c.group) > 30_000 })
	stop()
	head := c.set(2, 2, "a").Index
	c.open(2)
	c.until("the learner to follow", func() bool { return c.hosts[2].Status()[0].Last >= head })
	if n := c.hosts[2].Metrics().SnapshotsIn; n != 0 {
		t.Fatalf("it took %d snapshots", n)
	}
}

// smallDrive reports that nothing is free.
type smallDrive struct{ vfs.FS }

func (smallDrive) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30}, nil
}

// endlessSnapshots never finishes a transfer.
type endlessSnapshots struct{ clusterSender }

func (endlessSnapshots) SendSnapshot(ctx context.Context, _ ident.Node, _ func() ([]byte, error)) error {
	<-ctx.Done()
	return ctx.Err()
}

//test:race-soak
func TestTheLogKeptForASnapshotIsBoundedByFreeSpace(t *testing.T) {
	c := newLearnerPair(t, func(cfg *Config) {
		cfg.FS, cfg.Sender = smallDrive{cfg.FS}, endlessSnapshots{cfg.Sender.(clusterSender)}
	})
	c.addLearner(2)
	leader := c.hosts[1]
	c.until("a transfer", func() bool { return c.onLoop(leader, func(r *replica) bool { return len(r.holds) > 0 }) })
	start := leader.appliedIndex(c.group)
	defer c.keepWriting(strings.Repeat("x", 32<<10))()
	c.until("a cut past the snapshot", func() bool {
		if leader.appliedIndex(c.group) > start+16*minLogBudget/(32<<10) {
			t.Fatal("the log has grown far beyond its budget")
		}
		return leader.cutTo() > start
	})
	if !leader.saw(EventSnapshotFailed) {
		t.Error("no event says why another snapshot is needed")
	}
}

// onLoop inspects the host's replica in the goroutine that owns it.
func (c *cluster) onLoop(h *testHost, f func(*replica) bool) (result bool) {
	c.tb.Helper()
	err := h.call(c.ctx(), func(w *waiter) {
		result = f(h.core.replicas[c.group])
		w.done(Applied{}, nil)
	})
	if err != nil {
		c.tb.Fatal(err)
	}
	return result
}

func TestAHoldFollowsAMemberOnlyWhileItMakesProgress(t *testing.T) {
	cfg := Config{Limits: Limits{LogKeepEntries: 100}}
	cfg.setDefaults()
	c := newCore(&cfg, &metrics{})
	r := &replica{log: &groupLog{last: entryID{index: 10_000}}, applied: entryID{index: 10_000}, holds: map[uint64]hold{}, matches: map[uint64]uint64{}}
	c.add(r)
	patience := holdElections * cfg.ElectionTicks
	for _, step := range []struct {
		what        string
		match       uint64
		ticks       int
		wantCutUpTo uint64
	}{
		{"far behind and advancing", 10, 1, 10},
		{"pausing", 10, patience, 10},
		{"advancing again", 5000, patience, 5000},
		{"stalled", 5000, 2, 9900},
		{"back", 6000, 1, 6000},
		{"caught up", 9990, 1, 9900},
	} {
		for range step.ticks {
			c.trackProgress(r, 2, step.match)
		}
		if got := c.cuttable(r); got != step.wantCutUpTo {
			t.Errorf("%s: the log may be cut up to %d, expected %d", step.what, got, step.wantCutUpTo)
		}
	}
}
