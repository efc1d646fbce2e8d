package config

import (
	"cmp"
	"flag"
	"fmt"
	"strings"
	"testing"

	"objstore/internal/testdoc"
)

var update = flag.Bool("update", false, "rewrite the table in the docs")

// TestTheTableInTheDocsIsCurrent compares docs/configuration.md with the table; -update rewrites it.
func TestTheTableInTheDocsIsCurrent(t *testing.T) {
	var page strings.Builder
	heading := ""
	for _, e := range table(Default()) {
		if e.topic != heading {
			heading = e.topic
			fmt.Fprintf(&page, "\n### %s\n\n| Setting | Default | Accepted | Description |\n|---|---|---|---|\n", heading)
		}
		bounds := strings.NewReplacer("|", ", ", "..", " to ").Replace(e.bounds)
		fmt.Fprintf(&page, "| `%s` | %s | %s | %s |\n", e.name, dash(e.def), cmp.Or(bounds, e.kind), e.help)
	}
	checkDocTable(t, "configuration.md", "settings", page.String())
}

// checkDocTable compares the generated section that has this name, in a page under docs, with table.
func checkDocTable(t *testing.T, page, name, table string) {
	t.Helper()
	testdoc.Section{Page: "../../docs/" + page, Name: name, Command: "go test ./internal/config -update"}.Check(t, table, *update)
}
