package repair

import (
	"sync"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

func TestARetirementLooksPastEmptyBuckets(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		for i := range 300 { // more than a page visits, with IDs before that of the test's bucket
			id := lowID(i)
			for _, c := range []*metadata.Command{
				{Op: metadata.OpCreateSpan, Span: &metadata.Span{Bucket: id, Generation: 1}},
				{Op: metadata.OpIndexBlobs, Count: 1},
			} {
				if _, err := r.router.CommandByID(r.t.Context(), id, c); err != nil {
					r.t.Fatal(err)
				}
			}
		}
		r.fill("key", 1, small)
		r.convert(profile21)
		r.retired()
	})
}

// lowID returns an ID that sorts before those of ident.New.
func lowID(n int) ident.ID { return ident.ID{13: 1, 14: byte(n >> 8), 15: byte(n)} }

func TestARetirementFindsAReaderBehindOtherGarbage(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.failCommands(metadata.OpGarbageDone) // so that these two rows fill the first two pages
		r.command(&metadata.Command{Op: metadata.OpAbandon, Key: "other", Blobs: []ident.ID{lowID(0), lowID(1)}})
		r.fill("key", 1, small)
		o := r.open("key0")
		r.setDown(2, true) // only the reader holds the placement group
		r.convert(profile21)
		r.waits(0, "while clients read them")
		r.finishRead(o, r.bodies["key0"])
		r.retired()
	})
}

func TestARetirementWaitsForASilentGateway(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 1, small)
		r.setDown(2, true) // the old blob's garbage row cannot end
		answer := r.onLeaseQuestion(3, func() error { return oerr.E("test", oerr.Unavailable, nil) })
		r.convert(profile21)
		r.waits(0, "while clients read them")
		answer()
		r.retired()
	})
}

func TestARetirementWaitsForTheGraceOfGarbageOnAFailedDrive(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.config.GarbageGrace = 70 * time.Second
		r.restart(1)
		r.fill("key", 1, small)
		r.setDown(2, true)
		r.convert(profile21)
		r.waits(0, "OBJ_GARBAGE_GRACE")
		r.retired()
	})
}

func TestARetirementWaitsForGarbageThatCanStillBeCollected(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 1, small)
		collect := r.failCommands(metadata.OpGarbageDone)
		r.convert(profile21)
		r.waits(0, "the old shards")
		collect()
		r.retired()
	})
}

func TestARetirementDoesNotTakeAFailedQueryForAnEmptyGroup(t *testing.T) {
	for name, op := range scanQueries() {
		t.Run(name, func(t *testing.T) {
			inRetireRig(t, rigOptions{}, func(r *retireRig) {
				r.pages.fail(op, oerr.Unavailable)
				r.convert(profile21)
				r.waits(0, "the query failed")
				r.pages.heal()
				r.retired()
			})
		})
	}
}

func TestARecoveryStopsReencodingInMidPass(t *testing.T) {
	inRetireRig(t, rigOptions{}, func(r *retireRig) {
		r.fill("key", 3, small)
		open := sync.OnceFunc(func() { r.set(cluster.SettingRecovery, "open") })
		r.router.AfterCommand(func(c *metadata.Command) error {
			if c.Op == metadata.OpReplaceBlob {
				open()
			}
			return nil
		})
		r.convert(profile21)
		r.waits(2, "recovery")
		r.set(cluster.SettingRecovery, "")
		r.retired()
	})
}
