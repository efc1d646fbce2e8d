package config

import (
	"cmp"
	"flag"
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/internal/test/testdoc"
)

var update = flag.Bool("update", false, "rewrite the table in the docs")

// The page lists these settings apart from their topics, in this order and without "OBJ_". The
// rank only guides the reader: every setting is accepted and shown alike.
const (
	commonSettings = `RDMA_INTERNODE RDMA_DEVICES S3_RDMA_PEER S3_RDMA_NETWORKS SHARD_TLS KMS_KEY_FILE
		RACK REBUILD_AFTER S3_DOMAIN S3_ETAG AUDIT_LOG LOG_FORMAT`
	advancedSettings = `PUT_BUFFER_BYTES GET_BUFFER_BYTES SHARD_BUFFER_BYTES PUT_GRACE HEDGE_AFTER
		DIAL_TIMEOUT RETRY_DEADLINE REPAIR_AGE REPAIR_CONCURRENCY DRIVE_WORKERS DRIVE_SEGMENT_BYTES
		DRIVE_BALLAST_BYTES META_LOG_ENTRIES LIFECYCLE_DAY`
)

const docTableHead = "| Setting | Default | Accepted | Description |\n|---|---|---|---|\n"

// TestTheTableInTheDocsIsCurrent compares docs/configuration.md with the table; -update rewrites it.
//
//test:generate
func TestTheTableInTheDocsIsCurrent(t *testing.T) {
	rest := table(Default())
	for _, section := range []struct{ name, settings string }{
		{"common", commonSettings}, {"advanced", advancedSettings},
	} {
		text := docTableHead
		for name := range strings.FieldsSeq(section.settings) {
			i := slices.IndexFunc(rest, func(e entry) bool { return e.name == "OBJ_"+name })
			if i < 0 {
				t.Fatalf("OBJ_%s is no setting, or is listed twice", name)
			}
			text += docRow(rest[i])
			rest = slices.Delete(rest, i, i+1)
		}
		checkDocTable(t, "configuration.md", section.name, text)
	}

	var page strings.Builder
	heading := ""
	for _, e := range rest {
		if e.topic != heading {
			heading = e.topic
			fmt.Fprintf(&page, "\n### %s\n\n%s", heading, docTableHead)
		}
		page.WriteString(docRow(e))
	}
	checkDocTable(t, "configuration.md", "settings", page.String())
}

func docRow(e entry) string {
	bounds := strings.NewReplacer("|", ", ", "..", " to ").Replace(e.bounds)
	return fmt.Sprintf("| `%s` | %s | %s | %s |\n", e.name, dash(e.def), cmp.Or(bounds, e.kind), e.help)
}

// checkDocTable compares the generated section that has this name, in a page under docs, with table.
func checkDocTable(t *testing.T, page, name, table string) {
	t.Helper()
	testdoc.Section{Page: "../../docs/" + page, Name: name, Command: "make generate"}.Check(t, table, *update)
}
