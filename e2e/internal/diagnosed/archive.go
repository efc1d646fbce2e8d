// Package diagnosed reads an archive of objstore admin diagnose, for tests.
package diagnosed

import (
	"encoding/json"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// Files maps the paths below the archive's one folder to their contents.
type Files map[string]string

// Unpack extracts an archive with tar, as its receiver would.
func Unpack(t testing.TB, archive string) Files {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.CommandContext(t.Context(), "tar", "-xzf", archive, "-C", dir).CombinedOutput(); err != nil || len(out) > 0 {
		t.Fatalf("tar: %v: %s", err, out)
	}
	files, root := Files{}, os.DirFS(dir)
	err := fs.WalkDir(root, ".", func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := fs.ReadFile(root, path)
		_, name, _ := strings.Cut(path, "/")
		files[name] = string(content)
		if strings.HasSuffix(name, ".json") && !json.Valid(content) {
			t.Errorf("%s is not valid JSON", name)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Log(files["summary.txt"])
	return files
}

// Expect checks that a file exists and matches each regular expression.
func (f Files) Expect(t testing.TB, name string, patterns ...string) {
	t.Helper()
	content, ok := f[name]
	if !ok {
		t.Errorf("%s is not among %v", name, slices.Sorted(maps.Keys(f)))
		return
	}
	for _, pattern := range patterns {
		if !regexp.MustCompile(pattern).MatchString(content) {
			t.Errorf("%s does not match %q:\n%.4000s", name, pattern, content)
		}
	}
}
