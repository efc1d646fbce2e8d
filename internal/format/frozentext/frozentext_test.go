package frozentext

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"testing"
	"unicode"
)

// The hashes are those of fmt.Sprintf and strings.ToLower in Go 1.26.
//
//test:norace
func TestEveryCharacterAsInTheReleases(t *testing.T) {
	for want, convert := range map[string]func(string) string{
		"43460c814caca9055af7a71b085e6205c04368606859e4e2f15c24e6cee19a0c": func(s string) string { return Sprintf("%q", s) },
		"5d2935329bc0401b92e606471c352eafde111cdb66f4a17511e7b99546d78e5e": ToLower,
	} {
		hash := sha256.New()
		for r := range unicode.MaxRune + 1 {
			fmt.Fprint(hash, convert(string(r)))
		}
		if got := fmt.Sprintf("%x", hash.Sum(nil)); got != want {
			t.Errorf("the function that turns A into %s has the hash %s, want %s", convert("A"), got, want)
		}
	}
}

func TestOnlyQuotingDiffersFromTheStandardLibrary(t *testing.T) {
	const format = "%s %v %5s %x %q %q %d %v"
	args := []any{"\U0001fae9", "\xff", "ab", "ab", "a\"\n\xff\u00e9", byte('c'), 7, errors.New("cause")}
	if got, want := Sprintf(format, args...), fmt.Sprintf(format, args...); got != want {
		t.Errorf("got %+q, want %+q", got, want)
	}
	if got, want := ToLower("A\xff\u212a"), "a\ufffdk"; got != want {
		t.Errorf("got %+q, want %+q", got, want)
	}
}
