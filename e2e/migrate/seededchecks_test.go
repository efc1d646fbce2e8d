package migrate

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
)

// listed is a version, or a delete marker if it has no ETag.
type listed struct {
	key, id, etag string
	unixMS        int64
}

func (v listed) String() string {
	return fmt.Sprintf("%.6s(%s %s)", cmp.Or(v.etag, "marker"), v.id[max(0, len(v.id)-4):],
		time.UnixMilli(v.unixMS).Format("05.000"))
}

// listing has each key's versions, oldest first.
type listing map[string][]listed

func (r *rig) listVersions(store stores.Server, bucket string) listing {
	r.Helper()
	keys := listing{}
	for o := range store.ListObjectsIter(r.Context(), bucket, minio.ListObjectsOptions{Recursive: true, WithVersions: true}) {
		if minio.ToErrorResponse(o.Err).Code == "NoSuchBucket" {
			break
		}
		r.Check(o.Err)
		v := listed{o.Key, cmp.Or(o.VersionID, "null"), o.ETag, o.LastModified.UnixMilli()}
		keys[o.Key] = slices.Insert(keys[o.Key], 0, v)
	}
	return keys
}

func (s *scenario) list(store stores.Server) listing { return s.listVersions(store, s.bucket) }

// objects returns the versions that are not markers, in a fixed order.
func (l listing) objects() (all []listed) {
	for _, key := range slices.Sorted(maps.Keys(l)) {
		for _, v := range l[key] {
			if v.etag != "" {
				all = append(all, v)
			}
		}
	}
	return all
}

// current returns the ETag that a GET of the key would have, or "".
func (l listing) current(key string) string {
	if n := len(l[key]); n > 0 {
		return l[key][n-1].etag
	}
	return ""
}

func sameContent(a, b listed) bool { return a.etag == b.etag }

// containsInOrder reports whether have has the contents of want in order, with any others between.
func containsInOrder(have, want []listed) bool {
	for _, v := range have {
		if len(want) > 0 && sameContent(v, want[0]) {
			want = want[1:]
		}
	}
	return len(want) == 0
}

// migrateChecked runs migrate, and fails the test if the run broke a promise.
func (s *scenario) migrateChecked(run *checkedRun) {
	source, before := s.list(s.old), s.list(s.new)
	// A later copy of a version that is gone has the same ID, ETag and time, but not the user's tags.
	maps.DeleteFunc(s.tagged, func(v listed, _ bool) bool { return !slices.Contains(before[v.key], v) })
	var stateBefore, state string
	if s.existsHere() {
		stateBefore = s.versioning(s.new)
	}
	s.execute(run)
	after := s.list(s.new)
	if s.existsHere() {
		state = s.versioning(s.new)
	}
	s.Logf("source %v\nbefore %v %s\nafter  %v %s", source, before, stateBefore, after, state)
	if run.has("--dry-run") {
		if !maps.EqualFunc(before, after, slices.Equal) || state != stateBefore {
			s.Fatal("a dry run changed the bucket")
		}
		return
	}
	s.checkRacingWrite(run, after)
	s.inStep = run.status >= 0
	if run.has("--overwrite") {
		s.chosen = ""
		clear(s.tagged)
	} else {
		s.checkUsersChanges(run, before, after)
		if s.chosen != "" && s.inStep && state != s.chosen {
			s.Errorf("versioning was set to %s here, and is now %s", s.chosen, state)
		}
	}
	if !run.has("--overwrite") && !run.has("--delete") {
		// A copy follows its original when that is overwritten, unless versioning here protects it.
		s.checkCopiesStay(s.list(s.old), before, after, state != versioningOn || !s.inStep)
	}
	s.checkStatus(run, source, after)
	if s.Failed() {
		s.FailNow()
	}
}

func (s *scenario) checkRacingWrite(run *checkedRun, after listing) {
	w := run.raced.Load()
	if w == nil || run.event != raceEvent {
		return
	}
	if i := slices.IndexFunc(after[w.Key], func(v listed) bool { return v.etag == w.ETag }); i >= 0 {
		s.own[after[w.Key][i]] = true
	} else if !run.has("--overwrite") {
		s.Errorf("%s: the version %.6s, which a user wrote during the run, is lost", w.Key, w.ETag)
	}
}

// racedOver reports whether a user's write during the run has replaced v.
func (run *checkedRun) racedOver(v listed) bool {
	return run.event == raceEvent && run.racedAt(v.key) && v.id == "null"
}

// checkUsersChanges requires that users' versions and tags stay, and that readers still get them.
func (s *scenario) checkUsersChanges(run *checkedRun, before, after listing) {
	for _, v := range before.objects() {
		stays := slices.Contains(after[v.key], v)
		if s.own[v] && !stays && !run.racedOver(v) {
			s.Errorf("%s: %v was written here, and is lost", v.key, v)
		}
		if s.tagged[v] && stays {
			s.holds(s.bucket+"/"+v.key, "tagging&versionId="+v.id, "<Value>user<")
		} else if s.tagged[v] && !run.has("--delete") && !run.racedOver(v) {
			s.Errorf("%s: %v was tagged here, and is lost", v.key, v)
		}
	}
	for key, versions := range before {
		top := versions[len(versions)-1]
		if !s.own[top] || (run.event == raceEvent && run.racedAt(key)) {
			continue
		}
		// A user's change that equals one at the source stands for it, and newer ones may follow.
		if slices.ContainsFunc(s.list(s.old)[key], func(v listed) bool { return sameContent(v, top) }) {
			continue
		}
		if after.current(key) != top.etag {
			s.Errorf("%s: readers got %v, which a user wrote, and now get %q", key, top, after.current(key))
		}
	}
}

// checkCopiesStay requires that a run without flags removes no content.
func (s *scenario) checkCopiesStay(source, before, after listing, mayFollow bool) {
	for _, v := range before.objects() {
		if slices.ContainsFunc(after[v.key], func(o listed) bool { return sameContent(o, v) }) {
			continue
		}
		overwritten := slices.ContainsFunc(source[v.key], func(o listed) bool { return o.id == "null" })
		replacedByUser := v.id == "null" && slices.ContainsFunc(after[v.key], func(o listed) bool { return s.own[o] })
		if (!mayFollow || !overwritten) && !replacedByUser {
			s.Errorf("%s: %v was removed without a flag", v.key, v)
		}
	}
}

// checkStatus holds the exit status against the stores.
func (s *scenario) checkStatus(run *checkedRun, source, after listing) {
	if !s.shared && (run.status == 1 || (run.status == 3 && run.has("--delete") && run.raced.Load() == nil)) {
		s.Errorf("exit status %d, although nothing was changed here", run.status)
	}
	if run.status != 0 && run.status != 3 {
		return
	}
	for key, want := range source {
		if run.racedAt(key) {
			continue // the run answers only for what it found
		}
		switch got := after[key]; {
		case !containsInOrder(got, want):
			s.Errorf("%s: exit status %d, but versions are missing", key, run.status)
		case run.status != 0:
		case !slices.EqualFunc(got, want, sameContent):
			s.Errorf("%s: exit status 0, but the histories differ", key)
		case !s.shared:
			s.checkTimes(got, want)
		}
	}
	for key, versions := range after {
		if run.status == 0 && source[key] == nil && !run.racedAt(key) && !slices.ContainsFunc(versions, func(v listed) bool { return s.own[v] }) {
			s.Errorf("%s: exit status 0, but neither the source nor a user accounts for %v", key, versions)
		}
	}
}

// checkTimes requires the originals' times. Versions from one millisecond are 1 ms apart here.
// A marker may be older: it also stands for one that has since taken its original's place.
func (r *rig) checkTimes(got, want []listed) {
	for i, v := range got {
		if late := v.unixMS - want[i].unixMS; (late < 0 && v.etag != "") || late > int64(len(want)) {
			r.Errorf("%s: %v is the copy of %v, and has another time", v.key, v, want[i])
		}
	}
}
