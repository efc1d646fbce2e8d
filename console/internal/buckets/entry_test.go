package buckets

import (
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/console/internal/ui"
)

func FuzzTarget(f *testing.F) {
	for _, key := range []string{"", "a", ":", "null:a", "marker", "a:marker", "1::marker", "a\r\nb", " a+b ", "%2F", "%", "\x00"} {
		f.Add(key)
	}
	f.Fuzz(func(t *testing.T, text string) {
		if e, err := parseTarget(text); err == nil && e.Key == "" {
			t.Fatalf("%q addresses the bucket", text)
		}
		for _, want := range []entry{{Key: text}, {Key: text, ETag: `"9f"`, Modified: time.UnixMilli(5).UTC()}, {Key: text, Version: "null", ETag: `"9f-2"`}, {Key: text, Version: "1", Marker: true}} {
			got, err := parseTarget(want.Target())
			if (err != nil) != (text == "") || (err == nil && got != want) || strings.ContainsAny(want.Target(), "\r\n\x00 ") {
				t.Fatalf("%+v became %q, then %+v, %v", want, want.Target(), got, err)
			}
		}
	})
}

func TestRowsOfferOnlyAllowedActions(t *testing.T) {
	const readWrite = "s3:GetObject s3:GetObjectVersion s3:PutObject s3:DeleteObject"
	for name, test := range map[string]struct {
		entry                 entry
		allowed               string
		read, remove, restore bool
	}{
		"object":                  {entry{Latest: true}, readWrite, true, true, false},
		"object, read-only":       {entry{Latest: true}, "s3:GetObject", true, false, false},
		"current version":         {entry{Version: "1", Latest: true}, readWrite, true, false, false},
		"old version":             {entry{Version: "1"}, readWrite, true, false, true},
		"old version, unreadable": {entry{Version: "1"}, "s3:GetObject s3:PutObject s3:DeleteObjectVersion", false, true, false},
		"marker":                  {entry{Version: "1", Marker: true, Latest: true}, "s3:DeleteObjectVersion", false, true, true},
		"marker, read-write":      {entry{Version: "1", Marker: true, Latest: true}, readWrite, false, false, false},
		"old marker":              {entry{Version: "1", Marker: true}, "s3:DeleteObjectVersion", false, true, false},
	} {
		viewer := &ui.Viewer{Can: func(action, _, _ string) bool { return slices.Contains(strings.Fields(test.allowed), action) }}
		if r := newRow(viewer, "bucket", test.entry, versioningEnabled); r.CanRead != test.read || r.CanDelete != test.remove || r.CanRestore != test.restore {
			t.Errorf("%s: read %t, delete %t, restore %t", name, r.CanRead, r.CanDelete, r.CanRestore)
		}
	}
}

func TestOnlyEnabledVersioningPromisesThatADeleteCanBeUndone(t *testing.T) {
	for _, state := range []versioning{versioningUnknown, versioningOff, versioningEnabled, versioningSuspended, "newer"} {
		if effect := state.DeleteEffect(); strings.Contains(effect, "permanent") == (state == versioningEnabled) {
			t.Errorf("%q: %s", state, effect)
		}
	}
}
