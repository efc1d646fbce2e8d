package copier

import (
	"net/http"
	"testing"
	"time"
)

func TestADuplicateThatAUserHasLockedIsKept(t *testing.T) {
	later := time.Now().Add(time.Hour).Format(time.RFC3339)
	for name, c := range map[string]struct {
		lock    http.Header
		removed int
	}{
		"no lock":         {nil, 1},
		"the placeholder": {http.Header{modeHeader: {governance}, untilHeader: {placeholderUntil}}, 1},
		"a retention":     {http.Header{modeHeader: {governance}, untilHeader: {later}}, 0},
		"a legal hold":    {http.Header{holdHeader: {"ON"}}, 0},
	} {
		k := newCanned(t)
		duplicate := &entry{Inspected: Inspected{Version: Version{ID: "copy"}, AttributeHeaders: c.lock}}
		err := k.removeDuplicates(t.Context(), []*entry{duplicate})
		if len(k.writes) != c.removed || k.result.Skipped != nil {
			t.Errorf("%s: %d deletes, %+v, %v", name, len(k.writes), k.result, err)
		}
	}
}

func TestARemovalSparesWhatWasWrittenOrLockedMeanwhile(t *testing.T) {
	for _, c := range []struct {
		version         Inspected
		ifMatch, bypass string
	}{
		{Inspected{Version: Version{ETag: "seen"}}, `"seen"`, ""},
		{Inspected{Version: Version{ID: "copy"}}, "", ""},
		{Inspected{Version: Version{ID: "copy"}, Attrs: Attributes{Mode: governance}}, "", "true"},
	} {
		k := newCanned(t)
		for _, k.transfer.DryRun = range []bool{true, false} {
			wantError(t, k.transfer.Remove(t.Context(), &c.version), "")
		}
		if len(k.writes) != 1 {
			t.Fatalf("%d deletes by a dry run and a real one", len(k.writes))
		}
		if h := k.writes[0].Header; h.Get("If-Match") != c.ifMatch || h.Get(bypassHeader) != c.bypass {
			t.Errorf("%+v was removed with %v", c.version, h)
		}
	}
}

func TestOnlyUploadsOfSelectedKeysAreAborted(t *testing.T) {
	for _, selected := range []bool{false, true} {
		k := newCanned(t)
		err := k.dst.AbortMarked(t.Context(), "", func(string) bool { return selected }, []byte(cannedData))
		if err != nil || (k.writes != nil) != selected {
			t.Errorf("selected %t: %d aborts, %v", selected, len(k.writes), err)
		}
	}
}

func TestOnlyThisSourcesOwnLateWritesAreDuplicates(t *testing.T) {
	lateVersion := func(m *model) { m.copy(0, m.stores[0][0]) }
	lateMarker := func(m *model) { m.copy(0, m.stores[0][1]) }
	deleteAtOnce := func(m *model, side int) { // at the time that a late marker gets
		m.write(side, "-")
		m.stores[side][3].Modified = m.stores[side][2].Modified.Add(time.Millisecond)
	}
	for name, c := range map[string]struct {
		change     func(*model) // after "a-b" has been copied
		duplicates int
	}{
		"a late version": {lateVersion, 1},
		"a late version with a user's headers": {func(m *model) {
			lateVersion(m)
			m.stores[1][3].Stamp.headers = "other"
		}, 0},
		"a late marker":   {lateMarker, 1},
		"a user's marker": {func(m *model) { deleteAtOnce(m, 1) }, 0},
		"the copy of a new marker": {func(m *model) {
			deleteAtOnce(m, 0)
			m.copy(0, m.stores[0][3])
		}, 0},
		"a marker on another source's copy": {func(m *model) {
			lateMarker(m)
			m.stores[1][2].Stamp.Source = "other"
		}, 0},
		"a marker whose condition would have failed": {func(m *model) {
			lateMarker(m)
			m.stores[1][0].ETag = "other"
		}, 0},
	} {
		m := &model{keepTimes: true}
		for _, version := range "a-b" {
			m.write(0, string(version))
		}
		m.sync(0, true)
		c.change(m)
		if got := len(m.plan(0, true).duplicates); got != c.duplicates {
			t.Errorf("%s: %d duplicates, want %d", name, got, c.duplicates)
		}
	}
}
