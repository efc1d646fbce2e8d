package e2e

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
)

// TestALostNodeIsReplaced loses all that the founder of the cluster had, for good. A new one takes its place and is given
// all of it, so that another may die; the lost one stops when it comes back.
func TestALostNodeIsReplaced(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}})
	s := newStored(t, c, "nodes")
	s.put("before")
	if out, err := c.try("cluster", "token", "--replace", "n1", "--dir", c.dir); err == nil || !strings.Contains(err.Error()+string(out), "only be replaced when it is down") {
		t.Errorf("a token for the place of a node that is up: %v %s", err, out)
	}
	c.kill("n1")
	data := c.node("n1").Data[0]
	lost := filepath.Join(t.TempDir(), "lost")
	if err := os.Rename(data, lost); err != nil {
		t.Fatal(err)
	}
	c.startNode("n1") // with a token for its own place
	testwait.Await(t, "the inventory of the new drive", func() error {
		if _, err := os.Stat(filepath.Join(data, "refill.json")); err == nil {
			return fmt.Errorf("refill.json is still there")
		}
		return nil
	})
	s.put("replaced")
	s.whole()
	c.kill("n3") // what n1 has is needed now
	s.read(c.Nodes[3])
	c.startNode("n3")

	// The lost one is found again.
	old := spareNode(t, lost)
	for range 2 { // it stops by itself, and refuses its next start
		must.Succeed(t, old.Start("--name", "n1", "--allow-shared-device"))
		must.Succeed(t, old.Process.Wait())
		if old.Process.Cmd.ProcessState.ExitCode() != exitStayDown || !strings.Contains(old.Process.Output(), "was removed from the cluster") {
			t.Errorf("the lost node did not exit with status %d: %v", exitStayDown, old.Process.Err())
		}
	}
	s.read(c.Nodes[0])
}
