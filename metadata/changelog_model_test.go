package metadata

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"objstore/metadata/host/hosttest"
)

type keyedVersion struct {
	key string
	modelVersion
}

func (b *versionedBucket) bySeq() map[uint64]keyedVersion {
	out := map[uint64]keyedVersion{}
	for key, versions := range b.keys {
		for _, v := range versions {
			out[v.seq] = keyedVersion{key, *v}
		}
	}
	return out
}

// difference derives the last command's change from the model's versions before and after it.
func (b *versionedBucket) difference(before, after map[uint64]keyedVersion) (ChangeKind, keyedVersion) {
	if v, ok := after[b.seq]; ok && before[b.seq].seq == 0 {
		return map[Op]ChangeKind{OpPut: ChangePut, OpDelete: ChangeMarker, OpExpire: ChangeExpiryMarker}[b.last.Op], v
	}
	for seq, old := range before {
		switch v, ok := after[seq]; {
		case !ok && b.last.Op == OpExpire:
			return ChangeExpired, old
		case !ok:
			return ChangeDelete, old
		case !slices.Equal(v.tags, old.tags):
			return ChangeTagsPut, v
		case v.lock.Hold != old.lock.Hold:
			return ChangeLegalHold, v
		case v.lock != old.lock:
			return ChangeRetention, v
		}
	}
	return 0, keyedVersion{}
}

//test:norace
func TestTheLogHasExactlyTheChangesOfTheModel(t *testing.T) {
	kinds := map[ChangeKind]int{}
	for seed := range uint64(16) {
		g, _ := newLoggedGroup(t, "a")
		b := &versionedBucket{group: g, rand: rand.New(rand.NewPCG(seed, 1)), now: 1000, keys: map[string][]*modelVersion{}, seen: map[string]int{}}
		b.lifecycle = b.setLifecycle("rules")
		var end uint64
		for range 300 {
			before := b.bySeq()
			b.step()
			b.do(b.last) // a retry
			var want []Change
			got := b.changesAfter(end)
			if kind, v := b.difference(before, b.bySeq()); kind != 0 {
				end++
				kinds[kind]++
				want = []Change{{Position: end, Kind: kind, Key: v.key, Version: v.id(), DeleteMarker: v.marker, Seq: v.seq,
					SpanSeq: b.seq, Versioning: b.versioning, Size: v.size, ETag: "e", Time: b.now}}
				if v.blob.IsZero() {
					want[0].ETag = strings.Repeat("x", int(v.size))
				}
			}
			if !slices.Equal(got, want) {
				t.Fatalf("seed %d, op %d: logged %+v, expected %+v", seed, b.last.Op, got, want)
			}
		}
	}
	if len(kinds) != 8 {
		t.Errorf("the runs reached %d of 8 kinds: %v", len(kinds), kinds)
	}
}

// modelConsumer reads ahead of its cursor, and commits now and then.
type modelConsumer struct {
	start     uint64 // the end of the log when it subscribed
	read, run uint64 // the last position that it read, and how many consecutive ones end there
	committed map[uint64]bool
}

type logModel struct {
	*group
	rows      *hosttest.Rows
	rand      *rand.Rand
	keys      []string // by position - 1
	consumers map[string]*modelConsumer
	takenBack int // commits that lowered Missed
}

func (m *logModel) commit(name string) {
	c, before := m.consumers[name], m.notified(name)
	advance := advanceCommand(before, c.read)
	advance.Log.Advance.Handled = c.run
	m.must(advance)
	for i := range c.run {
		c.committed[c.read-i] = true
	}
	if m.notified(name).Missed < before.Missed {
		m.takenBack++
	}
}

func (m *logModel) read(name string) {
	c := m.consumers[name]
	a := m.ask(&Query{Op: QueryChanges, Position: c.read, Max: 1 + m.rand.IntN(90)})
	for _, change := range a.Changes {
		if change.Position != c.read+1 {
			m.commit(name)
			c.run = 0
		}
		c.read, c.run = change.Position, c.run+1
		if change.Key != m.keys[c.read-1] {
			m.t.Fatalf("read %+v, expected key %q", change, m.keys[c.read-1])
		}
	}
	if len(a.Changes) > 0 && a.Truncated != (c.read < a.Logs[0].End) {
		m.t.Fatalf("truncated %t at %d of %d", a.Truncated, c.read, a.Logs[0].End)
	}
}

func (m *logModel) step() {
	name, end := fmt.Sprint(m.rand.IntN(3)), uint64(len(m.keys))
	c := m.consumers[name]
	switch n := m.rand.IntN(100); {
	case c == nil || n < 3:
		delete(m.consumers, name)
		if c == nil {
			m.consumers[name] = &modelConsumer{start: end, read: end, committed: map[uint64]bool{}}
		}
		subscribe := subscribeCommand(slices.Sorted(maps.Keys(m.consumers))...)
		subscribe.Log.LimitBytes = MinLogLimit
		m.must(subscribe)
	case n < 40:
		for range m.rand.IntN(20) {
			put := m.inline(strings.Repeat("k", MaxKeyLen-m.rand.IntN(9)*50), "x")
			m.keys = append(m.keys, put.Key)
			put.Now = int64(len(m.keys))
			m.must(put)
		}
	case n < 75:
		m.read(name)
	case n < 90:
		m.commit(name)
	case n < 93: // a new leader
		c.read, c.run = m.notified(name).Cursor, 0
	case n < 96: // a late commit of an old leader
		m.must(advanceCommand(m.notified(name), c.start))
	default:
		keep, before := 1+m.rand.Int64N(MinLogLimit), m.changeLog().Bytes
		m.must(trimCommand(keep))
		if after := m.changeLog().Bytes; after > keep || after < min(before, keep-MaxKeyLen-100) {
			m.t.Fatalf("trimming %d bytes to %d left %d", before, keep, after)
		}
	}
}

func (m *logModel) check() {
	log := m.changeLog()
	lowest := log.End
	for _, s := range log.Subscribers {
		c := m.consumers[s.Name]
		var gaps, missed uint64
		for p := c.start + 1; p <= s.Cursor; p++ {
			if !c.committed[p] {
				missed++
				if p == c.start+1 || c.committed[p-1] {
					gaps++
				}
			}
		}
		if s.Gaps != gaps || s.Missed != missed || s.Cursor-c.start != missed+uint64(len(c.committed)) ||
			(s.Cursor < log.End && s.OldestTime != int64(s.Cursor+1)) {
			m.t.Fatalf("%+v, expected %d gaps of %d changes and %d deliveries", s, gaps, missed, len(c.committed))
		}
		lowest = min(lowest, s.Cursor)
	}
	if log.End != uint64(len(m.keys)) || log.Trimmed != lowest || log.Bytes > MinLogLimit || len(log.Subscribers) != len(m.consumers) {
		m.t.Fatalf("after %d changes: %+v", len(m.keys), log)
	}
}

//test:norace
func TestEachChangeIsDeliveredOrCountedExactly(t *testing.T) {
	takenBack := 0
	for seed := range uint64(12) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			m := &logModel{rand: rand.New(rand.NewPCG(seed, 2)), consumers: map[string]*modelConsumer{}}
			m.group, m.rows = newLoggedGroup(t)
			for range 250 {
				m.step()
				m.check()
			}
			if dead := logRowBytes(m.rows, logChangeRow) - m.changeLog().Bytes; dead < 0 || dead >= purgeBytes {
				t.Errorf("%d bytes of trimmed rows are left", dead)
			}
			takenBack += m.takenBack
		})
	}
	if takenBack == 0 {
		t.Error("no change was dropped between its delivery and the commit")
	}
}
