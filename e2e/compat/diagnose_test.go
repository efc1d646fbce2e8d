package compat

import (
	"fmt"
	"path/filepath"
	"regexp"

	"objstore/e2e/internal/diagnosed"
	"objstore/internal/test/must"
)

// checkMixedDiagnosis expects admin diagnose to describe the nodes of both versions, through either.
func (c *testCluster) checkMixedDiagnosis() {
	t := c.t
	for _, via := range c.nodes[:2] {
		archive := filepath.Join(t.TempDir(), "archive.tar.gz")
		out, err := via.runAdmin(t, "diagnose", archive, "--no-speedtest")
		if err != nil {
			t.Fatalf("through %s: %v\n%s", via.Name, err, out)
		}
		files := diagnosed.Unpack(t, archive)
		files.Expect(t, "summary.txt", "--no-speedtest")
		for i, n := range c.nodes {
			dir := fmt.Sprintf("nodes/%d-%s/", i+1, n.Name)
			info, err := n.admin.Info(t.Context())
			must.Succeed(t, err)
			files.Expect(t, dir+"node.json", regexp.QuoteMeta(fmt.Sprintf(`"version": %q`, info.Version)))
			files.Expect(t, dir+"settings.json", `"OBJ_ROOT_ACCESS_KEY",\s+"value": "\*\*redacted`)
			files.Expect(t, dir+"metrics.txt", fmt.Sprintf(`objstore_\w+{[^}]*%q`, n.Name))
			files.Expect(t, dir+"fabric.json", `"memlock"`)
			files.Expect(t, dir+"node.json", `"machine"`)
		}
	}
}
