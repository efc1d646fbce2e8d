package lossreport

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"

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

const confirmNone = "delete-0-unrecorded"

func content(size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
}

// store writes a blob of k+m into a placement group of its own, on the first drives. With a zero old
// ID it is an original with a record. Otherwise it is a successor whose record is lost.
func (w *world) store(key string, data []byte, k, m uint8, old ident.ID) metadata.Blob {
	w.t.Helper()
	pg := cluster.PG{ID: ident.PG(len(w.View().PGs)), Profile: erasure.Profile{K: k, M: m}, Drives: []ident.Drive{1, 2, 3, 4, 5, 6}[:k+m]}
	w.Edit(func(v *cluster.View) { v.PGs = append(slices.Clip(v.PGs), pg) })
	only := objecttest.NewSource(pg.Profile, 6)
	only.Edit(func(v *cluster.View) {
		*v = *w.View()
		v.Profile, v.PGs = pg.Profile, append(make([]cluster.PG, pg.ID), pg)
	})
	router, newID := w.router, ident.New
	if !old.IsZero() {
		router, newID = objecttest.NewRouter(w.Source), func() ident.ID { return metadata.SuccessorID(old, pg.ID, ident.New()) }
	}
	b := body()
	b.Reader, b.Length = bytes.NewReader(data), int64(len(data))
	_, err := w.engineOn(only, router, ident.New(), newID).Put(w.t.Context(), &object.PutRequest{Bucket: objecttest.Bucket, Key: key, Body: b})
	w.must(err)
	return w.recordIn(router, key)
}

func (w *world) recordIn(r *objecttest.Router, key string) metadata.Blob {
	a, err := r.Query(w.t.Context(), objecttest.Bucket, &metadata.Query{Op: metadata.QueryGet, Key: key})
	w.must(err)
	return *a.Version.Parts[0].Blob
}

func (w *world) expectRecord(key string, want metadata.Blob) {
	w.t.Helper()
	got := w.recordIn(w.router, key)
	want.Epoch = got.Epoch
	if !reflect.DeepEqual(got, want) {
		w.t.Errorf("the record of %s is %+v, want %+v", key, got, want)
	}
}

// converted returns an object's collected 1+0 blob, and its 2+2 successor.
func (w *world) converted(key string, size int) (old, next metadata.Blob) {
	old = w.store(key, content(size), 1, 0, ident.ID{})
	w.drop(old, 0)
	return old, w.store(key, content(size), 2, 2, old.ID)
}

func (w *world) retire(pg ident.PG) {
	w.Edit(func(v *cluster.View) {
		v.PGs = slices.Clone(v.PGs)
		v.PGs[pg].State, v.PGs[pg].Drives = cluster.PGRetired, nil
	})
}

func TestTheFinishWaitsUntilTheReportHasRelinked(t *testing.T) {
	for _, pageSize := range []int{1, 2, 512} {
		w, want := newWorld(t), map[string]metadata.Blob{}
		for i := range 20 {
			_, want[fmt.Sprint(i)] = w.converted(fmt.Sprint(i), size)
		}
		w.restore(cluster.SourceBackup)
		for _, confirm := range []string{confirmNone, "delete-20-unrecorded"} {
			if s, _ := w.run(pageSize, confirm); !s.Status.Open || s.Unlinked != 20 || s.Confirm != "" {
				t.Fatalf("pages of %d: a finish before the report: %+v", pageSize, s)
			}
		}
		w.commandErr = oerr.Errorf("test", oerr.Unavailable, "no leader")
		if s, _ := w.run(pageSize); s.Unlinked != 20 || len(s.Blockers) != 1 || !strings.Contains(s.Blockers[0], "no leader") {
			t.Fatalf("a report that cannot commit: %+v", s)
		}
		w.commandErr = nil
		if s, got := w.run(pageSize); got != "" || s.Relinked != 20 || s.Readable != 20 || s.Confirm != confirmNone {
			t.Fatalf("the report: %+v\n%s", s, got)
		}
		for key, b := range want {
			w.expectRecord(key, b)
		}
		if s, got := w.run(pageSize, confirmNone); got != "" || s.Status.Open {
			t.Fatalf("the finish: %+v\n%s", s, got)
		}
	}
}

func TestRelinkingComputesTheDigestsOfLostShards(t *testing.T) {
	for _, p := range [][4]uint8{{1, 0, 3, 2}, {4, 2, 1, 2}, {3, 1, 2, 2}, {2, 2, 1, 0}} {
		for _, size := range []int{1, 4097, 6 * shard.BlockSize, 500_001, 8<<20 + 70_001} {
			t.Run(fmt.Sprint(p, size), func(t *testing.T) {
				w, data := newWorld(t), content(size)
				old := w.store("k", data, p[0], p[1], ident.ID{})
				next := w.store("k", data, p[2], p[3], old.ID)
				w.drop(old, []uint8{0, 1, 2}[:old.M+1]...)
				if next.M == 2 {
					w.drop(next, 0, next.K)
					next.Missing = 1 | 1<<next.K
				}
				w.restore(cluster.SourceBackup)
				w.run(8)
				w.expectRecord("k", next)
			})
		}
	}
}

func TestOnlyShardsWithTheRecordedBytesAreRelinked(t *testing.T) {
	data := content(300_000)
	wrong := bytes.Clone(data)
	wrong[len(wrong)-1]++
	for name, attempt := range map[string]func(w *world, old ident.ID){
		"another byte":   func(w *world, old ident.ID) { w.store("k", wrong, 2, 2, old) },
		"another key":    func(w *world, old ident.ID) { w.store("other", data, 2, 2, old) },
		"another length": func(w *world, old ident.ID) { w.store("k", append(bytes.Clone(data), 0), 2, 2, old) },
		"half written":   func(w *world, old ident.ID) { w.drop(w.store("k", data, 2, 2, old), 1, 2, 3) },
		"corrupt": func(w *world, old ident.ID) {
			b := w.store("k", data, 2, 2, old)
			for slot := range uint8(3) {
				w.drives.Node(ident.Node(slot+1)).Corrupt(w.ref(b, slot), 5)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			old := w.store("k", data, 3, 0, ident.ID{})
			w.drop(old, 0, 1, 2)
			attempt(w, old.ID)
			w.restore(cluster.SourceBackup)
			if s, got := w.run(8); s.Unreadable != 1 || s.Unrecorded != 1 {
				t.Errorf("the report: %+v\n%s", s, got)
			}
			w.expectRecord("k", old)
			if s, _ := w.run(8, "delete-1-unrecorded"); s.Status.Open {
				t.Errorf("the attempt blocks the finish: %+v", s)
			}
			good := w.store("k", data, 2, 1, old.ID)
			w.run(8)
			w.expectRecord("k", good)
		})
	}
}

func TestScatteredDamageDoesNotPreventRelinking(t *testing.T) {
	w := newWorld(t)
	_, next := w.converted("k", 8<<20)
	for slot := range uint8(4) {
		w.drives.Node(ident.Node(slot+1)).Corrupt(w.ref(next, slot), uint64(slot)*shard.BlockSize)
	}
	w.restore(cluster.SourceBackup)
	w.run(8)
	w.expectRecord("k", next)
}

func TestTheBestProtectedGenerationIsKept(t *testing.T) {
	for name, c := range map[string]struct {
		prepare func(w *world, b []metadata.Blob)
		want    int
	}{
		"nothing is collected":          {func(*world, []metadata.Blob) {}, 0},
		"the first is partly collected": {func(w *world, b []metadata.Blob) { w.drop(b[0], 1) }, 2},
		"the first is retired":          {func(w *world, b []metadata.Blob) { w.retire(b[0].PG) }, 2},
		"the last is partly written": {func(w *world, b []metadata.Blob) {
			w.drop(b[0], 0, 1)
			w.drop(b[2], 0, 1)
		}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			w, data := newWorld(t), content(size)
			old := w.store("k", data, 4, 2, ident.ID{})
			all := []metadata.Blob{old, w.store("k", data, 2, 1, old.ID), w.store("k", data, 2, 2, old.ID)}
			c.prepare(w, all)
			w.restore(cluster.SourceBackup)
			for range 2 {
				if s, got := w.run(1); got != "" || s.Readable != 1 || s.Garbage != 2 || s.Confirm != confirmNone || w.commands != nil {
					t.Errorf("%+v\n%s", s, got)
				}
				w.expectRecord("k", all[c.want])
			}
		})
	}
}

func TestASuccessorOnSilentDrivesBlocksTheFinish(t *testing.T) {
	for _, op := range []shardtest.Op{shardtest.OpList, shardtest.OpStat, shardtest.OpRead} {
		w := newWorld(t)
		_, next := w.converted("k", size)
		w.restore(cluster.SourceBackup)
		w.drives.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == op && c.Ref.Drive <= 4 {
				return oerr.Errorf("test", oerr.Internal, "no answer")
			}
			return nil
		})
		if s, got := w.run(8); s.Unknown == 0 || s.Unreadable != 0 || s.Confirm != "" {
			t.Errorf("without %v: %+v\n%s", op, s, got)
		}
		w.drives.SetFault(nil)
		w.run(8)
		w.expectRecord("k", next)
	}
}

func TestALaterReportFillsAGapInTheRestoredTable(t *testing.T) {
	w, data := newWorld(t), content(size)
	a, b := w.store("a", data, 1, 0, ident.ID{}), w.store("b", data, 1, 0, ident.ID{})
	w.drop(a, 0)
	w.drop(b, 0)
	a, b = w.store("a", data, 3, 0, a.ID), w.store("b", data, 1, 1, b.ID)
	w.restore(cluster.SourceBackup)
	w.Edit(func(v *cluster.View) { v.PGs = slices.Clip(v.PGs[:a.PG]) })
	w.drives.Node(3).SetDown(true)
	w.run(8)
	added := w.commands[0].PGs
	if len(added) != 2 || added[0].State != cluster.PGRetired || !slices.Equal(added[1].Drives, []ident.Drive{1, 2}) {
		t.Fatalf("the first report restored %+v", added)
	}
	w.Edit(func(v *cluster.View) { v.PGs = append(v.PGs, added...) })
	w.drives.Node(3).SetDown(false)
	w.run(8)
	want := []cluster.PG{{ID: a.PG, Profile: erasure.Profile{K: 3}, Drives: []ident.Drive{1, 2, 3}}}
	if !reflect.DeepEqual(w.commands[0].PGs, want) {
		t.Errorf("the second report restored %+v", w.commands[0].PGs)
	}
	w.expectRecord("a", a)
	w.expectRecord("b", b)
}

func TestARetiredGroupIsReopenedOnlyForAReadableRecord(t *testing.T) {
	w := newWorld(t)
	deleted, intact := w.store("deleted", content(size), 2, 1, ident.ID{}), w.store("intact", content(size), 2, 1, ident.ID{})
	w.drop(deleted, 0, 1)
	w.retire(deleted.PG)
	w.restore(cluster.SourceBackup)
	if s, got := w.run(8, confirmNone); got != "unreadable bucket/deleted#0 100B 1/2" || s.Status.Open {
		t.Errorf("with too few shards: %+v\n%s", s, got)
	}
	w.retire(intact.PG)
	if s, _ := w.run(8, confirmNone); !s.Status.Open {
		t.Errorf("with enough shards: %+v", s)
	}
	w.run(8)
	if len(w.commands) != 1 || len(w.commands[0].PGs) != 1 || w.commands[0].PGs[0].ID != intact.PG {
		t.Errorf("the report proposed %+v", w.commands)
	}
}

func TestAMoveStartsAgainForARecordThatWasRelinkedBehindIt(t *testing.T) {
	w := newWorld(t)
	_, next := w.converted("k", size)
	w.restore(cluster.SourceBackup)
	w.Edit(func(v *cluster.View) { *v = *objecttest.Moved(v, next.PG, 0, 6) })
	w.run(8)
	if len(w.commands) != 1 || !slices.Equal(w.commands[0].Moves, []cluster.SlotMove{{PG: next.PG, From: 1}}) {
		t.Errorf("the report proposed %+v", w.commands)
	}
}

func TestAWindowHasAllGenerationsOfItsBlobs(t *testing.T) {
	w, data := newWorld(t), content(size)
	for i := range 10 {
		old := w.store(fmt.Sprint(i), data, 1, 0, ident.ID{})
		w.store(fmt.Sprint(i), data, 1, 1, old.ID)
		w.store(fmt.Sprint(i), data, 2, 2, old.ID)
	}
	w.restore(cluster.SourceBackup)
	s := New(w, w, w.drives, w)
	for s.pageSize = 1; s.pageSize <= 8; s.pageSize++ {
		for m, total := s.newMerge(w.View()), 0; total < 30; {
			window, err := m.next(t.Context())
			total += len(window)
			if err != nil || len(window) == 0 || len(window)%3 != 0 {
				t.Fatalf("pages of %d: a window of %d blobs: %v", s.pageSize, len(window), err)
			}
		}
	}
}
