package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2"
	pb "go.etcd.io/raft/v3/raftpb"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const hashedKeys = 12

// newRangeCluster returns three replicas with hashedKeys keys and one request row. Each range check covers two rows.
func newRangeCluster(t *testing.T, hashTicks int) *cluster {
	t.Helper()
	c := newCluster(t, 3, func(_ ident.Node, cfg *Config) {
		cfg.Limits.HashRangeBytes = 2 * hashRowCost
	})
	c.bootstrap(1, 2, 3)
	for i := range hashedKeys {
		c.set(1, 1, fmt.Sprintf("%02d", i))
	}
	c.settled(fmt.Sprint(hashedKeys-1), 1, 1, 2, 3)
	closeAll(c)
	for n, h := range c.hosts {
		h.cfg.HashTicks = hashTicks
		c.open(n)
	}
	return c
}

func (c *cluster) addStrayRow(h *testHost, key string) {
	c.tb.Helper()
	if err := h.stores.state.db.Set(append(prefix(c.group, stateRow), key...), nil, pebble.NoSync); err != nil {
		c.tb.Fatal(err)
	}
}

// checks returns the hash checks in a host's log.
func (c *cluster) checks(h *testHost) []parsedEntry {
	c.tb.Helper()
	var checks []parsedEntry
	err := h.stores.log.scan(c.group, 0, 0, func(e *pb.Entry) (bool, error) {
		pe, err := parseEntry(e.Data)
		if pe.kind == entryHashCheck || pe.kind == entryRangeCheck {
			checks = append(checks, pe)
		}
		return true, err
	})
	if err != nil {
		c.tb.Fatal(err)
	}
	return checks
}

func TestRangeChecksFindAStrayRowAnywhereInAnIdleGroup(t *testing.T) {
	for name, key := range map[string]string{"between two ranges": "k/05x", "after the last row": "z"} {
		t.Run(name, func(t *testing.T) {
			c := newRangeCluster(t, 1)
			bad := c.hosts[3]
			c.addStrayRow(bad, key) // before the first election
			c.until("the stop", func() bool {
				if bad.Status()[0].Cause == StopDamaged {
					return true
				}
				// A replica that lags skips a check for a newer one. A write starts another pass.
				if l := c.leader(); len(c.checks(l)) > hashedKeys/2 && c.onLoop(l, func(r *replica) bool { return len(r.hashFrom) == 0 }) {
					c.set(1, 1, "00")
				}
				return false
			})
			if a, b := c.hosts[1].Status()[0], c.hosts[2].Status()[0]; a.Stopped+b.Stopped != "" {
				t.Fatalf("a sound replica stopped: %+v, %+v", a, b)
			}
		})
	}
}

func TestAnIdleGroupFinishesItsPassAndThenRests(t *testing.T) {
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) {
		cfg.Limits.HashRangeBytes = 2 * hashRowCost
	})
	c.bootstrap(1)
	for i := range hashedKeys {
		c.set(1, 1, fmt.Sprintf("%02d", i))
	}
	c.close(1)
	h := c.hosts[1]
	h.cfg.HashTicks = 3
	c.open(1)
	c.until("a finished pass after which no check is due", func() bool {
		return c.onLoop(h, func(r *replica) bool {
			return r.lastHash.index > 0 && r.lastHash.next == nil && len(r.hashFrom) == 0 && r.applied.index <= r.hashApplied
		})
	})
	var got []string
	for _, pe := range c.checks(h) {
		got = append(got, strings.TrimSuffix(string(pe.data), "\x00"))
	}
	if got, want := slices.Compact(got), []string{"", "k/01", "k/03", "k/05", "k/07", "k/09", "k/11"}; len(got) < len(want) || !slices.Equal(got[:len(want)], want) {
		t.Fatalf("checks began after %q, expected %q", got, want)
	}
}

func TestTheRangeSurvivesRestartsAndLeaderChanges(t *testing.T) {
	c := newRangeCluster(t, -1)
	check := func() []byte {
		var from []byte
		c.until("a check that all replicas have compared", func() bool {
			l := c.leader()
			before := l.appliedIndex(c.group)
			if l.CheckHashes(c.ctx(), c.group) != nil {
				return false
			}
			for _, h := range c.hosts {
				c.until("its comparison", func() bool {
					return c.leader() != l || c.onLoop(h, func(r *replica) bool {
						from = r.lastHash.from
						return r.lastHash.index > before && bytes.Equal(r.hashFrom, r.lastHash.next)
					})
				})
			}
			return c.leader() == l
		})
		return from
	}
	check()
	second := check()
	old := c.leader()
	c.until("another leader", func() bool {
		_ = old.TransferLeadership(c.ctx(), c.group, replicaOf(old.cfg.Node%3+1))
		return c.leader() != old
	})
	third := check()
	closeAll(c)
	for n := range c.hosts {
		c.open(n)
	}
	if again := check(); len(second) == 0 || bytes.Compare(third, second) <= 0 || bytes.Compare(again, third) < 0 {
		t.Fatalf("checks began at %q, after a leader change at %q, after a restart at %q", second, third, again)
	}
}

func TestTheCheckOfAnOldLogHashesAllRowsAtAPace(t *testing.T) {
	const rate = 4 << 20
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) { cfg.Limits.HashBytesPerSecond = rate })
	c.bootstrap(1)
	for i := range 64 {
		c.set(1, 1, fmt.Sprint(i, strings.Repeat("x", 32<<10)))
	}
	h, start := c.leader(), time.Now()
	err := h.call(c.ctx(), func(w *waiter) {
		h.core.proposeOwn(h.core.replicas[c.group], appendEntryData(nil, entryHashCheck, h.core.nextNonce(), nil))
		w.done(Applied{}, nil)
	})
	if err != nil {
		t.Fatal(err)
	}
	c.until("the hash", func() bool { return h.replica(c.group).shared.hashed.Load() > 0 })
	if took, least := time.Since(start), (2<<20-hashPaceBytes)*time.Second/rate; took < least {
		t.Errorf("2 MiB were hashed in %s, expected at least %s", took, least)
	}
	if checks := c.checks(h); len(checks) != 1 || checks[0].kind != entryHashCheck {
		t.Errorf("the log has %+v", checks)
	}
}

func TestNoCheckIsProposedUntilTheFormatLevelAllowsIt(t *testing.T) {
	var allowed atomic.Bool
	var asked atomic.Int64
	c := newCluster(t, 1, func(_ ident.Node, cfg *Config) {
		cfg.HashTicks = 1
		cfg.HashChecks = func() bool {
			asked.Add(1)
			return allowed.Load()
		}
	})
	c.bootstrap(1)
	c.set(1, 1, "key")
	h, before := c.leader(), asked.Load()
	c.until("several checks that were due", func() bool { return asked.Load() > before+3 })
	c.set(1, 1, "later") // whatever was proposed before is now in the log
	if checks := c.checks(h); len(checks) != 0 {
		t.Fatalf("the log has %+v", checks)
	}
	allowed.Store(true)
	c.until("a check", func() bool { return len(c.checks(h)) > 0 })
}

func TestAScanKeepsItsViewButNotItsTables(t *testing.T) {
	c := newCluster(t, 1, nil)
	state := c.hosts[1].stores.state
	const rows = 8
	put := func(fill byte) {
		for i := range byte(rows) {
			if err := state.db.Set(append(prefix(7, stateRow), i), bytes.Repeat([]byte{fill}, scanIteratorBytes/2), pebble.NoSync); err != nil {
				t.Fatal(err)
			}
		}
	}
	put(1)
	scan := state.scan(7, nil)
	defer func() { _ = scan.close() }()
	iterators := 0
	for i := range byte(rows) {
		if !scan.next() || scan.key[0] != i || scan.value[0] != 1 {
			t.Fatalf("row %d: key %x, %v", i, scan.key, scan.err)
		}
		if scan.bytes < scanIteratorBytes {
			iterators++
		}
		put(2)
	}
	if scan.next() || scan.err != nil || iterators != rows/2 {
		t.Fatalf("%d iterators, %v", iterators, scan.err)
	}
}

func TestAScanFailsWhenASnapshotReplacesItsRows(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.bootstrap(1)
	c.set(1, 1, "a")
	h := c.hosts[1]
	scan := h.stores.state.scan(c.group, nil)
	defer func() { _ = scan.close() }()
	src, err := newSnapshotSource(h.stores.state, chunkInfo{stream: ident.ID{1}, group: c.group, to: 1, from: 2, node: 2, term: 1}, 1<<10)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = src.close() }()
	chunk, err := src.next()
	if err != nil {
		t.Fatal(err)
	}
	staged, err := h.receiver.take(chunk)
	if err == nil {
		err = staged.ingest(h.stores.state)
	}
	if err != nil {
		t.Fatal(err)
	}
	if scan.next() || !errors.Is(scan.err, errRowsReplaced) {
		t.Fatalf("the scan went on, or ended as if there were no rows: %v", scan.err)
	}
}

func TestADisagreementWithoutAMajorityIsReported(t *testing.T) {
	c := newCluster(t, 2, nil)
	c.bootstrap(1, 2)
	c.set(1, 1, "a")
	reported := func() bool { return c.hosts[1].saw(EventHashDisagreement) || c.hosts[2].saw(EventHashDisagreement) }
	c.until("an agreement", func() bool {
		l := c.leader()
		_ = l.CheckHashes(c.ctx(), c.group)
		return c.onLoop(l, func(r *replica) bool {
			return slices.ContainsFunc(r.hashes, func(h hashResult) bool { return len(r.reports[h.index]) == 2 })
		})
	})
	if reported() {
		t.Fatal("equal replicas were reported")
	}
	c.addStrayRow(c.hosts[2], "z")
	c.until("the event", func() bool {
		_ = c.leader().CheckHashes(c.ctx(), c.group)
		return reported()
	})
	if a, b := c.hosts[1].Status()[0], c.hosts[2].Status()[0]; a.Stopped+b.Stopped != "" {
		t.Fatalf("a replica stopped without a majority against it: %+v, %+v", a, b)
	}
}

// CheckHashes has the replicas' hashes compared now. Leader only.
func (h *Host) CheckHashes(ctx context.Context, g ident.Group) error {
	return h.call(ctx, func(w *waiter) {
		r := h.core.replicas[g]
		if r == nil || r.stopped || !r.isReady() {
			w.done(Applied{}, oerr.Errorf("host.check_hashes", oerr.NotLeader, "group %d is not led here", g))
			return
		}
		h.core.checkHashes(r)
		w.done(Applied{}, nil)
	})
}
