package apps

import (
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

func TestTheREADMEsQuickStartPrintsWhatItShows(t *testing.T) {
	testenv.RequireE2E(t)
	testenv.Program(t, "aws")
	blocks := regexp.MustCompile("(?s)## Quick start\n.*?```sh\n(.*?)```\n\n```text\n(.*?)```").
		FindStringSubmatch(string(must.ReadFile(t, "../../README.md")))
	if blocks == nil {
		t.Fatal("the quick start has no commands with their output")
	}
	clone := t.TempDir()
	dev := testcluster.Start(t, &testcluster.Dev{Dir: filepath.Join(clone, "dev-data")})
	f := newFixture(t, &dev.State, "demo")
	f.dir = clone
	f.env = append(f.env, "AWS_ENDPOINT_URL="+f.endpoint, "AWS_DEFAULT_REGION=us-east-1")
	f.writeTree(".", tree{"LICENSE": must.ReadFile(t, "../../LICENSE")})
	f.check(os.Mkdir(filepath.Join(clone, "bin"), 0o700))
	f.check(os.Symlink(testcluster.MustBinary(t), filepath.Join(clone, "bin", "objstore")))

	const info = "bin/objstore admin info\n"
	before, after, _ := strings.Cut(blocks[1], info)
	output := string(f.run("sh", "-ec", before))
	// While any node still reports a path to the killed one, the status blames the network.
	for _, n := range dev.Nodes {
		if n.Name == "n2" {
			continue
		}
		testwait.Until(t, n.Name+" to lose its link to n2", func() bool {
			metrics, err := testclient.Scrape(http.DefaultClient, n.Admin)
			return err == nil && metrics.Sum("objstore_cluster_links", `port="internode"`, `state="unreachable"`) > 0
		})
	}
	output += string(f.run("sh", "-ec", info+after))

	// A killed node counts as down only after some seconds.
	varying := regexp.MustCompile(`pid \d+|is not responding|is down`)
	rest := varying.ReplaceAllString(output, "")
	for line := range strings.Lines(strings.ReplaceAll(blocks[2], "…\n", "")) {
		var found bool
		_, rest, found = strings.Cut(rest, varying.ReplaceAllString(strings.TrimSpace(line), ""))
		if !found {
			t.Fatalf("%q is missing or out of order in:\n%s", line, output)
		}
	}
}
