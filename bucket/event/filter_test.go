package event

import (
	"net/url"
	"strings"
	"testing"
	"unicode/utf8"

	"objstore/metadata"
)

func TestARuleMatchesBothSpellings(t *testing.T) {
	for _, c := range []struct {
		prefix, suffix, key string
		match, ifHidden     bool
	}{
		{"date%3D2027/", "", "date=2027/x", true, true},
		{"date%3D2027/", "", "date%3D2027/x", true, false},
		{"date%3D2027/", "", "date=2028/x", false, false},
		{"a+b/", "", "a+b/x", true, true},
		{"a+b/", "", "a b/x", true, false},
		{"a%2Bb/", "", "a b/x", false, false},
		{"100%/", "", "100%/x", true, true},
		{"", "+%281%29.jpg", "fox (1).jpg", true, true},
	} {
		rules, err := parse(document(queue(created + filter("prefix", c.prefix, "suffix", c.suffix))))
		if err != nil {
			t.Fatal(err)
		}
		for hidden, want := range map[bool]bool{false: c.match, true: c.ifHidden} {
			change := &metadata.Change{Kind: metadata.ChangePut, Key: c.key}
			if rules.Selects(change, func(_, _ string) bool { return hidden }) != want {
				t.Errorf("%+v is wrong with hidden = %t", c, hidden)
			}
		}
	}
}

func FuzzSpellings(f *testing.F) {
	f.Add("date=2027/a b+%")
	f.Fuzz(func(t *testing.T, key string) {
		for _, text := range []string{key, url.QueryEscape(key)} {
			if utf8.ValidString(key) && !spellings(text).match(key, strings.HasPrefix) {
				t.Errorf("%q does not select %q", text, key)
			}
		}
	})
}
