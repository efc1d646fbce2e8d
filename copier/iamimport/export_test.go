package iamimport

import (
	"archive/zip"
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// files holds the members of each file's JSON object.
type files map[string]string

func (f files) zip(t testing.TB) []byte {
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for name := range strings.FieldsSeq("policies users groups svcaccts user_mappings group_mappings stsuser_mappings") {
		if f[name] == "missing" {
			continue
		}
		w, err := z.Create("iam-assets/" + name + ".json")
		must(t, err)
		fmt.Fprintf(w, "{%s}", f[name])
	}
	must(t, z.Close())
	return b.Bytes()
}

// repeat joins n items, each formatted with its number.
func repeat(n int, format string) string {
	items := make([]string, n)
	for i := range items {
		items[i] = strings.ReplaceAll(format, "#", fmt.Sprint(i))
	}
	return strings.Join(items, ",")
}

//test:race-soak
func TestABadArchiveIsRefusedWithoutQuotingIt(t *testing.T) {
	for want, data := range map[string][]byte{
		"not a valid zip":        []byte("hunter2"),
		"group_mappings.json":    files{"group_mappings": "missing"}.zip(t),
		"not a JSON object":      files{"users": `"bob":{"secretKey":hunter2}`}.zip(t),
		"entry 1 has an unknown": files{"svcaccts": `"bob":{"expiration":"hunter2"}`}.zip(t),
		"entry 2 repeats":        files{"users": `"bob":{},"bob":{}`}.zip(t),
		"more than 100000":       files{"users": repeat(maxEntries+1, `"#":{}`)}.zip(t),
		"larger than 1 MiB":      files{"policies": `"p":[` + repeat(maxEntryBytes/4, "#") + "]"}.zip(t),
		"larger than 64 MiB":     files{"users": strings.Repeat(" ", maxFileBytes)}.zip(t),
	} {
		path := filepath.Join(t.TempDir(), "iam.zip")
		must(t, os.WriteFile(path, data, 0o600))
		_, err := ReadFile(path)
		if text := fmt.Sprint(err); !strings.Contains(text, want) || strings.Contains(text, "hunter2") {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

// FuzzArchive puts its input in place of the whole archive, or of one file.
func FuzzArchive(f *testing.F) {
	f.Add("", before().zip(f))
	for name, content := range before() {
		f.Add(name, []byte(content))
	}
	f.Fuzz(func(t *testing.T, name string, data []byte) {
		if archive := before(); archive[name] != "" {
			archive[name] = string(data)
			data = archive.zip(t)
		}
		e, err := readArchive(data)
		if err != nil {
			return
		}
		p := planner{Report: new(Report), export: e, have: &inventory{marker: markerPrefix}}
		p.build()
		for _, document := range p.policies {
			must(t, new(translator).check([]byte(document)))
		}
		for _, n := range p.Notes {
			if strings.ContainsAny(n.Subject+n.Text, "\x1b\r\n") {
				t.Errorf("note %+v", n)
			}
		}
	})
}
