package filecopy

import (
	"strings"
	"testing"
)

// The expected results are those of Python's fnmatch, which the AWS CLI uses, except for the paths of folders.
func TestPatternsMatchWholePaths(t *testing.T) {
	paths := strings.Fields(`.git/c d/.git/c a.pt d/b.pt x1 x[1] x] x^ x\ x[ ü`)
	for pattern, want := range map[string]string{
		".git": ".git/c", "./d/": "d/.git/c d/b.pt", ".gi": "", ".git/*": ".git/c", "*.git/*": ".git/c d/.git/c", "*.pt": "a.pt d/b.pt", "b.pt": "", "d??.pt": "d/b.pt",
		"?": "ü", "x[0-9]": "x1", "x[!1]": `x] x^ x\ x[`, "x[[]1]": "x[1]", "x[]^]": "x] x^", "x[^1]": "x1 x^", `x\`: `x\`,
		"x[": "x[", "x[!]": "", "": "",
	} {
		p, err := ParsePattern(pattern)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, path := range paths {
			if p.match(path) {
				got = append(got, path)
			}
		}
		if warned := (Patterns{p}).unused() != ""; strings.Join(got, " ") != want || warned != (want == "") {
			t.Errorf("%q matches %q, expected %q; warned: %v", pattern, got, want, warned)
		}
	}
	if _, err := ParsePattern("[z-a]"); err == nil {
		t.Error("a reversed range was accepted")
	}
}

func FuzzAnExcludedFolderHasOnlyExcludedFiles(f *testing.F) {
	for _, pattern := range []string{"d/*", "d/", "*", "d[/]*", "d/[*", "d?", "\xff*"} {
		f.Add(pattern, "d", "a\nb/c")
	}
	f.Fuzz(func(t *testing.T, pattern, folder, below string) {
		p, err := ParsePattern(pattern)
		if err != nil {
			return
		}
		if (Patterns{p}).matchAllIn(folder+"/") && !p.match(folder+"/"+below) {
			t.Error("the walk would skip a file that the pattern does not match")
		}
		if !strings.Contains(pattern, "[") && !strings.Contains(strings.ToValidUTF8(pattern, "\x00"), "\x00") && !p.match(pattern) {
			t.Error("a name does not match itself")
		}
	})
}
