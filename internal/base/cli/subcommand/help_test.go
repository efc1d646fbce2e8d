package subcommand

import (
	"slices"
	"strings"
	"testing"
)

func TestLongLinesContinueBelowTheirText(t *testing.T) {
	for text, want := range map[string]string{
		"fits in twenty-four cols":                 "fits in twenty-four cols",
		"ééééé ééééé ééééé éééééé":                 "ééééé ééééé ééééé éééééé",
		"a paragraph that is too long\nby a word":  "a paragraph that is too\nlong by a word",
		"a paragraph that is too long\n\nthe next": "a paragraph that is too\nlong\n\nthe next",
		"  --a N   one two three four\n  --b   b":  "  --a N   one two three\n          four\n  --b   b",
		"  0  one two three four five\n     six":   "  0  one two three four\n     five six",
		"  1. one two three four five\n  2. six":   "  1. one two three four\n     five\n  2. six",
		"  objstore cp --from a --to b":            "  objstore cp --from a \\\n      --to b",
		"  objstore cp -r --to somewhere":          "  objstore cp -r \\\n      --to somewhere",
		"a-word-that-is-wider-than-the-page b":     "a-word-that-is-wider-than-the-page\nb",
	} {
		if got := wrap(text, 24); got != want {
			t.Errorf("%q:\n%s\nwant:\n%s", text, got, want)
		}
	}
}

func FuzzWrapKeepsEveryWord(f *testing.F) {
	f.Add("  objstore cp --from a --to b\n  --a N   one two three four\n          five", uint8(24))
	f.Add("  objstore x\n \n  1. \xff a b c   ", uint8(1))
	words := func(text string) []string {
		return slices.DeleteFunc(strings.Fields(text), func(word string) bool { return word == `\` })
	}
	f.Fuzz(func(t *testing.T, text string, width uint8) {
		if got := wrap(text, int(width)); !slices.Equal(words(got), words(text)) {
			t.Errorf("%q became %q", text, got)
		}
	})
}
