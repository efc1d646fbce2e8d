package lint

import (
	"fmt"
	"strings"
	"testing"
)

// tree maps paths to their contents.
type tree map[string]string

// expect requires one problem that contains want, or none if want is empty.
func (sources tree) expect(t *testing.T, check func([]*File) []Problem, want string) {
	t.Helper()
	var files []*File
	for path, src := range sources {
		f, err := NewFile(path, []byte(src))
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, f)
	}
	got := check(files)
	if len(got) != min(len(want), 1) || !strings.Contains(fmt.Sprint(got), want) {
		t.Errorf("%q: got %v, want %q", sources, got, want)
	}
}

func TestHiddenStatementsAreFoundInNewFilesOnly(t *testing.T) {
	for body, want := range map[string]string{
		"if err := f(); err != nil {}":           "",
		"if v, ok := m[k]; ok {}":                "",
		"if got, want := f(), 1; got != want {}": "",
		"if c.at[i] = f(); c.at[i].Valid() {}":   "",
		"if buf.Release(); err != nil {}":        "before the if",
		"if n++; n > 1 {}":                       "before the if",
		"if err := f(); c.err != nil {}":         "before the if",
		"if a, b := f(), g(); a {}":              "before the if",
		"if a {} else if b = f(); c {}":          "before the if",
		"switch v := f(); {}":                    "",
		"switch f(); {}":                         "before the switch",
		"_ = a || (b && c)":                      "",
		"_ = a || b && c":                        "parentheses",
		"_ = a && b || c":                        "parentheses",
		"a, b = b, a":                            "",
		"a, b, c := f()":                         "",
		"a, b, c := 1, 2, 3":                     "three or more",
		"go func() { f(); g() }()":               "share a line",
	} {
		src := doc + "func f() {\n" + body + "\n}\n"
		tree{"s3/new.go": src, "s3/old.go": src, firstReleaseList: "s3/old.go\n"}.expect(t, CheckStatements, want)
	}
}

func TestAMarkSelectsExactlyOneTest(t *testing.T) {
	for src, want := range map[string]string{
		"//test:sim for a reason\n//test:norace\nfunc TestA() {}": "",
		"func TestTaken() {}":             "",
		"//test:slwo\nfunc TestA() {}":    "unknown mark",
		"//test:alone\nfunc TestA() {}":   "unknown mark",
		"//test:sim\nfunc helper() {}":    "directly above",
		"//test:sim\n\nfunc TestA() {}":   "directly above",
		"//test:sim\nfunc TestTaken() {}": "rename one",
	} {
		tree{"s3/a_test.go": doc + src, "object/a_test.go": doc + "func TestTaken() {}"}.expect(t, CheckMarks, want)
	}
}

func TestTheDrawnTreeMustBeTheRealOne(t *testing.T) {
	for page, want := range map[string]string{
		"a/  text\n":             "",
		"a/\n  b/  text\n  c/\n": "",
		"a/\n  b/\n":             "does not draw a/c",
		"a/\nb/\n":               "draws b,",
		"":                       "does not draw a",
	} {
		tree{treePage: page, "a/b/x.go": doc, "a/c/x.go": doc}.expect(t, CheckFolders, want)
	}
}

func TestSubfoldersAreLimited(t *testing.T) {
	wide := tree{}
	for i := range maxSubfolders {
		wide[fmt.Sprint("a/", i, "/file")] = ""
	}
	wide.expect(t, CheckFolders, "")
	wide["a/more/file"] = ""
	wide.expect(t, CheckFolders, "group them")
}

func TestAnIntroductionNamesOnlyFilesThatExist(t *testing.T) {
	for name, want := range map[string]string{"b/x.go": "", "a/b/x.go": "", "x.go": "not there"} {
		tree{"a/doc.go": "// See " + name + ".\npackage a", "a/b/x.go": doc}.expect(t, CheckIntroductions, want)
	}
}

func TestAPackageDoesNotGainTheImportsOfItsGroup(t *testing.T) {
	for _, c := range []struct{ dir, imports, want string }{
		{"iam", "objstore/cluster", ""},
		{"iam/policy", "objstore/cluster", "above it"},
		{"internal/verbs/bond", "unsafe", "does not call"},
		{"s3", "objstore/copier", "above it"},
		{"node", "objstore/console", ""},
		{"console/internal/ui", "objstore/node", "above it"},
		{"console", "objstore/replication", "only the admin and S3 APIs"},
	} {
		tree{c.dir + "/a.go": fmt.Sprintf("%simport _ %q", doc, c.imports)}.expect(t, CheckImports, c.want)
	}
}
