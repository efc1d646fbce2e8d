package metadata

import (
	"errors"
	"testing"

	"objstore/internal/oerr"
	"objstore/metadata/host/hosttest"
)

func TestASealedSpanIsNotCreatedAgain(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	span := &Span{Bucket: bucketA, Generation: 7}
	g.must(&Command{Op: OpCreateSpan, Span: span})
	g.must(&Command{Op: OpSealSpan})
	g.refused(oerr.NoSuchBucket, &Command{Op: OpCreateSpan, Span: span})
}

func TestAnUploadIDIsUsedOnlyOnce(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	complete := g.uploadParts("k", Upload{}, 1)
	again := &Upload{ID: complete.UploadID}
	g.refused(oerr.Exists, &Command{Op: OpCreateUpload, Key: "k", Upload: again})
	g.must(complete)
	g.refused(oerr.Exists, &Command{Op: OpCreateUpload, Key: "k", Upload: again})
}

func TestAPartDoesNotStandInForAMissingOneWithTheSameETag(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	complete := g.uploadParts("k", Upload{}, 0)
	g.must(&Command{Op: OpPutPart, Key: "k", Epoch: 1, UploadID: complete.UploadID,
		Part: &Part{Number: 2, Size: 10000, ETag: "p", Blob: g.blob(0)}})
	wrong := *complete
	wrong.Complete = []CompletePart{{Number: 1, ETag: "p"}}
	g.refused(oerr.InvalidPart, &wrong)
	complete.Complete = []CompletePart{{Number: 2, ETag: "p"}}
	g.must(complete)
}

func TestARepeatedCompleteSucceedsOnlyForItsOwnKey(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	complete := g.uploadParts("k", Upload{}, 1)
	repeated, other := *complete, *complete
	other.Key = "other"
	g.must(complete)
	g.refused(oerr.NoSuchUpload, &other)
	g.must(&repeated)
}

func TestDeletingAVersionChecksThePreconditionAgainstThatVersion(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	old := g.must(g.inline("k", "old"))
	g.must(g.inline("k", "new"))
	deleteIf := func(etag string) *Command {
		return &Command{Op: OpDeleteVersion, Key: "k", Target: old.VersionID(),
			Precondition: Precondition{IfMatch: []string{etag}}}
	}
	g.refused(oerr.PreconditionFailed, deleteIf("new"))
	g.expectVersionCount(2)
	g.must(deleteIf("old"))
	g.expectVersionCount(1)
}

func (g *group) expectVersionCount(want int) {
	g.t.Helper()
	if n := len(g.ask(&Query{Op: QueryVersions, Max: MaxListKeys}).Versions); n != want {
		g.t.Fatalf("%d versions, expected %d", n, want)
	}
}

// expireNoncurrent sets lifecycle rules, and returns the command that expires an old version of k.
func (g *group) expireNoncurrent(old, successor Result) *Command {
	return &Command{Op: OpExpire, LifecycleID: g.setLifecycle("rules"), Expirations: []Expiration{{
		Kind: ExpireNoncurrent, Key: "k", ID: old.Version, Seq: old.Seq, Successor: successor.Seq,
		Tags: TagsHash(nil)}}}
}

func TestAnExpirationMustNameItsVersionAndANewerSuccessor(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	old := g.must(g.inline("k", "old"))
	current := g.must(g.inline("k", "new"))
	// A restore from a backup hands out sequence numbers again.
	g.must(g.expireNoncurrent(Result{Version: testID('X', 1), Seq: old.Seq}, current))
	g.expectVersionCount(2)
	g.must(g.expireNoncurrent(old, old))
	g.expectVersionCount(2)
	g.must(g.expireNoncurrent(old, current))
	g.expectVersionCount(1)
}

func TestAFailedReadNeverLetsADestructiveCommandThrough(t *testing.T) {
	for name, prepare := range map[string]func(g *group) *Command{
		"sealing a bucket with an object": func(g *group) *Command {
			g.must(g.inline("k", "x"))
			return &Command{Op: OpSealSpan}
		},
		"expiring an unreplicated version": func(g *group) *Command {
			g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
			g.setRule(ruleFor(""))
			old := g.must(g.inline("k", "old"))
			return g.expireNoncurrent(old, g.must(g.inline("k", "new")))
		},
		"repeating an overwritten write": func(g *group) *Command {
			id := testWriteID(1, 60)
			g.must(attemptAt(0, id, g.inline("k", "old")))
			g.must(g.inline("k", "new"))
			return attemptAt(1, id, g.inline("k", "old"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			rows := hosttest.NewRows()
			g := newGroup(t, rows)
			entry := g.fill(prepare(g)).Append(nil)
			for call := 1; ; call++ {
				store := &failing{Rows: rows.Clone(), left: call}
				_, err := g.m.Apply(store, 1, g.index+1, entry)
				if store.left > 0 {
					if err != nil {
						t.Errorf("without a failure: %v", err)
					}
					return
				}
				if !errors.Is(err, errStore) {
					t.Errorf("call %d failed: got %v, expected the store's error", call, err)
				}
			}
		})
	}
}
