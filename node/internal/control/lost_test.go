package control

import (
	"context"
	"fmt"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object/objecttest"
)

// lostRig is a cluster whose group 1 is the real state machine. Any other group, and any query for which hangs is true,
// does not answer.
type lostRig struct {
	*objecttest.Router
	t      *testing.T
	source *objecttest.Source
	hangs  func(*metadata.Query) bool
	outage outage
	shards map[ident.ID]ident.Drive // where Stat finds a blob's shards
}

// outage names the drives that do not give the shards that the map expects of them.
type outage struct{ Down, Refilling []ident.Drive }

func (r *lostRig) lister() *Service {
	return newService(Deps{Source: r.source, Router: r, Dialer: r}, func(d *cluster.Drive) *admin.DriveInfo {
		if slices.Contains(r.outage.Down, d.ID) {
			return nil
		}
		return &admin.DriveInfo{State: "active", Refilling: slices.Contains(r.outage.Refilling, d.ID)}
	})
}

// count has a service count the unreadable objects.
func (r *lostRig) count(s *Service, o outage) *admin.UnreadableObjects {
	r.outage = o
	return s.countUnreadable(r.t.Context(), r.source.View(), s.observe(r.t.Context(), r.source.View()))
}

func newLostRig(t *testing.T, groups ...ident.Group) *lostRig {
	source := objecttest.NewSource(erasure.Profile{K: 1, M: 1}, 2)
	source.Edit(func(v *cluster.View) {
		v.Groups = map[ident.Group]*cluster.Group{0: {}}
		for _, g := range groups {
			v.Groups[g] = &cluster.Group{ID: g}
		}
	})
	return &lostRig{Router: objecttest.NewRouter(source), t: t, source: source, hangs: func(*metadata.Query) bool { return false }}
}

func (r *lostRig) GroupQuery(ctx context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if g != 1 || r.hangs(q) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return r.Router.GroupQuery(ctx, g, q)
}

func (r *lostRig) QueryByID(ctx context.Context, bucket ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	q.Bucket, q.Generation = bucket, 1
	return r.GroupQuery(ctx, 1, q)
}

func (r *lostRig) apply(c metadata.Command) {
	r.t.Helper()
	if _, err := r.Command(r.t.Context(), objecttest.Bucket, &c); err != nil {
		r.t.Fatal(err)
	}
}

const blobSize = 9000

func newPart(number int) *metadata.Part {
	return &metadata.Part{Number: uint16(number), Size: blobSize, Blob: &metadata.Blob{ID: ident.New(), K: 1, M: 1, Size: blobSize, Digests: []uint64{1, 2}}}
}

// damage reports both shards of a part as missing. With lost, repair then gives up on them.
func (r *lostRig) damage(key string, p *metadata.Part, lost bool) {
	for shard := range uint8(2) {
		r.apply(metadata.Command{Op: metadata.OpReportBad, Reports: []metadata.Report{{Key: key, Blob: p.Blob.ID, Index: shard}}})
		if lost {
			r.apply(metadata.Command{Op: metadata.OpRepairDone, Repairs: []metadata.RepairOutcome{{Blob: p.Blob.ID, Index: shard, State: metadata.RepairLost}}})
		}
	}
}

func (r *lostRig) putDamaged(key string, lost bool) ident.ID {
	p, id := newPart(0), ident.New()
	r.apply(metadata.Command{Op: metadata.OpPut, Key: key, Version: &metadata.Version{ID: id, Size: p.Size, Parts: []metadata.Part{*p}}})
	r.damage(key, p, lost)
	return id
}

// uploadLosing opens an upload with this many parts, loses all but the first, and returns the command that completes it.
func (r *lostRig) uploadLosing(key string, parts int) metadata.Command {
	complete := metadata.Command{Op: metadata.OpCompleteUpload, Key: key, UploadID: ident.New(), Version: &metadata.Version{ID: ident.New()}}
	r.apply(metadata.Command{Op: metadata.OpCreateUpload, Key: key, Upload: &metadata.Upload{ID: complete.UploadID}})
	for number := 1; number <= parts; number++ {
		p := newPart(number)
		r.apply(metadata.Command{Op: metadata.OpPutPart, Key: key, UploadID: complete.UploadID, Part: p})
		complete.Complete = append(complete.Complete, metadata.CompletePart{Number: p.Number})
		if number > 1 {
			r.damage(key, p, true)
		}
	}
	return complete
}

func (r *lostRig) list() (all admin.LostReport, pages int) {
	r.t.Helper()
	for pages == 0 || all.Next != "" {
		page, err := r.lister().Lost(r.t.Context(), all.Next)
		if err != nil {
			r.t.Fatal(err)
		}
		all.Add(page)
		pages++
	}
	return all, pages
}

func TestLostObjectsAreListedAcrossPages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the clock stands still
		r, now := newLostRig(t, 1), time.Now().UTC()
		r.putDamaged("a-pending", false)
		single := r.putDamaged("b", true)
		r.putDamaged("c-deleted", true)
		r.apply(metadata.Command{Op: metadata.OpDelete, Key: "c-deleted"})
		const parts = metadata.MaxListKeys/2 + 10
		large, open := r.uploadLosing("d", parts), r.uploadLosing("e", 2)
		r.apply(large)
		var numbers []int
		for n := 2; n <= parts; n++ {
			numbers = append(numbers, n)
		}
		null := admin.VersionInfo{VersionID: "null"}
		want := admin.LostReport{PendingShards: 2, Unanswered: []admin.UnansweredGroup{}, Objects: []admin.LostObject{
			{Bucket: objecttest.Bucket, Key: "b", Version: single.String(), Size: new(int64(blobSize)), Shards: 2, MissingSince: now, VersionInfo: null},
			{Bucket: objecttest.Bucket, Key: "d", Version: large.Version.ID.String(), Size: new(int64(parts * blobSize)), Parts: numbers, Shards: 2 * (parts - 1), MissingSince: now,
				VersionInfo: null},
			{Bucket: objecttest.Bucket, Key: "e", UploadID: open.UploadID.String(), Parts: []int{2}, Shards: 2, MissingSince: now},
		}}
		for i := range want.Objects {
			want.Objects[i].BucketID = r.source.View().Buckets[objecttest.Bucket].ID.String()
		}
		if got, pages := r.list(); pages != 2 || !reflect.DeepEqual(got, want) {
			t.Errorf("%d pages:\ngot  %+v\nwant %+v", pages, got, want)
		}
	})
}

func TestWhatDoesNotAnswerIsReportedAsUnknown(t *testing.T) {
	for _, c := range []struct {
		hangs      metadata.QueryOp
		unanswered []uint32
		objects    int
	}{
		{metadata.QueryRepairCount, []uint32{1, 2, 3}, 0},
		{metadata.QueryRepair, []uint32{2, 3, 1}, 0},
		{metadata.QueryBlobVersions, []uint32{2, 3}, 1},
	} {
		t.Run(fmt.Sprint("query ", c.hangs), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newLostRig(t, 1, 2, 3)
				r.putDamaged("key", true)
				r.hangs = func(q *metadata.Query) bool { return q.Op == c.hangs }
				got, _ := r.list()
				same := func(g admin.UnansweredGroup, id uint32) bool { return g.Group == id && g.Error != "" }
				if !slices.EqualFunc(got.Unanswered, c.unanswered, same) || len(got.Objects) != c.objects || (c.objects > 0 && got.Objects[0].Size != nil) {
					t.Errorf("got %+v, want groups %v unanswered and %d objects without a size", got, c.unanswered, c.objects)
				}
			})
		})
	}
}

func TestAnUnformedViewIsNotAnEmptyList(t *testing.T) {
	r := newLostRig(t)
	r.source.Edit(func(v *cluster.View) { v.Formed = false })
	if _, err := r.lister().Lost(t.Context(), ""); !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("got %v, want Unavailable", err)
	}
}

func FuzzParseCursor(f *testing.F) {
	for _, text := range []string{cursor{[]step{{lostRows, 3}, {exposedRows, 12}}, metadata.LostRepairsCursor + "row"}.String(), "", ".", "_w", "0._w", "1.", "1.AA", "x._w", "r1.b1.", "b."} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		c, err := parseCursor(text)
		if err != nil {
			if !oerr.Is(err, oerr.InvalidArgument) {
				t.Fatalf("got %v, want InvalidArgument", err)
			}
			return
		}
		again, err := parseCursor(c.String())
		if err != nil || !reflect.DeepEqual(again, c) || slices.ContainsFunc(c.steps, func(s step) bool { return s.group == 0 }) ||
			(c.steps[0].kind == lostRows && c.row[:1] != metadata.LostRepairsCursor) {
			t.Fatalf("%q parses as %+v, and then as %+v, %v", text, c, again, err)
		}
	})
}
