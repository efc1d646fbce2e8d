package compat

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"testing"

	"objstore/e2e/internal/diagnosed"
)

func TestDiagnoseDescribesNodesOfBothVersionsThroughEither(t *testing.T) {
	c := newCluster(t)
	c.bootstrap(release, current, release, current)
	c.awaitHealthy()
	for _, via := range c.nodes[:2] {
		archive := filepath.Join(t.TempDir(), "archive.tar.gz")
		out, err := via.runAdmin(t, "diagnose", archive, "--no-speedtest")
		if exit := (*exec.ExitError)(nil); !errors.As(err, &exit) || exit.ExitCode() != 3 {
			t.Fatalf("through %s: %v, want exit status 3\n%s", via.name, err, out)
		}
		files := diagnosed.Unpack(t, archive)
		files.Expect(t, "summary.txt", "n1, n3: adapter details.*older version", "--no-speedtest")
		for i, n := range c.nodes {
			dir := fmt.Sprintf("nodes/%d-%s/", i+1, n.name)
			files.Expect(t, dir+"node.json", fmt.Sprintf(`"version": %q`, n.version))
			files.Expect(t, dir+"settings.json", `"OBJ_ROOT_ACCESS_KEY",\s+"value": "\*\*redacted`)
			files.Expect(t, dir+"metrics.txt", fmt.Sprintf(`objstore_\w+{[^}]*%q`, n.name))
			files.Expect(t, dir+"fabric.json", `"memlock"`)
			if n.version == current {
				files.Expect(t, dir+"node.json", `"machine"`)
			}
		}
	}
}
