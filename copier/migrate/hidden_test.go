package migrate

import (
	"archive/zip"
	"bytes"
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"
)

func cover(paths []string) (patterns []string) {
	c := patternCover{emit: func(p string) { patterns = append(patterns, p) }}
	for _, p := range paths {
		c.add(p)
	}
	c.flush()
	return patterns
}

func matcher(name string) func(pattern string) bool {
	return func(pattern string) bool {
		ok, err := path.Match(pattern, name)
		return ok && err == nil
	}
}

func FuzzPatternsMatchEveryPathAndNoParent(f *testing.F) {
	f.Add("a/1 a/2 b/1 c d")
	f.Add("a a-b ab/c ab/d abc abd b/c/d b/e")
	f.Add(`ä1 ä2 ö/1 [1 [2 [x/y ** *a/b \1 \2 ? a...b`)
	f.Fuzz(func(t *testing.T, text string) {
		if !utf8.ValidString(text) {
			return
		}
		paths := strings.Fields(text)
		unsorted := cover(paths)
		slices.Sort(paths)
		patterns := cover(paths)
		for _, p := range paths {
			if !slices.ContainsFunc(patterns, matcher(p)) || !slices.ContainsFunc(unsorted, matcher(p)) {
				t.Errorf("%q is missing from %q or %q", p, patterns, unsorted)
			}
			for i, c := range p {
				if c == '/' && !slices.Contains(paths, p[:i]) && slices.ContainsFunc(patterns, matcher(p[:i])) {
					t.Errorf("%q match a parent of %q", patterns, p)
				}
			}
		}
	})
}

func TestAPatternCoversManyKeysButNotTooMany(t *testing.T) {
	for _, layout := range []string{"%05d", "runs/%05d/result"} {
		var paths []string
		for i := range 12_000 {
			paths = append(paths, fmt.Sprintf(layout, i))
		}
		if got := cover(paths); len(got) != 11 { // ten of 1,000 keys, and one of 2,000
			t.Errorf("%s: %d patterns", layout, len(got))
		}
	}
}

func sampleZip(t testing.TB) []byte {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, name := range []string{"first", "folder/", "last"} {
		if _, err := z.Create(name); err != nil {
			t.Fatal(err)
		}
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}
	return b.Bytes()
}

func TestATruncatedArchiveIsNeverTakenForAShorterOne(t *testing.T) {
	archive := sampleZip(t)
	for n := range len(archive) + 1 {
		var names string
		err := walkZip(bytes.NewReader(archive[:n]), func(name string, _ io.Reader) error {
			names += name
			return nil
		})
		if (err == nil && names != "firstfolder/last") || (err != nil && n == len(archive)) {
			t.Fatalf("%d bytes: %q, %v", n, names, err)
		}
	}
}

func FuzzInspectedFiles(f *testing.F) {
	f.Add(sampleZip(f))
	for _, format := range []string{"\x03", "\x04"} {
		f.Add([]byte("XL2 \x01\x00" + format + "\x00\xc4\x1b\x03\x03\x01\xc4\x14\x92\xc4\x100123456789abcdef\x07\xc4\x00"))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		err := walkZip(bytes.NewReader(data), func(string, io.Reader) error { return nil })
		if err == nil && !bytes.Contains(data, []byte("PK\x01\x02")) {
			t.Error("accepted an archive without an end")
		}
		if versions, err := parseVersionIndex(data); err == nil && (data[6] != 3 || len(versions) > len(data)/16) {
			t.Errorf("accepted %v", versions)
		}
	})
}
