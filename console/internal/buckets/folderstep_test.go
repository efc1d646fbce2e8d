package buckets

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/console/internal/ui"
)

// versionStore holds the versions of the folder d/ in the order of a listing.
type versionStore struct {
	t        *testing.T
	mu       sync.Mutex
	entries  []entry
	locked   map[string]bool // by version
	failOnce map[string]bool
	pageSize int
}

func (s *versionStore) list(after string) (page listPage, _ error) {
	version, name, _ := strings.Cut(after, ":")
	for i, e := range s.entries {
		if e.Key < "d/"+name || (e.Key == "d/"+name && (version == "" || e.Version <= version)) {
			continue
		}
		if len(page.entries) == s.pageSize {
			page.next = "more"
			break
		}
		e.Latest = i == 0 || s.entries[i-1].Key != e.Key
		page.entries = append(page.entries, e)
	}
	return page, nil
}

func (s *versionStore) remove(target *entry) (http.Header, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.failOnce[target.Version]:
		delete(s.failOnce, target.Version)
		return nil, &ui.Error{Status: http.StatusServiceUnavailable}
	case s.locked[target.Version]:
		return nil, &ui.Error{Status: http.StatusForbidden}
	}
	s.entries = slices.DeleteFunc(s.entries, func(e entry) bool { return e.Version == target.Version })
	if target.Latest && slices.ContainsFunc(s.entries, func(e entry) bool { return e.Key == target.Key }) {
		s.t.Errorf("an old version of %s became current", target.Key)
	}
	return nil, nil
}

// fill adds random versions, and returns those that a deletion must leave.
func (s *versionStore) fill(random *rand.Rand) (kept []entry) {
	for key := range 100 {
		first, anyLocked := len(s.entries), false
		for range 1 + random.IntN(6) {
			version := fmt.Sprintf("%04d", len(s.entries))
			s.entries = append(s.entries, entry{Key: fmt.Sprintf("d/%02d", key), Version: version})
			s.locked[version], s.failOnce[version] = random.IntN(10) == 0, random.IntN(30) == 0
			anyLocked = anyLocked || s.locked[version]
		}
		for i, e := range s.entries[first:] {
			if s.locked[e.Version] || (i == 0 && anyLocked) {
				kept = append(kept, e)
			}
		}
	}
	return kept
}

func TestDeletingAllVersionsNeverUncoversAnOldOne(t *testing.T) {
	for seed := range 40 {
		s := &versionStore{t: t, locked: map[string]bool{}, failOnce: map[string]bool{}, pageSize: 2 + seed}
		kept := s.fill(rand.New(rand.NewPCG(uint64(seed), 0)))
		total := len(s.entries)
		deadline := time.Time{}
		limit := 2 * deleteWorkers
		if seed%2 == 0 {
			deadline, limit = time.Now().Add(time.Hour), 2*s.pageSize
		}
		d := folderDeletion{folderProgress: &folderProgress{}, prefix: "d/", versions: true, list: s.list, remove: s.remove}
		for steps := 0; !d.Done; steps++ {
			before := len(s.entries)
			err := d.step(deadline)
			if before-len(s.entries) > limit || steps > 3*total {
				t.Fatalf("seed %d: step %d deleted %d versions: %v", seed, steps, before-len(s.entries), err)
			}
		}
		if !slices.Equal(s.entries, kept) || d.Refused != int64(len(kept)) || d.Deleted.Versions != int64(total-len(kept)) {
			t.Fatalf("seed %d: %d of %d versions remain, want %d; reported %d refusals and %+v",
				seed, len(s.entries), total, len(kept), d.Refused, d.Deleted)
		}
	}
}

func TestAListingThatLeavesTheFolderDeletesNothing(t *testing.T) {
	s := &versionStore{t: t, entries: []entry{{Key: "d/a", Version: "1"}, {Key: "d2/a", Version: "2"}}, pageSize: 10}
	d := folderDeletion{folderProgress: &folderProgress{}, prefix: "d/", list: s.list, remove: s.remove}
	if err := d.step(time.Time{}); err == nil || len(s.entries) != 2 {
		t.Errorf("%v remain: %v", s.entries, err)
	}
}

func FuzzProgressStaysInItsFolder(f *testing.F) {
	f.Add(`{"Cutoff": "2030-01-01T00:00:00Z", "After": ":../x&prefix=", "Failures": [null, {}]}`)
	f.Fuzz(func(t *testing.T, state string) {
		p, err := parseProgress(state)
		query := (&listRequest{prefix: "d/", after: p.After}).query()
		if err == nil && (p.Done || query.Get("prefix") != "d/" || (query.Has("marker") && !strings.HasPrefix(query.Get("marker"), "d/"))) {
			t.Errorf("%s lists %v", state, query)
		}
	})
}
