package replicator

import (
	"fmt"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/copier"
	"objstore/internal/ident"
	"objstore/internal/keys/sse"
	"objstore/metadata"
	dt "objstore/replication/internal/delivery/deliverytest"
)

func TestAUsersTagsAreStillNamedAfterTheLogHasPassedThem(t *testing.T) {
	for name, around := range map[string]func(r *rig, edit func()){
		"gap": func(r *rig, edit func()) {
			edit()
			r.dropLog()
		},
		"retry row": func(r *rig, edit func()) {
			edit()
			r.fail("", errRefused)
			r.Lead(2)
			r.Pass(time.Minute)
			r.Lead(0)
			r.fail("", nil)
		},
		"wider rule after a recovery": func(r *rig, edit func()) {
			r.Edit(func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 1} })
			r.control(metadata.ResumeReplication)
			edit()
			r.setRule("")
		},
	} {
		t.Run(name, func(t *testing.T) {
			test(t, func(r *rig) {
				r.setRule("k")
				edited, relayed := r.Put("key"), r.Put("key")
				for range maxHistory {
					r.tag("key", r.Put("key"), metadata.Origin{})
				}
				r.arrivesIn(2 * time.Second)
				r.Lead(0)
				around(r, func() {
					r.tag("key", edited, metadata.Origin{})
					r.tag("key", relayed, metadata.Origin{Replica: true})
					r.Put("key")
				})
				r.take()
				r.Lead(3)
				r.arrivesIn(3 * time.Second)
				dt.Expect(r.T, "changed", fmt.Sprint(r.takeOne().Changed), fmt.Sprintf("[%v]", edited))
			})
		})
	}
}

func TestTagsFromBeforeARecoveryDoNotWinIfTheWalkEndsFirst(t *testing.T) {
	test(t, func(r *rig) {
		r.Lead(0)
		r.setRule("")
		r.tag("key", r.Put("key"), metadata.Origin{})
		r.Edit(func(v *cluster.View) { v.Recovery = &cluster.Recovery{Began: 1} })
		r.control(metadata.ResumeReplication)
		done := metadata.ReplicationProgress{Revision: r.state().Revision, WalkID: r.state().Walk.ID, WalkDone: true}
		r.Do(&metadata.Command{Op: metadata.OpReplicationProgress, Replication: &metadata.ReplicationCommand{Progress: done}})
		r.Lead(2)
		r.arrivesIn(3 * time.Second)
		q := r.takeOne()
		dt.Expect(r.T, "keeps newer tags", q.Restored && q.Changed == nil, true)
	})
}

func TestAnSSECVersionBelowANewerOneIsComparedInFull(t *testing.T) {
	test(t, func(r *rig) {
		r.setRule("")
		r.Lead(0)
		e := metadata.Encryption{Mode: metadata.SSEC, Salt: sse.Salt{1}, KeyID: ident.New()}
		r.Do(&metadata.Command{Op: metadata.OpPut, Key: "key", Version: &metadata.Version{ID: ident.New(), Inline: true, Encryption: e}})
		r.Put("key")
		r.Lead(2)
		r.arrivesIn(3 * time.Second)
		dt.Expect(r.T, "full", r.takeOne().Full, true)

		r.Lead(0)
		r.Do(&metadata.Command{Op: metadata.OpDeleteVersion, Key: "key", Target: r.Put("key")})
		r.Put("key")
		r.Lead(3)
		r.arrivesIn(3 * time.Second)
		dt.Expect(r.T, "full for later versions", r.takeOne().Full, false)
	})
}

func TestOnlyALoggedChangeWeakensALock(t *testing.T) {
	for _, path := range []string{"log", "gap", "retry row"} {
		t.Run(path, func(t *testing.T) {
			test(t, func(r *rig) {
				r.Do(&metadata.Command{Op: metadata.OpConfigure, Setting: metadata.SetLock,
					Settings: metadata.BucketSettings{Lock: metadata.LockConfig{Enabled: true}}})
				r.setRule("")
				r.Put("key")
				tagged := r.Put("key")
				released := r.Put("key")
				relayed := r.Put("key")
				r.arrivesIn(2 * time.Second)
				r.Lead(0)
				r.tag("key", tagged, metadata.Origin{})
				r.Do(&metadata.Command{Op: metadata.OpSetLegalHold, Key: "key", Target: released, Lock: metadata.Lock{Hold: metadata.HoldOff}})
				r.Do(&metadata.Command{Op: metadata.OpSetRetention, Key: "key", Target: relayed, Origin: metadata.Origin{Replica: true},
					Lock: metadata.Lock{Retention: metadata.Retention{Mode: metadata.Governance, Until: time.Now().Add(time.Hour).UnixMilli()}}})
				want := map[string]copier.Locks{released.String(): copier.LegalHold, relayed.String(): copier.Retention}
				r.take()
				switch path {
				case "gap":
					r.dropLog()
					want = nil
				case "retry row":
					r.fail("", errRefused)
				}
				r.Lead(2)
				r.Pass(time.Minute)
				r.fail("", nil)
				r.arrivesIn(time.Minute)
				requests := r.take()
				dt.Expect(r.T, "unlocks", fmt.Sprint(requests[len(requests)-1].Unlocks), fmt.Sprint(want))
				r.control(metadata.ResyncReplication)
				r.arrivesIn(3 * time.Second)
				dt.Expect(r.T, "unlocks of a resync", len(r.takeOne().Unlocks), 0)
			})
		})
	}
}
