package host_test

import (
	"cmp"
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
	"objstore/metadata"
)

// The simulation of moves and versions, while an operator keeps changing the profile and retiring the old one.

const reencodeSchedules = 300

const (
	blobReplaced     moveEvent = "blob replaced"
	replacedAgain    moveEvent = "successor replaced"
	partReplaced     moveEvent = "part of an open upload replaced"
	replacedMoving   moveEvent = "blob replaced while its slot moved"
	replacedTooLate  moveEvent = "old blob no longer referenced"
	putRefusedClosed moveEvent = "put refused in a closed group"
	profileRetired   moveEvent = "profile retired"
	profileReopened  moveEvent = "retirement cancelled"

	guardClosed      guard = "rebase only in open groups"
	guardRetireEpoch guard = "await the epoch of the retirement"
)

// TestObjectsSurviveSimulatedReencoding runs REENCODE_SIM_SCHEDULES schedules in worlds of 25; world i
// has seed REENCODE_SIM_SEED + i.
//
//test:sim REENCODE
//test:race-full-soak
func TestObjectsSurviveSimulatedReencoding(t *testing.T) {
	testenv.RequireE2E(t)
	schedules, first := envInt("REENCODE_SIM_SCHEDULES", reencodeSchedules), envInt("REENCODE_SIM_SEED", 1)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	did := map[moveEvent]int{}
	for seed := first; seed < first+schedules/perWorld; seed++ {
		if err := runMoves(seed, &moveSim{did: did, versions: newVersionSim(), reencode: true}); err != nil {
			t.Fatalf("E2E=1 REENCODE_SIM_SEED=%d REENCODE_SIM_SCHEDULES=%d: %v", seed, perWorld, err)
		}
	}
	t.Log(did)
	for _, e := range []moveEvent{blobReplaced, replacedAgain, partReplaced, replacedMoving, replacedTooLate,
		putRefusedClosed, profileRetired, profileReopened} {
		if did[e] == 0 && schedules >= reencodeSchedules {
			t.Errorf("never happened: %s", e)
		}
	}
}

//test:sim
func TestTheSimulatedReencodingNeedsEveryGuard(t *testing.T) {
	testenv.RequireE2E(t)
	// Each search starts at the first seed that is known to need the guard.
	for g, first := range map[guard]uint64{guardClosed: 33, guardRetireEpoch: 245} {
		t.Run(string(g), func(t *testing.T) {
			for seed := first; seed < first+300; seed++ {
				if err := runMoves(seed, &moveSim{did: map[moveEvent]int{}, without: g, reencode: true}); err != nil {
					t.Logf("seed %d: %v", seed, err)
					if !strings.Contains(err.Error(), "in retired placement group") {
						t.Error("expected a blob in a retired placement group")
					}
					return
				}
			}
			t.Error("no check failed")
		})
	}
}

// original returns the blob whose bytes a blob has.
func (f *facts) original(blob ident.ID) ident.ID { return cmp.Or(f.origin[blob], blob) }

// stirProfiles does one thing that has to do with profiles.
func (l *objects) stirProfiles(gw *gateway) {
	r, retiring := pick(l, l.newest.Retirements)
	switch n := l.rng.IntN(100); {
	case !retiring || n < 10:
		l.changeProfile(gw)
	case n < 12:
		l.count(profileReopened)
		l.exec(gw, &cluster.Command{Op: cluster.OpReopenProfile, Profile: r.Profile}, ignore)
	case n < 30:
		l.collectGarbage()
	case n < 35:
		l.raiseMinEpochs()
	default:
		l.beginRetirePass(r)
	}
}

// changeProfile retires a profile that is not the default. If there is none, it sets a new default.
func (l *objects) changeProfile(gw *gateway) {
	v := l.newest
	for pg := range v.LivePGs() {
		if pg.State == cluster.PGOpen && pg.Profile != v.Profile {
			l.exec(gw, &cluster.Command{Op: cluster.OpRetireProfile, Profile: pg.Profile}, ignore)
			return
		}
	}
	profile, _ := pick(l, []erasure.Profile{{K: 2, M: 1}, {K: 2, M: 2}, {K: 1, M: 2}, {K: 1, M: 3}, {K: 1, M: 1}})
	if profile == v.Profile {
		return
	}
	add, first := &cluster.Command{Op: cluster.OpAddPGs}, ident.PG(len(v.PGs))
	for id := first; id < first+3; id++ {
		pg, used := cluster.PG{ID: id, Set: first, Profile: profile}, map[ident.Node]bool{}
		for _, i := range l.rng.Perm(len(l.disks)) {
			if d := l.disks[i]; len(pg.Drives) < profile.N() && !used[d.node] && v.Drives[d.id].TakesData() {
				pg.Drives, used[d.node] = append(pg.Drives, d.id), true
			}
		}
		add.PGs = append(add.PGs, pg)
	}
	l.exec(gw, add, func(*cluster.CommandResult, error) {
		l.exec(gw, &cluster.Command{Op: cluster.OpSetProfile, Profile: profile}, ignore)
	})
}

// beginRetirePass scans for a profile's blobs, once every span refuses commits from before its retirement.
func (l *objects) beginRetirePass(r cluster.Retirement) {
	gw := l.worker()
	if gw == nil || len(l.moves.steps) > maxSteps {
		return
	}
	l.sync(gw, func(v *cluster.View) {
		if v == nil {
			return
		}
		behind := func(sp metadata.Span) bool {
			b := v.ByID[sp.Bucket]
			return b != nil && b.State != cluster.BucketCreating && !sp.Sealed && sp.MinEpoch < r.Epoch
		}
		l.ask(gw, &metadata.Query{Op: metadata.QuerySpans}, func(a *metadata.Answer, err error) {
			if err == nil && (!slices.ContainsFunc(a.Spans, behind) || l.lacks(guardRetireEpoch)) {
				l.emptyProfile(gw, r)
			}
		})
	})
}

// emptyProfile hands a profile's blobs to any nodes. It reports to group 0 if no blob or garbage is left.
func (l *objects) emptyProfile(gw *gateway, r cluster.Retirement) {
	old := func(b metadata.Blob) bool { return erasure.Profile{K: b.K, M: b.M} == r.Profile }
	l.ask(gw, &metadata.Query{Op: metadata.QueryBlobs}, func(a *metadata.Answer, err error) {
		if err != nil {
			return
		}
		left := slices.DeleteFunc(a.Blobs, func(b metadata.BlobRef) bool { return !old(b.Blob) })
		for _, i := range l.rng.Perm(len(left))[:min(len(left), maxSteps)] {
			to, _ := pick(l, l.gateways)
			l.later(to, func() { l.reencode(to, &left[i]) })
		}
		if len(left) > 0 {
			return
		}
		l.ask(gw, &metadata.Query{Op: metadata.QueryGarbage}, func(a *metadata.Answer, err error) {
			if err != nil || slices.ContainsFunc(a.Garbage, func(g metadata.GarbageRow) bool { return old(g.Blob) }) {
				return
			}
			cmd := &cluster.Command{Op: cluster.OpFinishRetirement, Profile: r.Profile, Epoch: r.Epoch, Group: metaGroup}
			l.tasks = append(l.tasks, l.resumeStalledPuts) // behind the scan, which is the worst time
			l.later(gw, func() {
				l.exec(gw, cmd, func(res *cluster.CommandResult, err error) {
					if err == nil && res.Code == 0 {
						l.count(profileRetired)
					}
				})
			})
		})
	})
}

func (l *objects) resumeStalledPuts() {
	for _, p := range slices.Clone(l.puts) {
		if p.stalled {
			p.step(true)
		}
	}
}

// reencode writes a readable blob again with the default profile, and replaces it if all shards are durable.
func (l *objects) reencode(gw *gateway, ref *metadata.BlobRef) {
	v, old := gw.view, &ref.Blob
	if v == nil || !gw.registered || !live(v, old.PG) || v.PGs[old.PG].State != cluster.PGClosing {
		return
	}
	random := l.id()
	pg := l.choosePG(gw, random)
	if _, got, _ := l.survey(gw, v, old, metadata.MaxShards); got < int(old.K) || pg == nil {
		return
	}
	id := metadata.SuccessorID(old.ID, pg.ID, random)
	l.seen.origin[id] = l.seen.original(old.ID)
	p := l.openStreams(gw, spanOf(ref.Bucket), ref.Key, &metadata.Encryption{}, id, pg, old.Size)
	p.refused, p.whole = func() {}, true
	p.commit = func(p *put) {
		cmd := &metadata.Command{Op: metadata.OpReplaceBlob, Bucket: p.b.id, Generation: p.b.gen, Epoch: v.Epoch,
			Key: ref.Key, OldBlob: old.ID, NewBlob: &p.blob}
		p.propose(nil, cmd, func(res *metadata.Result, err error) {
			if err == nil {
				l.countReplacement(ref, res)
			}
		})
	}
}

func (l *objects) countReplacement(old *metadata.BlobRef, res *metadata.Result) {
	ok := res.Code == 0
	for e, happened := range map[moveEvent]bool{
		blobReplaced:    ok,
		replacedAgain:   ok && l.seen.original(old.Blob.ID) != old.Blob.ID,
		partReplaced:    ok && !old.UploadID.IsZero(),
		replacedMoving:  ok && len(l.newest.PGs[old.Blob.PG].Moves) > 0,
		replacedTooLate: !ok && kindOf(res.Code) == oerr.NoSuchKey,
	} {
		if happened {
			l.count(e)
		}
	}
}
