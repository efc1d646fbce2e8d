package migrate

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
)

// A history is written oldest first: a letter is a version, - a marker and ! a user's object.
func originals(text string) (versions []version) {
	for _, c := range text {
		versions = append(versions, version{id: string(c), etag: "all alike", marker: c == '-'})
	}
	return versions
}

func copiesOf(text string) (locals []*local) {
	for _, v := range originals(text) {
		l := &local{version: v}
		if v.id == "!" {
			l.etag = "a user's"
		} else if !v.marker {
			l.stamp = newStamp(v, attributes{})
		}
		locals = append(locals, l)
	}
	return locals
}

func spell(locals []*local) (text string) {
	for _, l := range locals {
		text += l.id
	}
	return text
}

func TestAPlanAccountsForEveryVersion(t *testing.T) {
	for _, c := range [][3]string{ // source, destination, matched|redundant|stale|misplaced|foreign
		{"ab-c", "ab", "ab||||"},
		{"abc", "ac", "a|||c|"},
		{"ab", "aaba", "ab|aa|||"},
		{"a-", "a--", "a-|-|||"},
		{"b", "a-b", "b||a-||"},
		{"", "a-", "||a-||"},
		{"ab", "a-", "a||||-"},
		{"a", "a-!", "a||||-!"},
		{"", "a!-", "||a||!-"},
		{"", "-", "||||-"},
	} {
		p := planRules{}.makePlan(originals(c[0]), copiesOf(c[1]))
		got := strings.Join([]string{spell(p.matched), spell(p.redundant), spell(p.stale),
			spell(p.misplaced), spell(p.foreign)}, "|")
		if got != c[2] || len(p.matched)+len(p.missing) != len(c[0]) {
			t.Errorf("%q and %q: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

// listing has a key for each letter, and fails at !.
func listing(keys string) iter.Seq2[history, error] {
	return func(yield func(history, error) bool) {
		for _, c := range keys {
			if c == '!' {
				yield(history{}, errors.New("failed"))
			}
			if c == '!' || !yield(history{string(c), []version{{latest: true}}}, nil) {
				return
			}
		}
	}
}

func TestMergeTrustsNeitherOrderNorAFailedListing(t *testing.T) {
	for _, c := range [][3]string{ // a visit is the key, its versions there and here, and ? if unsure
		{"abd", "bce", "a10 b11 c01? d10 e01? <nil>"},
		{"bac", "abc", "a01? b11 a10? c11 <nil>"},
		{"a!", "abc", "a11 failed"},
		{"abc", "a!", "a11 failed"},
	} {
		var got string
		err := merge(listing(c[0]), listing(c[1]), func(p pair) {
			got += fmt.Sprintf("%s%d%d%s ", p.key, len(p.src), len(p.dst), map[bool]string{true: "?"}[p.unsure])
		})
		if got += fmt.Sprint(err); got != c[2] {
			t.Errorf("%q and %q: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}

func TestEvenPartsStayWithinTheLimitsOfS3(t *testing.T) {
	for _, size := range []int64{1, usualPartBytes, maxPutBytes + 1, 10_000 * usualPartBytes, 5 << 40} {
		parts := evenParts(size)
		last := parts[len(parts)-1]
		if len(parts) > 10_000 || last.offset+last.size != size ||
			slices.ContainsFunc(parts, func(s span) bool { return s.size > maxPutBytes }) {
			t.Errorf("%d bytes: %d parts, the last %+v", size, len(parts), last)
		}
	}
}

func FuzzStamp(f *testing.F) {
	f.Add("an ID+%", "key")
	f.Fuzz(func(t *testing.T, id, key string) {
		s := newStamp(version{id: id}, attributes{})
		s.source = digest(key)[:len(key)%2*idLength]
		text := s.format("b", key, "etag")
		if got := parseStamp(text, "b", key, "etag"); got != s {
			t.Errorf("got %+v, want %+v", got, s)
		}
		for _, void := range []stamp{parseStamp(text, "b", key+"2", "etag"),
			parseStamp(text, "b", key, "edited"), parseStamp(id, "b", key, id)} {
			if void != (stamp{}) {
				t.Errorf("accepted %+v", void)
			}
		}
	})
}
