package envfile

import (
	"errors"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

var samples = map[string][]string{
	"A=1\nA=2":                          {"A=2"},
	"# A=1\n; B=2\n\n  C = 3  \n":       {"C=3"},
	"A=\"x y\"\r\nB='p \"q\"'\r\n":      {"A=x y", `B=p "q"`},
	"A=x # no comment\n":                {"A=x # no comment"},
	"A=\"x\" 'y' z\n":                   {"A=xyz"},
	"A=it's\n":                          {"A=it's"},
	"A=\"one \\\ntwo\"\nB=one\\\ntwo\n": {"A=one two", "B=onetwo"},
	`A="\$ \" \\ \n"`:                   {`A=$ " \ \n`},
	"A=x\\ \n":                          {"A=x "},
	"A='x\nB=y'\n":                      {"A=x\nB=y"},
	"export A=1\nno assignment\nB=\n":   {"B="},
}

func TestFilesAreReadAsSystemdReadsThem(t *testing.T) {
	for text, want := range samples {
		if got := parse(text).Environ(); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestWordsRespectQuotes(t *testing.T) {
	for value, want := range map[string][]string{
		"":                       nil,
		" /a \t/b\n":             {"/a", "/b"},
		`'/my drive' "/b"c ''`:   {"/my drive", "/bc", ""},
		`/my\ drive --name="x y`: {"/my drive", "--name=x y"},
	} {
		if got := Words(value); !slices.Equal(got, want) {
			t.Errorf("%q: got %q, want %q", value, got, want)
		}
	}
}

func TestReadReportsMissingAndEndlessFiles(t *testing.T) {
	if _, err := Read(filepath.Join(t.TempDir(), "absent")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a missing file gave %v", err)
	}
	if _, err := Read("/dev/zero"); err == nil {
		t.Error("an endless file was accepted")
	}
}

func FuzzParse(f *testing.F) {
	for text := range samples {
		f.Add(text)
	}
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`)
	f.Fuzz(func(t *testing.T, text string) {
		first := parse(text).values
		var again strings.Builder
		for name, value := range first {
			again.WriteString(name + `="` + escape.Replace(value) + "\"\n")
		}
		if second := parse(again.String()).values; !maps.Equal(first, second) {
			t.Errorf("%q became %q", first, second)
		}
		if words := Words(`"` + escape.Replace(text) + `"`); !slices.Equal(words, []string{text}) {
			t.Errorf("quoted, %q became %q", text, words)
		}
	})
}
