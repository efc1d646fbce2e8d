package exclude

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
)

// apply returns the paths that a pattern leaves out of the source run, or the refusal. It also counts the listed paths.
func apply(t testing.TB, pattern string, paths []string) (excluded string, listed int, err error) {
	p, err := Parse(pattern)
	if err != nil {
		return "", 0, err
	}
	list := func(_ context.Context, prefix string, visit func(string) bool) error {
		for _, path := range slices.Sorted(slices.Values(paths)) {
			if strings.HasPrefix(path, prefix) {
				listed++
				if !visit(path) {
					break
				}
			}
		}
		return nil
	}
	patterns := []*Pattern{p}
	m := New(patterns, Source{Names: []string{"/srv/jobs/run/", "run/", "../jobs/run/", "s3://b/7/"}, List: list})
	if err = Check(t.Context(), patterns, m); err == nil {
		err = m.CheckDepth(t.Context())
	}
	got := slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return !m.Match(path) })
	if p.Used() != (len(got) > 0) {
		t.Errorf("%q excludes %q, but used is %t", pattern, got, p.Used())
	}
	return strings.Join(got, " "), listed, err
}

// The expected results are those of Python's fnmatch, which the AWS CLI uses, except for the contents of folders.
func TestPatternsMatchWholePaths(t *testing.T) {
	paths := strings.Fields(`.git/c d/.git/c a.pt d/b.pt x1 x] x^ x\ x[ y[1] ü step-1/optim/a step-1/optimal`)
	for pattern, want := range map[string]string{
		".git": ".git/c", "./d/": "d/.git/c d/b.pt", ".gi": "", ".git/*": ".git/c", "*.git/*": ".git/c d/.git/c", "*.pt": "a.pt d/b.pt",
		"./b.pt": "", "d??.pt": "d/b.pt", "?": "d/.git/c d/b.pt ü", "x[0-9]": "x1", "x[!1]": `x] x^ x\ x[`, "y[[]1]": "y[1]", "y[1]": "y[1]",
		"x[1]": "x1", "x[]^]": "x] x^", `x\`: `x\`, "x[": "x[", "x[!]": "", "*/*": ".git/c d/.git/c d/b.pt step-1/optim/a step-1/optimal",
		"step-*/optim/": "step-1/optim/a", "step-*/optim": "step-1/optim/a", "**/.git": ".git/c d/.git/c", "*/.git": "d/.git/c",
		"d/**/b.pt": "d/b.pt", "d/**/**/b.pt": "d/b.pt", "d/**": "d/.git/c d/b.pt", "run/": "", "run/*": "", "My Documents": "", "~$*": "", "*[,]*": "",
	} {
		if got, _, err := apply(t, pattern, paths); got != want || err != nil {
			t.Errorf("%q matches %q, expected %q; %v", pattern, got, want, err)
		}
	}
}

func TestEveryWayToWriteAPathNamesIt(t *testing.T) {
	for pattern := range strings.FieldsSeq(`.env ./.env .//.env /.env run/.env ./run/.env run//.env ../jobs/run/.env /srv/jobs/run/.env
		/srv/*/run/.env /srv/jobs/run/./.env d/../.env s3://b/7/.env run/.e* ./.[a-z]nv`) {
		if got, _, err := apply(t, pattern, []string{".env", "d/.env", "env"}); got != ".env" || err != nil {
			t.Errorf("%q matches %q; %v", pattern, got, err)
		}
	}
}

func TestAPatternInAnotherLanguageMustMatchSomething(t *testing.T) {
	for _, pattern := range []string{"*.key,*.pem", "*.{key,pem}", "*.key *.pem", ".env .git", "a|b", "a;b", "“*.key”", "*.key:*.pem", `\.env`, "^.env", ".env$", ".env\r",
		" .env", ".env ", "'.env'", `".env"`, "!keep", "~/run/.env", "$HOME/run/.env", "${RUN}/.env", "/srv/other/.env", "../.env", "x[z-a]", "x[^a]",
		"x[[:digit:]]", "step-{1..9}", "s3://other/.env", `C:\run`, "/srv/jobs/run/a,b"} {
		if _, _, err := apply(t, pattern, []string{".env", "a.key", "x1", "xa"}); !errors.Is(err, ErrUnclear) {
			t.Errorf("%q: %v", pattern, err)
		}
		name := strings.TrimPrefix(pattern, "/srv/jobs/run/")
		if got, _, err := apply(t, pattern, []string{"other", name}); got != name || err != nil {
			t.Errorf("%q matches %q beside a path of that name; %v", pattern, got, err)
		}
	}
	for _, pattern := range []string{"", ".", "./", "/", "/srv", "/srv/jobs/run", "../jobs/run/", strings.Repeat("a", 9000)} {
		if got, _, err := apply(t, pattern, []string{".env"}); err == nil {
			t.Errorf("%.20q was accepted, and matches %q", pattern, got)
		}
	}
}

func TestAPatternWithTwoMeaningsIsRefused(t *testing.T) {
	for _, c := range []struct{ pattern, one, other, clearer string }{
		{"run/tests", "tests/a", "run/tests/a", "/srv/jobs/run/tests"},
		{"photo[1].jpg", "photo[1].jpg", "photo1.jpg", "photo[[]1].jpg"},
		{"*[2020]*", "film [2020]", "part 2", "*[[]2020]*"},
		{"a//b", "a//b", "a/b", "a/[/]b"},
		{"./a", "./a", "a", "[.]/a"},
	} {
		if _, _, err := apply(t, c.pattern, []string{c.one, c.other}); !errors.Is(err, ErrUnclear) {
			t.Errorf("%q: %v", c.pattern, err)
		}
		for _, path := range []string{c.one, c.other} {
			if got, _, err := apply(t, c.pattern, []string{path, "z"}); got != path || err != nil {
				t.Errorf("%q matches %q instead of %q; %v", c.pattern, got, path, err)
			}
		}
		if got, _, err := apply(t, c.clearer, []string{c.one, c.other}); got != c.one || err != nil {
			t.Errorf("%q matches %q; %v", c.clearer, got, err)
		}
	}
}

func TestAFolderWithTheSourcesNameMakesItsPatternsUnclear(t *testing.T) {
	for _, nested := range []string{"run/local.json", "run/app.py"} {
		paths := []string{"a.json", nested}
		if got, _, err := apply(t, "run/*.json", paths); !errors.Is(err, ErrUnclear) {
			t.Errorf("with %s, it matches %q; %v", nested, got, err)
		}
		for _, pattern := range []string{"run/run/", "/srv/jobs/run/run/*.*", "run/"} {
			if got, _, err := apply(t, pattern, paths); got != nested || err != nil {
				t.Errorf("%q matches %q; %v", pattern, got, err)
			}
		}
	}
}

func TestANameThatExistsOnlyFurtherDownIsRefused(t *testing.T) {
	paths := []string{"app/.env", "app/cache/a"}
	for _, pattern := range []string{".env", "cache/", ".e*"} {
		if _, _, err := apply(t, pattern, paths); !errors.Is(err, ErrUnclear) || !strings.Contains(err.Error(), `"**/`+pattern) {
			t.Errorf("%q: %v", pattern, err)
		}
		if got, _, err := apply(t, "./"+pattern, paths); got != "" || err != nil {
			t.Errorf("./%s matches %q; %v", pattern, got, err)
		}
	}
}

func TestAnObjectsKeyLeavesItsFolderIn(t *testing.T) {
	for pattern, want := range map[string]string{"d": "d", "d/": "d/a", "d*": "d d/a"} {
		if got, _, err := apply(t, pattern, []string{"d", "d/a"}); got != want || err != nil {
			t.Errorf("%q matches %q; %v", pattern, got, err)
		}
	}
}

func TestOrdinaryPatternsListLittle(t *testing.T) {
	paths := strings.Fields(".git/a .git/b a b c d e f step-1/a step-1/b")
	for _, pattern := range []string{"*.tmp", "*[0-9].pt", ".git", "./.git", "./absent", "**/.env", "run/.git", "/srv/jobs/run/absent", "step-[0-9]*"} {
		if _, listed, err := apply(t, pattern, paths); listed > 1 || err != nil {
			t.Errorf("%q listed %d paths; %v", pattern, listed, err)
		}
	}
}

func TestAFailedListingIsNoProof(t *testing.T) {
	failure := errors.New("unavailable")
	for _, pattern := range []string{"a,b", "x[1]", "name"} {
		patterns := []*Pattern{{text: pattern}}
		m := New(patterns, Source{List: func(context.Context, string, func(string) bool) error { return failure }})
		if err := errors.Join(Check(t.Context(), patterns, m), m.CheckDepth(t.Context())); !errors.Is(err, failure) {
			t.Errorf("%q: %v", pattern, err)
		}
	}
}

func FuzzAnExcludedFolderHasOnlyExcludedFiles(f *testing.F) {
	for _, pattern := range []string{"d/*", "d/", "*", "d[/]*", "d/[*", "d?", "\xff*", "**/d", "run/d", "[z-a]", "d/**/"} {
		f.Add(pattern, "d", "a\nb/c")
	}
	f.Fuzz(func(t *testing.T, pattern, folder, below string) {
		p, err := Parse(pattern)
		if err != nil || strings.ToValidUTF8(folder, "") != folder || strings.ContainsRune(pattern, '\uFFFD') {
			return
		}
		m := New([]*Pattern{p}, Source{Names: []string{"run/"}})
		if m.MatchFolder(folder+"/") && !m.Match(folder+"/"+below) {
			t.Error("the walk would skip a file that the pattern does not match")
		}
		if !strings.Contains(pattern, "[") && strings.ToValidUTF8(pattern, "") == pattern && !m.Match(pattern) {
			t.Error("a name does not match itself")
		}
	})
}
