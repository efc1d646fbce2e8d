package metadata

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

// tryAsk sends a query about bucketA through the encodings, as another node would.
func (g *group) tryAsk(q *Query) (*Answer, error) {
	q.Bucket, q.Generation = bucketA, 7
	sent, err := DecodeQuery(q.Append(nil))
	if err != nil {
		return nil, err
	}
	encoded, err := AskEncoded(g.store, sent, nil)
	if err != nil {
		return nil, err
	}
	return DecodeAnswer(encoded)
}

func (g *group) ask(q *Query) *Answer {
	g.t.Helper()
	a, err := g.tryAsk(q)
	if err != nil {
		g.t.Fatalf("query %+v: %v", q, err)
	}
	return a
}

func (g *group) configure(setting Setting, s BucketSettings) *Command {
	g.t.Helper()
	c := &Command{Op: OpConfigure, Setting: setting, Settings: s}
	g.must(c)
	return c
}

func (g *group) setLifecycle(rules string) ident.ID {
	g.t.Helper()
	return g.configure(SetLifecycle, BucketSettings{Lifecycle: []byte(rules)}).RequestID
}

func (g *group) usage() Usage { return g.ask(&Query{Op: QueryBucket}).Buckets[0].Usage }

// uploadParts opens an upload with parts of 10,000 bytes, and returns the command that completes it.
func (g *group) uploadParts(key string, u Upload, parts int) *Command {
	g.t.Helper()
	g.ids++
	u.ID = testID('U', g.ids)
	c := &Command{Op: OpCompleteUpload, Key: key, UploadID: u.ID, Version: &Version{ID: testID('V', g.ids)}, ETag: "e-1", IndexParts: true}
	g.must(&Command{Op: OpCreateUpload, Key: key, Upload: &u})
	for n := range uint16(parts) {
		g.must(&Command{Op: OpPutPart, Key: key, Epoch: 1, UploadID: u.ID, Part: &Part{Number: n + 1, Size: 10000, ETag: "p", Blob: g.blob(0)}})
		c.Complete = append(c.Complete, CompletePart{Number: n + 1, ETag: "p"})
	}
	return c
}

func TestALockedVersionSurvivesEveryWayOfRemovingIt(t *testing.T) {
	for name, lock := range map[string]Lock{
		"compliance": {Retention: Retention{Compliance, 5000}},
		"legal hold": {Hold: HoldOn},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGroup(t, hosttest.NewRows())
			g.must(g.big("k", g.blob(0))) // a null version, which an unversioned write would replace
			g.configure(EnableLock, BucketSettings{})
			null := VersionID{Null: true}
			for _, op := range []Op{OpSetRetention, OpSetLegalHold} {
				g.must(&Command{Op: op, Key: "k", Target: null, Lock: lock})
			}
			want := g.ask(&Query{Op: QueryGet, Key: "k"}).Version

			g.refused(oerr.InvalidBucketState, &Command{Op: OpConfigure, Setting: SetVersioning, Settings: BucketSettings{Versioning: VersioningSuspended}})
			g.refused(oerr.InvalidArgument, &Command{Op: OpConfigure, Setting: SetLock})
			g.must(g.inline("k", "newer"))
			g.must(&Command{Op: OpDelete, Key: "k"})
			g.refused(oerr.ObjectLocked, &Command{Op: OpDeleteVersion, Key: "k", Target: null, BypassGovernance: true, Now: 4999})
			g.must(&Command{Op: OpExpire, LifecycleID: g.setLifecycle("rules"),
				Expirations: []Expiration{{Kind: ExpireNoncurrent, Key: "k", ID: want.ID, Seq: want.Seq, Successor: want.Seq + 1, Tags: TagsHash(nil)}}})
			g.refused(oerr.BucketNotEmpty, &Command{Op: OpSealSpan})
			g.refused(oerr.InvalidArgument, &Command{Op: OpDropSpan})
			g.must(&Command{Op: OpAbandon, Key: "k", Blobs: []ident.ID{want.Parts[0].Blob.ID}})

			got := g.ask(&Query{Op: QueryGetVersion, Key: "k", Target: null}).Version
			got.Bucket = want.Bucket
			if !reflect.DeepEqual(got, want) || len(g.ask(&Query{Op: QueryGarbage}).Garbage) != 0 {
				t.Fatalf("got %+v, want %+v and no garbage", got, want)
			}
			g.must(&Command{Op: OpSetLegalHold, Key: "k", Target: null, Lock: Lock{Hold: HoldOff}})
			g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: null, Now: 5000})
		})
	}
}

func TestNewVersionsGetTheDefaultRetention(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	own := Lock{Retention: Retention{Governance, 7}}
	put := g.inline("own", "x")
	put.Version.Lock = own
	g.refused(oerr.LockNotEnabled, put)
	g.refused(oerr.LockNotEnabled, &Command{Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: testID('U', 0), Lock: own}})

	g.configure(EnableLock, BucketSettings{})
	g.configure(SetLock, BucketSettings{Lock: LockConfig{Enabled: true, Mode: Compliance, Years: 1}})
	g.configure(EnableLock, BucketSettings{}) // a late retry of the bucket's creation
	created := time.Date(2027, 6, 1, 0, 0, 0, 0, time.UTC)
	put.RequestID = ident.ID{}
	for _, c := range []*Command{put, g.inline("put", "x"), g.uploadParts("parts", Upload{}, 1), {Op: OpDelete, Key: "marker"}} {
		c.Now = created.UnixMilli()
		g.must(c)
	}
	aYear := Lock{Retention: Retention{Compliance, created.Add(366 * 24 * time.Hour).UnixMilli()}}
	for key, want := range map[string]Lock{"own": own, "put": aYear, "parts": aYear, "marker": {}} {
		if got := g.ask(&Query{Op: QueryGet, Key: key}).Version.Lock; got != want {
			t.Errorf("%s has lock %+v, want %+v", key, got, want)
		}
	}
}

func TestAMultipartVersionKeepsItsPartsThroughEveryChange(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(EnableLock, BucketSettings{})
	complete := g.uploadParts("k", Upload{Tags: []Pair{{"a", "b"}}, Lock: Lock{Hold: HoldOff}}, chunkParts+3)
	first := g.must(complete)
	complete.RequestID = ident.ID{}
	if again := g.must(complete); again.VersionID() != first.VersionID() || first.VersionID().Null {
		t.Errorf("a repeated Complete returned %s, want %s", again.VersionID(), first.VersionID())
	}
	want := g.ask(&Query{Op: QueryGet, Key: "k"}).Version
	if len(want.Tags) != 1 || want.Lock.Hold != HoldOff {
		t.Errorf("the upload's attributes are missing: %+v", want)
	}

	marker := g.must(&Command{Op: OpDelete, Key: "k"})
	want.Tags = []Pair{{"c", "d"}}
	g.refused(oerr.PreconditionFailed, &Command{Op: OpSetTags, Key: "k", Target: first.VersionID(), Expect: marker.Version})
	g.must(&Command{Op: OpSetTags, Key: "k", Target: first.VersionID(), Expect: first.Version, Tags: want.Tags})
	damaged := want.Parts[chunkParts+1].Blob
	g.must(&Command{Op: OpReportBad, Reports: []Report{{Key: "k", Version: want.ID, Blob: damaged.ID}}})
	if repairs := g.ask(&Query{Op: QueryRepair}).Repairs; len(repairs) != 1 {
		t.Errorf("a noncurrent version has %d repair rows, want 1", len(repairs))
	}
	g.must(&Command{Op: OpLanded, Landings: []Landing{{Key: "k", Blob: damaged.ID, Digest: 1}}})
	g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: marker.VersionID()})
	if got := g.ask(&Query{Op: QueryGet, Key: "k"}).Version; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: first.VersionID()})
	if garbage := g.ask(&Query{Op: QueryGarbage}).Garbage; len(garbage) != chunkParts+3 || g.usage() != (Usage{Complete: true}) {
		t.Errorf("%d garbage rows and usage %+v, want one for each part and nothing", len(garbage), g.usage())
	}
	g.must(&Command{Op: OpSealSpan})
}

func TestAQuotaRefusesOnlyGrowth(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.must(g.inline("k", "12345"))
	complete := g.uploadParts("m", Upload{}, 1)
	g.configure(SetQuota, BucketSettings{QuotaBytes: 10008})
	g.refused(oerr.QuotaExceeded, g.inline("other", "1234"))
	g.must(g.inline("k", "12345678"))
	part := func(n uint16) *Command {
		return &Command{Op: OpPutPart, Key: "m", Epoch: 1, UploadID: complete.UploadID, Part: &Part{Number: n, Size: 10000, ETag: "p", Blob: g.blob(0)}}
	}
	g.refused(oerr.QuotaExceeded, part(2))

	g.configure(SetQuota, BucketSettings{QuotaBytes: 1})
	g.must(part(1))
	g.must(complete)
	g.must(g.inline("k", "1"))
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	g.refused(oerr.QuotaExceeded, g.inline("k", "1"))
	g.must(&Command{Op: OpDelete, Key: "k"})
	if got, want := g.usage(), (Usage{Objects: 1, Versions: 2, DeleteMarkers: 1, Bytes: 10001, Complete: true}); got != want {
		t.Errorf("usage %+v, want %+v", got, want)
	}
}

func TestUsageIsExactWhenTheBucketChangesWhileItIsCounted(t *testing.T) {
	g := newGroup(t, newPebbleStore(t))
	r := rand.New(rand.NewPCG(3, 3))
	sizes, uploads := map[string]int64{}, []*Command{}
	write := func(key string) {
		switch n := r.IntN(20); {
		case n == 0:
			uploads = append(uploads, g.uploadParts(key, Upload{}, 2))
		case n == 1 && len(uploads) > 0:
			g.must(uploads[0])
			sizes[uploads[0].Key], uploads = 20000, uploads[1:]
		case n < 4:
			g.must(&Command{Op: OpDelete, Key: key})
			delete(sizes, key)
		default:
			g.must(g.inline(key, strings.Repeat("x", n)))
			sizes[key] = int64(n)
		}
	}
	for i := range 2 * countRows {
		write(fmt.Sprint(i))
	}
	pages := 0
	for ; !g.usage().Complete; pages++ {
		g.must(&Command{Op: OpCountUsage})
		for range 300 {
			write(fmt.Sprint(r.IntN(2 * countRows)))
		}
	}
	want := Usage{Objects: int64(len(sizes)), Versions: int64(len(sizes)), UploadBytes: 20000 * int64(len(uploads)), Complete: true}
	for _, size := range sizes {
		want.Bytes += size
	}
	if got := g.usage(); got != want || pages < 3 {
		t.Errorf("usage %+v after %d pages, want %+v after several", got, pages, want)
	}
}

func TestExpiryFollowsOnlyTheCurrentRules(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	c := &Command{Op: OpExpire, LifecycleID: g.setLifecycle("old")}
	for _, key := range []string{"a", "b"} {
		res := g.must(g.inline(key, "x"))
		c.Expirations = append(c.Expirations, Expiration{Kind: ExpireCurrent, Key: key, ID: res.Version, Seq: res.Seq, Tags: TagsHash(nil)})
	}
	abort := Expiration{Kind: ExpireUpload, Key: "u", ID: g.uploadParts("u", Upload{}, 2).UploadID}
	c.Expirations = append(c.Expirations, abort, abort)
	current := g.setLifecycle("new")
	g.refused(oerr.PreconditionFailed, c)

	c.RequestID, c.LifecycleID = ident.ID{}, current
	if res := g.must(c); !slices.Equal(res.Live, []bool{false, false, false, true}) {
		t.Errorf("skipped %v, want only the second abort", res.Live)
	}
	versions := g.ask(&Query{Op: QueryVersions, Max: 10}).Versions
	if want := (Usage{Versions: 2, DeleteMarkers: 2, Bytes: 2, Complete: true}); g.usage() != want || versions[0].Version == versions[2].Version {
		t.Errorf("usage %+v and versions %+v, want %+v and two different markers", g.usage(), versions, want)
	}
	g.setLifecycle("")
	c.RequestID = ident.ID{}
	g.refused(oerr.PreconditionFailed, c)
}

func TestAListingContinuesAfterADeletedVersion(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	oldest := g.must(g.inline("k", "1"))
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningSuspended})
	null := g.must(g.inline("k", "2"))
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	newest := g.must(g.inline("k", "3"))
	for i, deleted := range []Result{newest, null} {
		g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: deleted.VersionID()})
		page := g.ask(&Query{Op: QueryVersions, After: "k", Target: deleted.VersionID(), Max: 10}).Versions
		if len(page) != 2-i || !page[0].Latest || page[len(page)-1].Version != oldest.Version {
			t.Errorf("after %s: %+v, want all remaining versions", deleted.VersionID(), page)
		}
	}
}

func TestBucketsAreListedWithTheirSettings(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.must(&Command{Op: OpCreateSpan, Bucket: bucketB, Span: &Span{Bucket: bucketB, Generation: 7}})
	want := BucketStatus{Bucket: bucketA, LifecycleID: g.setLifecycle("rules"), Usage: Usage{Complete: true},
		Settings: BucketSettings{Lifecycle: []byte("rules"), Tags: []Pair{{"team", "a"}}}}
	g.configure(SetTags, want.Settings)
	if got := g.ask(&Query{Op: QueryBucket}).Buckets[0]; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	first := g.ask(&Query{Op: QueryBuckets, Max: 1})
	second := g.ask(&Query{Op: QueryBuckets, Max: 1, After: first.Next})
	want.Settings = BucketSettings{}
	if got := slices.Concat(first.Buckets, second.Buckets); !first.Truncated || second.Truncated || !reflect.DeepEqual(got, []BucketStatus{want, {Bucket: bucketB}}) {
		t.Errorf("pages %+v and %+v", first, second)
	}
}

func TestAFailedStoreNeverUnlocksOrHidesAVersion(t *testing.T) {
	rows := hosttest.NewRows()
	g := newGroup(t, rows)
	old := g.must(g.big("k", g.blob(0)))
	g.configure(EnableLock, BucketSettings{})
	marker := g.must(&Command{Op: OpDelete, Key: "k"})
	rules := g.setLifecycle("rules")
	before := rows.Dump()
	for _, c := range []*Command{
		g.inline("k", "x"), {Op: OpDelete, Key: "k"}, {Op: OpSetLegalHold, Key: "k", Target: old.VersionID()},
		{Op: OpDeleteVersion, Key: "k", Target: old.VersionID()}, {Op: OpDeleteVersion, Key: "k", Target: marker.VersionID()},
		{Op: OpExpire, LifecycleID: rules, Expirations: []Expiration{{Kind: ExpireNoncurrent, Key: "k", ID: old.Version, Seq: old.Seq, Successor: marker.Seq, Tags: TagsHash(nil)}}},
	} {
		for n := 1; ; n++ {
			f := &failing{Rows: rows.Clone(), left: n}
			_, err := g.m.Apply(f, 1, 100, g.fill(c).Append(nil))
			if f.left > 0 {
				if err != nil || maps.Equal(before, f.Dump()) {
					t.Errorf("op %d without a failure changed nothing: %v", c.Op, err)
				}
				break
			}
			if !errors.Is(err, errStore) {
				t.Errorf("op %d, call %d failed: got %v, want the store's error", c.Op, n, err)
			}
		}
	}
}

func FuzzParseVersionID(f *testing.F) {
	for _, seed := range []string{"null", "", "Null", VersionID{Seq: 7, ID: testID('V', 1)}.String(), strings.Repeat("A", 32), strings.Repeat("\n", 32)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if id, err := ParseVersionID(text); err == nil && (id.String() != text || id.IsZero()) {
			t.Errorf("%q parses as %q", text, id)
		}
	})
}

// A restore from a backup hands out sequence numbers again, so the number alone must not address a version.
func TestAVersionIDMustMatchInFull(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	res := g.must(g.inline("k", "x"))
	other := VersionID{Seq: res.Seq, ID: testID('X', 1)}
	g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: other})
	if _, err := g.tryAsk(&Query{Op: QueryGetVersion, Key: "k", Target: other}); !oerr.Is(err, oerr.NoSuchVersion) || g.usage().Versions != 1 {
		t.Errorf("got %v and %+v, want NoSuchVersion and one version", err, g.usage())
	}
}
