package lossreport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"objstore/admin"
	bloblayer "objstore/blob"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/patience"
	"objstore/metadata"
	"objstore/node/internal/health/condition"
	"objstore/object"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// world has 2+2 on six drives in memory, written by the real engine. Its restored metadata holds only what was written with
// the saved engine; the lost engine commits to rows that the report never sees.
type world struct {
	*objecttest.Source
	t           *testing.T
	drives      *shardtest.Cluster
	router      *objecttest.Router
	saved, lost *object.Engine
	groupErr    error
	commandErr  error
	commands    []*cluster.Command
	reported    string // the recovery that was marked as reported
}

func (*world) UnusableKeys(context.Context) (map[ident.ID][]string, []string, error) {
	return nil, nil, nil
}

type noBuckets struct{}

func (noBuckets) Create(context.Context, string, string) error       { return nil }
func (noBuckets) CreateLocked(context.Context, string, string) error { return nil }
func (noBuckets) Delete(context.Context, string) error               { return nil }

// remove deletes a key in the saved metadata.
func (w *world) remove(key string) error {
	_, err := w.saved.DeleteVersion(w.t.Context(), &object.DeleteRequest{Bucket: objecttest.Bucket, Key: key})
	return err
}

func newWorld(t *testing.T) *world {
	w := &world{Source: objecttest.NewSource(erasure.Profile{K: 2, M: 2}, 6), t: t, drives: shardtest.NewCluster(6)}
	w.router = objecttest.NewRouter(w.Source)
	w.saved, w.lost = w.engine(w.router, ident.New()), w.engine(objecttest.NewRouter(w.Source), ident.New())
	return w
}

func (w *world) engine(r *objecttest.Router, start ident.ID) *object.Engine {
	return w.engineOn(w.Source, r, start, ident.New)
}

func (w *world) engineOn(source cluster.Source, r *objecttest.Router, start ident.ID, newID func() ident.ID) *object.Engine {
	pool, long := shard.NewPool(64<<20), patience.Limit
	e, err := object.New(object.Config{Node: 1, StartID: start, MaxInline: -1, GraceMin: long, GraceCold: long, GraceMax: long, Laggard: long, WriteIdle: 2 * long, LateMax: long},
		object.Deps{Router: r, Cluster: source, NewID: newID, Dialer: w.drives, Pool: pool, Buckets: noBuckets{}, Alive: func(ident.Node) bool { return true },
			CountShard: func(string, string, int, time.Duration) {}, OnEvent: func(bloblayer.Event) {}})
	w.must(err)
	w.t.Cleanup(func() {
		e.Close()
		pool.Close()
	})
	return e
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// restore opens a recovery that is later than every write so far, and earlier than every following one.
func (w *world) restore(source cluster.RecoverySource, lost ...ident.Node) {
	nextMillisecond := func() int64 {
		for now := time.Now().UnixMilli(); ; {
			if next := time.Now().UnixMilli(); next > now {
				return next
			}
		}
	}
	r := &cluster.Recovery{Began: nextMillisecond(), Lost: lost, Exclusion: cluster.Exclusion{LastNode: 6},
		Groups: []cluster.RecoveredGroup{{Group: 0, Source: source, Newest: 1000}, {Group: 1, Source: source, Newest: 2000}}}
	nextMillisecond()
	w.Edit(func(v *cluster.View) {
		for id := range v.Nodes {
			w.drives.Node(id).SetDown(slices.Contains(lost, id))
			if !slices.Contains(lost, id) {
				r.Survivors = append(r.Survivors, id)
			}
		}
		v.Recovery, v.Setting = r, map[string]string{cluster.SettingRecovery: "open"}
		v.Groups = map[ident.Group]*cluster.Group{0: {}, 1: {ID: 1}}
	})
}

// Exec records the command. The tests of package cluster apply it.
func (w *world) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if began, ok := cmd.Settings[condition.SettingReported]; ok {
		w.reported = began
	} else {
		w.commands = append(w.commands, cmd)
	}
	return cluster.CommandResult{}, nil
}

func (w *world) GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if w.groupErr != nil {
		return nil, w.groupErr
	}
	return w.router.GroupQuery(ctx, g, q)
}

func (w *world) QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	return w.router.QueryByID(ctx, bucket, q)
}

func (w *world) CommandByID(ctx context.Context, bucket ident.ID, cmd *metadata.Command) (metadata.Result, error) {
	if w.commandErr != nil {
		return metadata.Result{}, w.commandErr
	}
	return w.router.CommandByID(ctx, bucket, cmd)
}

const size = 100

func body() object.Body {
	return object.Body{Reader: bytes.NewReader(make([]byte, size)), Length: size, Seal: func() (object.Sealed, error) { return object.Sealed{ETag: "e"}, nil }}
}

func (w *world) put(e *object.Engine, key string) metadata.Blob {
	w.t.Helper()
	ctx := w.t.Context()
	_, err := e.Put(ctx, &object.PutRequest{Bucket: objecttest.Bucket, Key: key, Body: body()})
	w.must(err)
	o, err := e.OpenParts(ctx, objecttest.Bucket, key, false, metadata.PartSelection{})
	w.must(err)
	defer o.Close()
	return *o.Version.Parts[0].Blob
}

func (w *world) putPart(e *object.Engine, key string) metadata.Blob {
	id, err := e.CreateUpload(w.t.Context(), &object.CreateUploadRequest{Bucket: objecttest.Bucket, Key: key})
	w.must(err)
	part, err := e.PutPart(w.t.Context(), &object.PutPartRequest{Bucket: objecttest.Bucket, Key: key, UploadID: id, Number: 3, Body: body()})
	w.must(err)
	return *part.Blob
}

func (w *world) ref(b metadata.Blob, slot uint8) shard.Ref {
	return shard.Ref{Drive: w.View().PGs[b.PG].Drives[slot], Incarnation: 1, Epoch: w.View().Epoch, Blob: b.ID, Index: slot}
}

func (w *world) drop(b metadata.Blob, slots ...uint8) {
	for _, slot := range slots {
		ref := w.ref(b, slot)
		w.drives.Node(ident.Node(ref.Drive)).Drop(ref)
	}
}

// copyShard copies a shard from one drive to another.
func (w *world) copyShard(b metadata.Blob, slot uint8, from, to ident.Drive) {
	ctx, ref := w.t.Context(), w.ref(b, slot)
	ref.Drive = from
	info, err := w.drives.Node(ident.Node(from)).Stat(ctx, ref, false)
	w.must(err)
	data, crcs := w.drives.Node(ident.Node(from)).Data(ref)
	info.Ref, info.Drive = ref, to
	writer, err := w.drives.Node(ident.Node(to)).Create(ctx, info.Spec)
	w.must(err)
	w.must(writer.Append(ctx, nil, data, crcs))
	_, err = writer.Commit(ctx)
	w.must(err)
}

// misplace moves the first two shards to a drive outside their placement group and drops the others. It returns that drive.
func (w *world) misplace(b metadata.Blob) ident.Drive {
	to := w.ref(b, 3).Drive%6 + 1
	for slot := range uint8(2) {
		w.copyShard(b, slot, w.ref(b, slot).Drive, to)
	}
	w.drop(b, 0, 1, 2, 3)
	return to
}

// run returns a summary and its findings as sorted lines. Without confirm it is a report.
func (w *world) run(pageSize int, confirm ...string) (admin.RecoverySummary, string) {
	w.t.Helper()
	s := New(w, w, w.drives, w)
	s.pageSize = pageSize
	w.commands = nil
	w.reported = ""
	var lines []string
	o := admin.RecoveryObserver{Progress: func(admin.RecoveryProgress) {}, Finding: func(f admin.RecoveryFinding) error {
		lines = append(lines, strings.TrimSpace(fmt.Sprintf("%s %s/%s#%d %dB %d/%d %s", f.Kind, f.Bucket, f.Key, f.Part, f.Size, f.Shards, f.Needed, f.Current)))
		return nil
	}}
	run := s.RecoveryReport
	if confirm != nil {
		run = func(ctx context.Context, o admin.RecoveryObserver) (admin.RecoverySummary, error) {
			return s.FinishRecovery(ctx, confirm[0], o)
		}
	}
	summary, err := run(w.t.Context(), o)
	w.must(err)
	slices.Sort(lines)
	return summary, strings.Join(lines, "\n")
}

func TestTheReportListsExactlyTheLosses(t *testing.T) {
	w := newWorld(t)
	for i := range 40 {
		w.put(w.saved, fmt.Sprint("kept", i))
	}
	w.drop(w.put(w.saved, "degraded"), 0, 2)
	w.drop(w.put(w.saved, "one-shard"), 0, 1, 3)
	w.drop(w.put(w.saved, "overwritten"), 0, 1, 2, 3)
	w.put(w.lost, "overwritten")
	w.put(w.saved, "garbage")
	w.must(w.remove("garbage"))
	w.putPart(w.saved, "open")
	w.drop(w.putPart(w.saved, "aborted"), 0, 1, 2, 3)
	w.put(w.lost, "kept") // a prefix of other keys
	w.drop(w.put(w.lost, "new-torn"), 1, 2, 3)
	w.putPart(w.lost, "new-part")
	w.put(w.lost, "rewritten")
	w.restore(cluster.SourceBackup)
	w.put(w.saved, "rewritten")
	// Writes in progress look like lost ones: shards without a record.
	running := ident.New()
	w.Edit(func(v *cluster.View) { v.Nodes[1].StartID = running })
	w.put(w.lost, "in-progress")
	w.putPart(w.engine(objecttest.NewRouter(w.Source), running), "part-in-progress")
	w.putPart(w.engine(w.router, running), "opened-since")

	const want = `open-upload bucket/open#3 100B 4/2
unreadable bucket/aborted#3 100B 0/2
unreadable bucket/one-shard#0 100B 1/2
unreadable bucket/overwritten#0 100B 0/2
unrecorded bucket/kept#0 100B 4/2 none
unrecorded bucket/new-part#3 100B 4/2 none
unrecorded bucket/new-torn#0 100B 1/2 none
unrecorded bucket/overwritten#0 100B 4/2 older
unrecorded bucket/rewritten#0 100B 4/2 newer`
	for _, pageSize := range []int{1, 2, 5, 512} {
		s, got := w.run(pageSize)
		counts := []int64{s.Readable, s.Unreadable, s.Unrecorded, s.UnrecordedBytes, s.Unknown, s.OpenUploadParts, s.Garbage}
		if got != want || !slices.Equal(counts, []int64{42, 3, 5, 5 * size, 0, 2, 1}) || s.Confirm != "delete-5-unrecorded" || w.commands != nil {
			t.Fatalf("pages of %d: %+v\n%s", pageSize, s, got)
		}
		if g := s.Status.Groups[1]; g.Complete || g.From.UnixMilli() != 2000 || !g.To.Equal(s.Status.Began) || !slices.Equal(g.Buckets, []string{objecttest.Bucket}) {
			t.Fatalf("the window of group 1 is %+v", g)
		}
	}
}

func TestAnOrphanIsNoLossIfItsGroupLostNothing(t *testing.T) {
	w := newWorld(t)
	w.put(w.lost, "failed")
	w.restore(cluster.SourceMajority)
	if s, got := w.run(8); got != "" || s.Garbage != 1 || !s.Status.Groups[1].Complete {
		t.Errorf("%+v\n%s", s, got)
	}
	w.restore(cluster.SourceBackup)
	bucket := w.View().Buckets[objecttest.Bucket].ID
	w.Edit(func(v *cluster.View) { v.Buckets, v.ByID = nil, nil })
	if _, got := w.run(8); got != "unrecorded "+bucket.String()+"/failed#0 100B 4/2 none" {
		t.Errorf("without the bucket: %s", got)
	}
}

func TestMisplacedShardsAreAddedToTheMapAndBlockTheFinishUntilThen(t *testing.T) {
	w := newWorld(t)
	stale := w.put(w.saved, "has an old copy")
	w.copyShard(stale, 3, w.ref(stale, 3).Drive, w.ref(stale, 3).Drive%6+1)
	b := w.put(w.saved, "moved")
	to := w.misplace(b)
	w.restore(cluster.SourceBackup)
	if s, got := w.run(1, "delete-0-unrecorded"); got != "" || s.Misplaced != 2 || len(s.Blockers) != 1 || !s.Status.Open || w.commands != nil {
		t.Fatalf("a finish before the report: %+v\n%s", s, got)
	}
	s, got := w.run(1)
	if got != "" || s.Readable != 2 || s.Reconciled != 2 || s.Misplaced != 0 || len(w.commands) != 1 || w.commands[0].Op != cluster.OpAddSources {
		t.Fatalf("the report: %+v\n%s", s, got)
	}
	moves := w.commands[0].Moves
	slices.SortFunc(moves, func(a, b cluster.SlotMove) int { return int(a.Slot) - int(b.Slot) })
	if !slices.Equal(moves, []cluster.SlotMove{{PG: b.PG, Slot: 0, From: to}, {PG: b.PG, Slot: 1, From: to}}) {
		t.Fatalf("added %+v", moves)
	}
	setMoves := func(done ...ident.Group) {
		w.Edit(func(v *cluster.View) {
			v.PGs = slices.Clone(v.PGs)
			v.PGs[b.PG].Moves = []cluster.Move{{Slot: 0, Sources: []ident.Drive{to}, Epoch: v.Epoch + 1, Done: done},
				{Slot: 1, Sources: []ident.Drive{to}, Epoch: v.Epoch + 1}}
		})
	}
	setMoves(1)
	if s, _ := w.run(1, "delete-0-unrecorded"); s.Misplaced != 1 || !s.Status.Open {
		t.Fatalf("with a shard that the mover has passed: %+v", s)
	}
	setMoves()
	for _, confirm := range []string{"", "yes", "delete-1-unrecorded"} {
		if s, _ := w.run(1, confirm); !s.Status.Open || w.commands != nil {
			t.Fatalf("finished with %q", confirm)
		}
	}
	if s, _ := w.run(1, "delete-0-unrecorded"); s.Status.Open || !maps.Equal(w.commands[0].Settings, map[string]string{cluster.SettingRecovery: ""}) {
		t.Fatalf("the finish: %+v", s)
	}
	w.Edit(func(v *cluster.View) { v.Setting = nil })
	if _, err := New(w, w, w.drives, w).RecoveryReport(t.Context(), admin.RecoveryObserver{}); !oerr.Is(err, oerr.PreconditionFailed) {
		t.Errorf("a report after the finish: %v", err)
	}
}

func TestShardsThatArriveAfterTheirDriveWasListedAreNotLost(t *testing.T) {
	w := newWorld(t)
	b := w.put(w.saved, "moving")
	from := w.misplace(b)
	w.restore(cluster.SourceBackup)
	var moved atomic.Bool
	w.drives.SetFault(func(_ context.Context, c shardtest.Call) error {
		if c.Op == shardtest.OpStat && moved.CompareAndSwap(false, true) {
			w.copyShard(b, 0, from, w.ref(b, 0).Drive)
			w.copyShard(b, 1, from, w.ref(b, 1).Drive)
		}
		return nil
	})
	if s, got := w.run(8); got != "" || s.Reconciled != 0 {
		t.Errorf("after a move: %+v\n%s", s, got)
	}
	w.drives.SetFault(nil)
	// The drives are listed as empty, as if the object had been written just afterwards.
	x := &scan{Service: New(w, w, w.drives, w)}
	x.merge = x.newMerge(w.View())
	if f := x.judge(t.Context(), &blob{id: b.ID, record: &metadata.BlobRef{Blob: b}}); f != nil {
		t.Errorf("after a write: %+v", f)
	}
}

func TestWhatWasNotCheckedIsUnknownAndBlocksTheFinish(t *testing.T) {
	w := newWorld(t)
	b := w.put(w.saved, "object")
	w.drop(b, 0, 1)
	down := w.ref(b, 2).Drive
	w.restore(cluster.SourceBackup, ident.Node(down))
	if s, got := w.run(8); got != "unreadable bucket/object#0 100B 1/2" || len(s.Unchecked) != 0 {
		t.Errorf("on a node that is known to be lost: %+v\n%s", s, got)
	}
	w.restore(cluster.SourceBackup)
	w.drives.Node(ident.Node(down)).SetDown(true)
	s, got := w.run(8, "")
	if got != "unknown bucket/object#0 100B 1/2" || len(s.Unchecked) != 1 || len(s.Blockers) != 1 || !s.Status.Open {
		t.Errorf("on a node that is down: %+v\n%s", s, got)
	}
	w.Edit(func(v *cluster.View) { v.Drives[down].State = cluster.DriveFenced })
	if s, _ := w.run(8, "delete-0-unrecorded"); s.Confirm != "delete-0-unrecorded-skip-1-drives" || !s.Status.Open {
		t.Errorf("on a fenced drive: %+v", s)
	}
	w.drives.Node(ident.Node(down)).SetDown(false)
	w.groupErr = oerr.Errorf("test", oerr.Internal, "no leader")
	if s, got := w.run(8, ""); got != "unknown bucket/object#0 100B 2/2" || len(s.Blockers) != 1 || !s.Status.Open {
		t.Errorf("with a group that is down: %+v\n%s", s, got)
	}
}

func TestAWindowIsBoundedByThePageSize(t *testing.T) {
	w := newWorld(t)
	for i := range 300 {
		w.put(w.saved, fmt.Sprint(i))
	}
	w.restore(cluster.SourceBackup)
	s := New(w, w, w.drives, w)
	s.pageSize = 8
	total := 0
	for m := s.newMerge(w.View()); total < 300; {
		window, err := m.next(t.Context())
		held := slices.MaxFunc(m.lists, func(a, b *list) int { return len(a.buffer) - len(b.buffer) })
		total += len(window)
		if err != nil || len(window) == 0 || len(window) > 2*s.pageSize || len(held.buffer) > 2*s.pageSize {
			t.Fatalf("a window of %d and a buffer of %d after %d blobs: %v", len(window), len(held.buffer), total, err)
		}
	}
}

func TestAGroupThatLostNothingListsOnlyTheUnreadablePartsOfOpenUploads(t *testing.T) {
	w := newWorld(t)
	w.putPart(w.saved, "whole")
	w.drop(w.putPart(w.saved, "short"), 0, 1, 2)
	w.restore(cluster.SourceMajority)
	if s, got := w.run(8); got != "unreadable bucket/short#3 100B 1/2" || s.OpenUploadParts != 1 {
		t.Errorf("%+v\n%s", s, got)
	}
}

func TestOnlyAReportWithoutBlockersMovesTheAdviceOn(t *testing.T) {
	w := newWorld(t)
	w.restore(cluster.SourceSurvivor)
	w.run(8)
	if w.reported == "" || w.reported != w.View().Setting[cluster.SettingRecovery] {
		t.Errorf("marked %q", w.reported)
	}
	w.groupErr = errors.New("down")
	w.run(8)
	if w.reported != "" {
		t.Errorf("with a group that is down, marked %q", w.reported)
	}
}
