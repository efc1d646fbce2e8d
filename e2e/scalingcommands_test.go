package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"os/exec"
	"strings"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// adminSays checks the exit status of an admin command, and a text in its output or its error. It repeats the command,
// because a node that answers late counts as down.
func (c *cluster) adminSays(status int, text, command string) {
	c.t.Helper()
	testwait.Await(c.t, "admin "+command, func() error {
		out, err := c.try(append(strings.Fields("admin "+command), "--dir", c.dir)...)
		got := 0
		if exit, ok := errors.AsType[*exec.ExitError](err); ok {
			got = exit.ExitCode()
		}
		if all := fmt.Sprint(string(out), err); got != status || !strings.Contains(all, text) {
			return fmt.Errorf("exit status %d, want %d and %q:\n%s", got, status, text, all)
		}
		return nil
	})
}

func TestOperatorChangesTheProfileAndDrainsANodeAfterAPause(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 5, env: []string{"OBJ_META_GROUPS=2"}})
	cl := c.sdk(c.node("n1"), 5)
	objects := map[string]digest{}
	base := testrand.Seed(t)
	createBucket(t, cl, "scaling")
	put := func(key, wantProfile string) {
		t.Helper()
		body := testrand.Bytes(1<<20, base, uint64(len(objects)))
		must.Succeed(t, putObject(t, cl, "scaling", key, body))
		objects[key] = digestBytes(body)
		c.adminSays(0, wantProfile, "object scaling/"+key)
	}
	put("old", "3+2")
	c.adminSays(0, "IDLE", "rebalance status --wait")
	c.adminSays(1, "profile 3+2 needs 5 nodes, but 4 would remain", "node drain n5")
	c.adminSays(3, "would be refused", "rebalance plan --drain n5")
	c.adminSays(1, "They cannot move: profile 3+2 needs 5 nodes", "node remove n5")
	c.adminSays(2, "no node has the name", "node drain n9")

	c.adminSays(1, "needs 6", "profile set 4+2")
	c.adminSays(0, "use profile 2+2", "profile set 2+2")
	put("new", "2+2")
	testwait.Await(t, "the data of both profiles to be counted", func() error {
		var report struct{ Profiles []struct{ Bytes int } }
		out, err := c.try("admin", "profile", "--json", "--dir", c.dir)
		if err == nil {
			err = json.Unmarshal(out, &report)
		}
		if p := report.Profiles; err == nil && (len(p) != 2 || p[0].Bytes != 1<<20 || p[1].Bytes != 1<<20) {
			err = fmt.Errorf("got %s", out)
		}
		return err
	})

	c.adminSays(0, "never stops a rebuild", "rebalance pause")
	c.run("dev", "add", "--dir", c.dir)
	c.adminSays(3, "moves are paused", "node drain n5")
	c.adminSays(0, "PAUSED", "rebalance status")
	c.adminSays(0, "Resumed", "rebalance resume")
	c.adminSays(0, "The drain has finished", "node drain n5")
	c.adminSays(0, `"state": "idle"`, "rebalance status --wait --json")
	c.adminSays(1, "cannot remove itself", "node remove n5 --endpoint "+c.node("n5").Admin)
	c.adminSays(0, "Removed node n5", "node remove n5")
	for key, want := range objects {
		if err := readBack(t, cl, "scaling", key, want); err != nil {
			t.Error(err)
		}
		testwait.Await(t, "all shards of "+key, func() error { return c.allOK("scaling", key) })
	}
}
