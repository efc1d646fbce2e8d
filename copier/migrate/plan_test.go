package migrate

import (
	"errors"
	"fmt"
	"iter"
	"strconv"
	"strings"
	"testing"

	"objstore/copier"
)

// A history is written oldest first: a letter is a version, - a marker and ! a user's object.
// A digit is a user's restore of the version at that index.
func originals(text string) (versions []copier.Version) {
	for _, c := range text {
		versions = append(versions, copier.Version{ID: string(c), ETag: "all alike", Marker: c == '-'})
	}
	return versions
}

func copiesOf(text string) (locals []*local) {
	for _, v := range originals(text) {
		l := &local{Inspected: copier.Inspected{Version: v}}
		if v.ID == "!" {
			l.ETag = "a user's"
		} else if i, err := strconv.Atoi(v.ID); err == nil {
			l.Stamp = locals[i].Stamp
		} else if !v.Marker {
			l.Stamp = copier.NewStamp(v, copier.Attributes{})
		}
		locals = append(locals, l)
	}
	return locals
}

func spell(locals []*local) (text string) {
	for _, l := range locals {
		text += l.ID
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
		{"", "ab0", "||b||a0"},
		{"b", "ab0", "b||||a0"},
		{"ab", "ab0", "ab||||0"},
		{"ab", "aab1", "ab||||a1"},
		{"ab", "b0", "|||b|0"},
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
func listing(keys string) iter.Seq2[copier.History, error] {
	return func(yield func(copier.History, error) bool) {
		for _, c := range keys {
			if c == '!' {
				yield(copier.History{}, errors.New("failed"))
			}
			if c == '!' || !yield(copier.History{Key: string(c), Versions: []copier.Version{{Latest: true}}}, nil) {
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
		got += fmt.Sprint(err)
		if got != c[2] {
			t.Errorf("%q and %q: got %s, want %s", c[0], c[1], got, c[2])
		}
	}
}
