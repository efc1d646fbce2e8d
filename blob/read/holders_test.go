package read_test

import (
	"bytes"
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// moving is a blob all of whose slots move to unused drives.
type moving struct {
	*blobtest.Harness
	body     []byte
	b        *metadata.Blob
	from, to []ident.Drive
	started  *cluster.View // not yet installed
}

func newMoving(t *testing.T, p erasure.Profile, size int, tune ...func(*object.Config)) *moving {
	m := &moving{Harness: blobtest.New(t, p, p.N(), tune...), body: blobtest.RandomBody(1, size)}
	m.Put("key", m.body)
	m.Drives.Self = 99 // holds no parity, so data shards are read
	m.b, m.started = m.Blob("key"), m.Source.View()
	m.from = m.started.PGs[m.b.PG].Drives
	for i, d := range m.from {
		m.to = append(m.to, blobtest.OppositeDrive(d, p))
		m.started = objecttest.Moved(m.started, m.b.PG, i, m.to[i])
	}
	return m
}

func (m *moving) at(d ident.Drive, i int) (*shardtest.Mem, shard.Ref) {
	return m.Nodes.Node(ident.Node(d)), shard.Ref{Drive: d, Incarnation: 1, Blob: m.b.ID, Index: uint8(i)}
}

// carry does the mover's work for shard i.
func (m *moving) carry(i int) {
	from, old := m.at(m.from[i], i)
	to, ref := m.at(m.to[i], i)
	data, crcs := from.Data(old)
	w, err := to.Create(context.Background(), shard.Spec{Ref: ref, Length: uint64(len(data))})
	if err == nil {
		err = w.Append(context.Background(), nil, data, crcs)
	}
	if err == nil {
		_, err = w.Commit(context.Background())
	}
	if err != nil {
		m.T.Error(err)
	}
	from.Drop(old)
}

func (m *moving) carryAll() {
	for i := range m.from {
		m.carry(i)
	}
}

func (m *moving) finished() *cluster.View {
	v := m.started
	for i := range m.from {
		v = objecttest.Finished(v, m.b.PG, i)
	}
	return v
}

func (m *moving) expectNoReports() {
	m.T.Helper()
	<-time.After(time.Second)
	if rows, events := m.RepairRows(), m.Events.Count(blob.EventShardBad); rows != 0 || events != 0 {
		m.T.Errorf("%d repair rows and %d bad shards, expected none", rows, events)
	}
}

//test:race-soak
func TestReadsFindShardsAtEveryStageOfAMove(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 1, M: 1}, {K: 2, M: 1}, {K: 4, M: 2}} {
		blobtest.InBubble(t, p.String(), func(t *testing.T) {
			m := newMoving(t, p, 3<<20+17)
			m.Source.Set(m.started)
			for i := 0; i <= p.N(); i++ {
				for _, local := range []ident.Drive{m.from[p.K], m.to[p.K]} { // with local parity on each holder
					m.Drives.Self, m.Nodes.Local = ident.Node(local), ident.Node(local)
					m.Expect("key", m.body)
				}
				placer, err := m.ReadPlaced("key", 0, int64(len(m.body)), nil)
				if err != nil || placer.Placed != len(m.body) {
					t.Fatalf("%d shards moved: %d of %d bytes were placed directly: %v", i, placer.Placed, len(m.body), err)
				}
				placer.Expect(fmt.Sprint(i, " shards moved"), m.body)
				if i < p.N() {
					m.carry(i)
				}
			}
			if n := m.Events.Count(blob.EventDegraded); n != 0 {
				t.Errorf("%d degraded reads, expected none", n)
			}
			m.expectNoReports()
		})
	}
}

func TestASearchFindsAShardThatMovesWhileItRuns(t *testing.T) {
	for _, out := range []bool{false, true} {
		blobtest.InBubble(t, fmt.Sprint("out=", out), func(t *testing.T) {
			m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.OneSlab)
			m.Source.Set(m.started)
			for i, d := range m.from {
				m.Source.Edit(func(v *cluster.View) { v.Drives[d].Out = out })
				m.Nodes.Node(ident.Node(d)).SetFault(func(context.Context, shardtest.Call) error {
					m.carry(i)
					return nil
				})
			}
			m.Expect("key", m.body)
			m.expectNoReports()
		})
	}
}

func TestReadsDoNotWaitForFailedSources(t *testing.T) {
	for name, fail := range map[string]func(*moving){
		"dead": func(m *moving) { m.Dead.Store(ident.Node(m.from[0]), true) },
		"out":  func(m *moving) { m.Source.Edit(func(v *cluster.View) { v.Drives[m.from[0]].Out = true }) },
	} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.ManySlabs)
			m.Source.Set(m.started)
			fail(m)
			m.Nodes.Node(ident.Node(m.from[0])).SetFault(shardtest.Hang())
			began := time.Now()
			m.Expect("key", m.body)
			if took := time.Since(began); took > 0 {
				t.Errorf("the read waited %s", took)
			}
			m.expectNoReports() // the shard is not rebuilt yet
		})
	}
}

func TestAFailedSourceIsReadAsALastResort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.OneSlab)
		m.Source.Set(m.started)
		m.Source.Edit(func(v *cluster.View) { v.Drives[m.from[0]].Out = true })
		m.Nodes.Node(ident.Node(m.from[1])).SetDown(true)
		m.Expect("key", m.body)
	})
}

func TestAFailingSourceDoesNotMakeItsTargetSuspect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.OneSlab)
		m.Source.Set(m.started)
		m.carry(0)
		m.Nodes.Node(ident.Node(m.from[0])).SetDown(true)
		m.Expect("key", m.body)
		for d := range m.Source.View().Drives {
			if suspect := m.Engine.DriveHealth().Health(d).Suspect(time.Now()); suspect != (d == m.from[0]) {
				t.Errorf("drive %d: suspect is %t, but drive %d failed", d, suspect, m.from[0])
			}
		}
	})
}

// hook is a writer that calls f before its first write.
type hook struct {
	got bytes.Buffer
	f   func()
}

func (w *hook) Write(p []byte) (int, error) {
	if w.got.Len() == 0 {
		w.f()
	}
	return w.got.Write(p)
}

func TestALongReadFollowsMovesThatItsNodeHasNotHeardOf(t *testing.T) {
	for name, old := range map[string]shardtest.Fault{"emptied": nil, "removed": shardtest.Fail(oerr.Unavailable), "silent": shardtest.Hang()} {
		blobtest.InBubble(t, name, func(t *testing.T) {
			m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.ManySlabs)
			w := &hook{f: func() {
				synctest.Wait()
				m.carryAll()
				for _, d := range m.from {
					m.Nodes.Node(ident.Node(d)).SetFault(old)
				}
				m.Source.SetNext(m.finished())
			}}
			if err := m.Open("key").WriteRange(t.Context(), blobtest.To(w), 0, int64(len(m.body))); err != nil || !bytes.Equal(w.got.Bytes(), m.body) {
				t.Fatalf("read %d of %d bytes: %v", w.got.Len(), len(m.body), err)
			}
			m.expectNoReports()
		})
	}
}

func TestAReadOnAnOldMapReportsNoMovedShard(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.OneSlab)
		m.carry(0)
		m.Source.SetNext(m.started)
		m.Expect("key", m.body)
		m.expectNoReports()
	})
}

func TestAShardThatIsCorruptOnASourceIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := newMoving(t, erasure.Profile{K: 2, M: 1}, blobtest.OneSlab)
		m.Source.Set(m.started)
		mem, ref := m.at(m.from[0], 0)
		mem.Corrupt(ref, 5)
		m.Expect("key", m.body)
		m.Eventually("a repair row", func() bool { return m.RepairRows() == 1 })
	})
}
