package store

import (
	"context"
	"crypto/sha256"
	"math/rand/v2"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/shard"
)

// paddedStore is a drive whose index also has rows without a shard, numbered from first up to next.
type paddedStore struct {
	*rig
	index       *index
	first, next int
	shards      []shard.Spec // the real ones
}

func newPaddedStore(tb testing.TB) *paddedStore {
	r := newRig(tb, 1, func(c *Config) { c.Drives[0].SegmentSize = 8 * minSegment })
	return &paddedStore{rig: r, index: r.all()[0].index}
}

func padding(i int) (rowKey, *row) {
	sum := sha256.Sum256(le.AppendUint64(nil, uint64(i)))
	return keyOf(ident.ID(sum[:16]), 0), &row{Kind: rowFile, Length: 1 << 20, Digest: le.Uint64(sum[16:])}
}

// pad adds n rows with random keys, in batches like those of a group commit.
func (s *paddedStore) pad(n int) {
	for end := s.next + n; s.next < end; {
		var changes []change
		for ; s.next < end && len(changes) < 100; s.next++ {
			key, r := padding(s.next)
			changes = append(changes, change{key: key, new: r})
		}
		if _, err := s.index.apply(changes, nil); err != nil {
			s.t.Fatal(err)
		}
	}
}

func (s *paddedStore) lookUp(i int) {
	key, _ := padding(i)
	if _, ok, err := s.index.get(key); err != nil || ok != (s.first <= i && i < s.next) {
		s.t.Fatalf("row %d of %d to %d: found %t, error %v", i, s.first, s.next, ok, err)
	}
}

// settle waits for the index's flushes and compactions.
func (s *paddedStore) settle() {
	testwait.Until(s.t, "the index is idle", func() bool {
		m := s.index.db.Metrics()
		return m.Flush.NumInProgress == 0 && m.Compact.NumInProgress == 0
	})
}

func (s *paddedStore) flush() {
	if err := s.index.flush(); err != nil {
		s.t.Fatal(err)
	}
	s.settle()
}

//test:race-soak
func TestTheIndexCachesBlocksWhenItsMemtablesAreFullSize(t *testing.T) {
	s := newPaddedStore(t)
	for s.index.db.Metrics().MemTable.Size+s.index.db.Metrics().MemTable.ZombieSize < 2*indexTableBytes {
		s.pad(20_000)
		s.settle()
	}
	s.flush()
	const rows = 1000
	var misses int64
	for range 2 {
		before := s.index.db.Metrics().BlockCache.Misses
		for i := range rows {
			s.lookUp(i % 100)
		}
		misses = s.index.db.Metrics().BlockCache.Misses - before
	}
	if misses > rows/10 { // Pebble may read a few blocks for its table statistics
		t.Errorf("%d repeated lookups read %d blocks from the drive", rows, misses)
	}
}

func TestIndexFiltersAnswerLookupsOfAbsentShards(t *testing.T) {
	s := newPaddedStore(t)
	s.pad(1000)
	s.flush()
	if s.index.db.Metrics().Levels[0].TablesCount == 0 {
		t.Fatal("the test needs a table above the last level")
	}
	for i := range 1000 {
		s.lookUp(s.next + i)
	}
	if hits := s.index.db.Metrics().Filter.Hits; hits < 900 {
		t.Errorf("filters answered %d of 1000 lookups", hits)
	}
}

// putShards writes n real shards of 8 KiB from 32 goroutines.
func (s *paddedStore) putShards(b *testing.B, n int) {
	first := len(s.shards)
	for range n {
		s.shards = append(s.shards, specOf(1, 8<<10))
	}
	var done atomic.Int64
	var g errgroup.Group
	for range 32 {
		g.Go(func() error {
			for i := int(done.Add(1)); i <= n; i = int(done.Add(1)) {
				if _, err := s.put(context.Background(), s.shards[first+i-1], 8<<10); err != nil {
					return err
				}
			}
			return nil
		})
	}
	if err := g.Wait(); err != nil {
		b.Fatal(err)
	}
}

// replaceRows does to the index what writing n shards and deleting the n oldest does, so that its size stays the same.
func (s *paddedStore) replaceRows(n int) {
	var changes []change
	for i := range n {
		s.lookUp(s.next + len(changes)/2)
		s.lookUp(s.first + len(changes)/2)
		newKey, newRow := padding(s.next + len(changes)/2)
		oldKey, oldRow := padding(s.first + len(changes)/2)
		changes = append(changes, change{key: newKey, new: newRow}, change{key: oldKey, old: oldRow})
		if len(changes) < 32 && i < n-1 {
			continue
		}
		if _, err := s.index.apply(changes, nil); err != nil {
			s.t.Fatal(err)
		}
		s.first += len(changes) / 2
		s.next += len(changes) / 2
		changes = changes[:0]
	}
}

func processCPU(b *testing.B) time.Duration {
	var t unix.Timespec
	if err := unix.ClockGettime(unix.CLOCK_PROCESS_CPUTIME_ID, &t); err != nil {
		b.Fatal(err)
	}
	return time.Duration(t.Nano())
}

// BenchmarkIndexScale compares the CPU time of a drive with 200,000 index rows and one with 2 million, compactions
// included. An iteration is one round on each drive; run it with -benchtime 5x.
func BenchmarkIndexScale(b *testing.B) {
	const steps, realShards = 10, 10_000
	var stores [2]*paddedStore
	for i, rows := range []int{200_000, 2_000_000} {
		stores[i] = newPaddedStore(b)
		for range steps { // spreads the real shards over all levels
			stores[i].putShards(b, realShards/steps)
			stores[i].pad((rows - realShards) / steps)
		}
		stores[i].flush()
	}
	compare := func(name string, ops int, round func(b *testing.B, s *paddedStore, ops int)) {
		b.Run(name, func(b *testing.B) {
			var cpu [2]time.Duration
			for b.Loop() {
				for i, s := range stores {
					start := processCPU(b)
					round(b, s, ops)
					s.settle()
					cpu[i] += processCPU(b) - start
				}
			}
			b.ReportMetric(cpu[0].Seconds()*1e6/float64(b.N*ops), "small-cpu-µs")
			b.ReportMetric(cpu[1].Seconds()*1e6/float64(b.N*ops), "large-cpu-µs")
			b.ReportMetric(float64(cpu[1])/float64(cpu[0]), "ratio")
		})
	}
	compare("index-lookup", 20_000, func(_ *testing.B, s *paddedStore, ops int) {
		for range ops {
			s.lookUp(s.first + rand.IntN(s.next-s.first))
		}
	})
	compare("shard-read", 10_000, func(b *testing.B, s *paddedStore, ops int) {
		dst := make([]byte, 8<<10)
		for range ops {
			spec := &s.shards[rand.IntN(len(s.shards))]
			if _, err := s.Read(context.Background(), shard.ReadRequest{Ref: spec.Ref, Length: spec.Length}, nil, dst); err != nil {
				b.Fatal(err)
			}
		}
	})
	compare("shard-write", 2000, func(b *testing.B, s *paddedStore, ops int) { s.putShards(b, ops) })
	compare("index-replace", 30_000, func(_ *testing.B, s *paddedStore, ops int) { s.replaceRows(ops) })
}
