package e2e

import (
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
)

func TestFirstRunGivesUsableGuidance(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{defaults: true, args: []string{"--nodes", "2", "--drives", "2"}})
	t.Run("every data folder names the node's address", func(t *testing.T) {
		for _, dir := range c.Nodes[0].Data {
			if text := readLog(filepath.Join(dir, "endpoints.json")); !strings.Contains(string(text), c.Nodes[0].Admin) {
				t.Fatalf("%s/endpoints.json has %q", dir, text)
			}
			if _, err := c.try("admin", "info", "--dir", dir); err != nil {
				t.Error(err)
			}
		}
	})
	t.Run("a name that is taken points to --name", func(t *testing.T) {
		token := filepath.Join(t.TempDir(), "token")
		must.WriteFile(t, token, string(c.run("cluster", "token", "--dir", c.dir)))
		out, err := server(t, nil, nil, "--name", "n1", "--join", c.Nodes[0].Internode, "--token-file", token, t.TempDir())
		if err == nil || !strings.Contains(out, "--name") || strings.Contains(out, "cluster.admit") {
			t.Errorf("the join ended with %v:\n%s", err, out)
		}
	})
	t.Run("status has no internal names or empty table", func(t *testing.T) {
		if out := string(c.run("admin", "info", "--dir", c.dir)); strings.Contains(out, "verbs.") || strings.Contains(out, "-     -") {
			t.Errorf("admin info printed:\n%s", out)
		}
	})
	// Older AWS CLIs ignore AWS_ENDPOINT_URL and would send the request to AWS.
	t.Run("the printed aws commands name the endpoint", func(t *testing.T) {
		out := string(readLog(c.log))
		if all := strings.Count(out, "  aws "); all == 0 || all != strings.Count(out, "  aws --endpoint-url "+c.Nodes[0].S3) {
			t.Errorf("dev printed:\n%s", out)
		}
	})
}
