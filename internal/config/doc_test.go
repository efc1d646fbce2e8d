package config

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "rewrite the table in the docs")

// TestTheTableInTheDocsIsCurrent compares docs/configuration.md with the table; -update rewrites it.
func TestTheTableInTheDocsIsCurrent(t *testing.T) {
	var page strings.Builder
	heading := ""
	for _, e := range table(Default()) {
		if e.topic != heading {
			heading = e.topic
			fmt.Fprintf(&page, "\n### %s\n\n| setting | kind | default | accepted | description |\n|---|---|---|---|---|\n", heading)
		}
		bounds := strings.NewReplacer("|", ", ", "..", " to ").Replace(e.bounds)
		fmt.Fprintf(&page, "| `%s` | %s | %s | %s | %s |\n", e.name, e.kind, dash(e.def), dash(bounds), e.help)
	}
	checkDocTable(t, "settings", page.String())
}

// checkDocTable compares the generated section of docs/configuration.md that has this name with table.
func checkDocTable(t *testing.T, name, table string) {
	t.Helper()
	docBegin := "<!-- " + name + ": begin (written by go test ./internal/config -update) -->\n"
	docEnd := "<!-- " + name + ": end -->\n"
	path := filepath.Join("..", "..", "docs", "configuration.md")
	b, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	head, rest, ok := strings.Cut(string(b), docBegin)
	_, tail, ok2 := strings.Cut(rest, docEnd)
	if !ok || !ok2 {
		t.Fatalf("%s: the markers around the table are missing", path)
	}
	want := head + docBegin + table + docEnd + tail
	if want == string(b) {
		return
	}
	if !*update {
		t.Fatalf("%s: the table differs from the code; run go test ./internal/config -update", path)
	}
	if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
		t.Fatal(err)
	}
}
