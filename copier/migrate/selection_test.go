package migrate

import (
	"strings"
	"testing"
	"unicode/utf8"

	"objstore/copier"
)

func TestExclusionsMatchKeysAsPeopleWriteThem(t *testing.T) {
	const key = "sets/v1/a [1]\\b\n.tmp"
	for pattern, want := range map[string]bool{
		"photos/" + key: true, key: true, "*.tmp": true, "sets/": true, "photos/sets/*": true, "v1/": true, "v?/*": true,
		"sets": false, "photo*": false, "*.tm": false, "other/sets/*": false, "v1/a 1*": false, "v?1/*": false, `*\?`: false,
	} {
		e, err := ParseExclusion(pattern)
		b := &bucketSync{name: "photos", migration: &migration{Options: Options{Folder: "sets/", Exclude: []*Exclusion{e}}}}
		if err != nil || b.excludes(key) != want {
			t.Errorf("%q: want %t, %v", pattern, want, err)
		}
	}
}

func FuzzExclusion(f *testing.F) {
	f.Add(`a\*[?/`)
	f.Add(`a\\?`)
	f.Fuzz(func(t *testing.T, text string) {
		e, err := ParseExclusion(text)
		if (err == nil && !e.pattern.MatchString(text)) || (err != nil && text != "" && len(text) < 1024 && utf8.ValidString(text)) {
			t.Errorf("%q does not match itself: %v", text, err)
		}
	})
}

func TestARecordFitsIntoOneTag(t *testing.T) {
	d := copier.Digest()
	r := record{idField: d[:copier.IDLength], addressField: d, createdField: d, versioningField: "E"}
	for name := range strings.FieldsSeq("tagging policy publicAccessBlock cors lifecycle object-lock encryption") {
		r[name] = d
	}
	if n := len(r.String()); n > 256 {
		t.Errorf("%d characters", n)
	}
}
