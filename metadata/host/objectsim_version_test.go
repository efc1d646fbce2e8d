package host_test

import (
	"fmt"
	"slices"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
	"objstore/metadata"
)

// TestVersionsSurviveSimulatedSchedules repeats the simulation with moves, while the first bucket's versioning is enabled and
// suspended and noncurrent versions are read and removed. World i has seed VERSION_SIM_SEED + i.
//
//test:sim VERSION
//test:race-full-soak
func TestVersionsSurviveSimulatedSchedules(t *testing.T) {
	testenv.RequireE2E(t)
	schedules, seed := envInt("VERSION_SIM_SCHEDULES", 500), envInt("VERSION_SIM_SEED", 1)
	did := map[moveEvent]int{}
	for done := uint64(0); done < schedules; done, seed = done+perWorld, seed+1 {
		if err := runMoves(seed, &moveSim{did: did, versions: newVersionSim()}); err != nil {
			t.Fatalf("E2E=1 VERSION_SIM_SEED=%d VERSION_SIM_SCHEDULES=%d: %v", seed, perWorld, err)
		}
	}
	t.Log(did)
	for _, e := range []moveEvent{markerAdded, nullReplaced, versionRemoved, versionRead, timeKept, timeRaised, shardCopied} {
		if did[e] == 0 && schedules >= 500 {
			t.Errorf("never happened: %s", e)
		}
	}
}

const (
	markerAdded    moveEvent = "delete marker added"
	nullReplaced   moveEvent = "null version replaced while suspended"
	versionRemoved moveEvent = "version removed"
	versionRead    moveEvent = "noncurrent version read"
	timeKept       moveEvent = "stated time kept"
	timeRaised     moveEvent = "stated time raised above an older version's"
)

// versionSim is the model of the first bucket's versions. It follows the log. Clients remove only noncurrent versions, so each
// key's current version is still the register that checkHistory expects.
type versionSim struct {
	state  uint8                       // of the bucket's versioning
	keys   map[objectKey][]simVersion  // newest first
	made   map[ident.ID]bool           // every version so far
	doomed map[metadata.VersionID]bool // a client has asked to remove it
}

func newVersionSim() *versionSim {
	return &versionSim{keys: map[objectKey][]simVersion{}, made: map[ident.ID]bool{}, doomed: map[metadata.VersionID]bool{}}
}

// simVersion is a version, or a delete marker if it has no ETag.
type simVersion struct {
	id   metadata.VersionID
	etag string
	time int64
}

// stateTime gives some writes to the versioned bucket a time that is long past, or far ahead.
func (l *objects) stateTime(cmd *metadata.Command) {
	writes := cmd.Op == metadata.OpPut || cmd.Op == metadata.OpDelete || cmd.Op == metadata.OpCompleteUpload
	if writes && l.versioning(cmd.Bucket) != nil && l.chance(40) {
		cmd.StatedTime, _ = pick(l, []int64{1, 2, 50, 1000, 1 << 50})
	}
}

// checkTime checks a new version's time against the newest version that its key keeps.
func (l *objects) checkTime(cmd *metadata.Command, got int64, kept []simVersion) {
	least, stated := int64(0), min(cmd.StatedTime, cmd.Now)
	if len(kept) > 0 {
		least = kept[0].time + 1
	}
	switch {
	case got < least || (cmd.StatedTime != 0 && got != max(stated, least)):
		l.w.Failf("invariant 7: key %q got time %d at %d, stated %d, above %v", cmd.Key, got, cmd.Now, cmd.StatedTime, kept)
	case got == cmd.StatedTime:
		l.count(timeKept)
	case cmd.StatedTime != 0 && got > stated:
		l.count(timeRaised)
	}
}

// versioning returns the model if the world has one for this bucket.
func (l *objects) versioning(bucket ident.ID) *versionSim {
	if l.moves == nil || l.buckets[0].id != bucket {
		return nil
	}
	return l.moves.versions
}

// followVersions applies a successful command to the model. It reports whether the result names a version that existed before.
func (l *objects) followVersions(cmd *metadata.Command, res *metadata.Result) (old bool) {
	m, k := l.versioning(cmd.Bucket), objectKey{cmd.Bucket, cmd.Key}
	if m == nil {
		return false
	}
	remove := func(id metadata.VersionID) bool {
		before := len(m.keys[k])
		m.keys[k] = slices.DeleteFunc(m.keys[k], func(v simVersion) bool { return v.id == id })
		return len(m.keys[k]) < before
	}
	added := simVersion{id: metadata.VersionID{Null: true}, time: res.ModTime}
	switch cmd.Op {
	case metadata.OpConfigure:
		m.state = cmd.Settings.Versioning
		return false
	case metadata.OpDeleteVersion:
		if remove(cmd.Target) {
			l.count(versionRemoved)
		}
		return true
	case metadata.OpPut:
		added.etag = cmd.Version.ETag
	case metadata.OpCompleteUpload:
		added.etag = cmd.ETag
		if m.made[res.Version] { // a repeated request
			return true
		}
	case metadata.OpDelete:
		if m.state == metadata.VersioningOff {
			remove(added.id)
			return false
		}
		l.count(markerAdded)
	default:
		return false
	}
	if m.state == metadata.VersioningEnabled {
		added.id = metadata.VersionID{Seq: res.Seq, ID: res.Version}
	} else if remove(added.id) && m.state == metadata.VersioningSuspended {
		l.count(nullReplaced)
	}
	l.checkTime(cmd, added.time, m.keys[k])
	m.made[res.Version], m.keys[k] = true, slices.Insert(m.keys[k], 0, added)
	return false
}

// beginVersionStep changes the bucket's versioning, or removes or reads a noncurrent version of the key.
func (l *objects) beginVersionStep(gw *gateway, b *target, key string) {
	m := l.versioning(b.id)
	cmd := &metadata.Command{Op: metadata.OpConfigure, Bucket: b.id, Generation: b.gen, Setting: metadata.SetVersioning}
	ignore := func(*metadata.Result, error) {}
	if l.chance(15) {
		cmd.Settings.Versioning = metadata.VersioningEnabled
		if l.chance(30) {
			cmd.Settings.Versioning = metadata.VersioningSuspended
		}
		l.command(gw, nil, cmd, ignore)
	}
	all := m.keys[b.key(key)]
	v, ok := pick(l, all[min(1, len(all)):])
	switch {
	case !ok || v.id.Null: // it may be another version by the time that the request arrives
	case l.chance(40):
		m.doomed[v.id] = true
		l.command(gw, nil, &metadata.Command{Op: metadata.OpDeleteVersion, Bucket: b.id, Generation: b.gen, Key: key, Target: v.id}, ignore)
	default:
		l.ask(gw, getVersion(b.key(key), v), func(a *metadata.Answer, err error) {
			if !m.doomed[v.id] || !oerr.Is(err, oerr.NoSuchVersion) {
				l.count(versionRead)
				l.guard(func() error { return l.checkVersion(v, a, err) })
			}
		})
	}
}

func getVersion(k objectKey, v simVersion) *metadata.Query {
	return &metadata.Query{Op: metadata.QueryGetVersion, Bucket: k.bucket, Generation: 1, Key: k.key, Target: v.id, WithBody: true}
}

func (l *objects) checkVersion(want simVersion, a *metadata.Answer, err error) error {
	if err != nil {
		return fmt.Errorf("invariant 7: version %s: %w", want.id, err)
	}
	if a.Version.ETag != want.etag || a.Version.DeleteMarker != (want.etag == "") {
		return fmt.Errorf("invariant 7: version %s has etag %q, expected %q", want.id, a.Version.ETag, want.etag)
	}
	if want.etag != "" {
		l.whole(a)
	}
	return nil
}

// checkVersions checks invariant 7: each key has the model's versions, in order. Their blobs must be referenced, which puts
// them under the checks of invariants 5 and 8.
func (l *objects) checkVersions() error {
	m := l.versioning(l.buckets[0].id)
	if m == nil {
		return nil
	}
	blobs, _, err := l.blobsAndRows()
	if err != nil {
		return err
	}
	referenced := map[ident.ID]bool{}
	for i := range blobs {
		referenced[blobs[i].Blob.ID] = true
	}
	for k, want := range m.keys {
		a, err := l.answer(&metadata.Query{Op: metadata.QueryVersions, Bucket: k.bucket, Generation: 1, Prefix: k.key, Max: metadata.MaxListKeys})
		if err != nil {
			return err
		}
		if !slices.EqualFunc(a.Versions, want, func(e metadata.VersionEntry, v simVersion) bool {
			return v == simVersion{e.VersionID(), e.ETag, e.ModTime}
		}) {
			return fmt.Errorf("invariant 7: key %q has versions %+v, expected %v", k.key, a.Versions, want)
		}
		for _, v := range want {
			a, err := l.answer(getVersion(k, v))
			if err := l.checkVersion(v, a, err); err != nil {
				return err
			}
			if slices.ContainsFunc(a.Version.Parts, func(p metadata.Part) bool { return p.Blob != nil && !referenced[p.Blob.ID] }) {
				return fmt.Errorf("invariant 7: a blob of version %s of key %q is not referenced", v.id, k.key)
			}
		}
	}
	return nil
}
