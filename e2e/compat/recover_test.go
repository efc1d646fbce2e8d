package compat

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// recover runs objstore recover on stopped nodes. The first one coordinates. It gets all flags, and the others
// get the shared ones.
func (c *testCluster) recover(nodes []*node, shared []string, flags ...string) string {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*patience.Limit)
	defer cancel()
	var waiting []*exec.Cmd
	for _, n := range nodes[1:] {
		cmd := exec.CommandContext(ctx, current.binary(), append([]string{"recover", "--wait", "--internode", n.Internode(), n.Dirs[0]}, shared...)...)
		cmd.Env = n.Env
		must.Succeed(c.t, cmd.Start())
		waiting = append(waiting, cmd)
	}
	var out []byte
	c.poll("the recovery", func() (err error) {
		cmd := exec.CommandContext(ctx, current.binary(), slices.Concat([]string{"recover", "--yes", nodes[0].Dirs[0]}, shared, flags)...)
		cmd.Env = nodes[0].Env
		if out, err = cmd.CombinedOutput(); err != nil && !strings.Contains(string(out), "does not answer") { // it may not be waiting yet
			c.t.Fatalf("%v: %s", err, out)
		}
		return err
	})
	for _, cmd := range waiting {
		must.Succeed(c.t, cmd.Wait())
	}
	return string(out)
}

// awaitVoters waits until every group has a leader and a number of voters.
func (c *testCluster) awaitVoters(want int) {
	c.t.Helper()
	c.awaitInfo("the voters of every group", func(_ *node, info admin.Info) bool {
		for _, g := range info.Groups {
			voters := 0
			for _, m := range g.Members {
				if !m.Learner {
					voters++
				}
			}
			if voters != want || !g.Settled {
				return false
			}
		}
		return len(info.Groups) == 1+groupCount
	})
}

// A recovery finalizes the upgrade, so the last release must neither wait nor coordinate.
func TestARecoveryOfTheLastReleaseNeedsThisVersionOnEverySurvivor(t *testing.T) {
	c, m := newCluster(t), manifest{}
	c.bootstrap(previous, previous, previous, previous)
	c.awaitHealthy()
	m.writer(t, c.nodes[0], bucketName(0)).put("object", mibShards)
	c.stop(syscall.SIGTERM, c.nodes...)
	c.nodes = c.nodes[2:]
	n3, n4 := c.nodes[0], c.nodes[1]

	for _, mix := range []struct{ waiter, coordinator, refusal string }{
		{previous.binary(), current.binary(), "runs another release: run objstore recover --wait there with this version"},
		{current.binary(), previous.binary(), "waits with another release: run objstore recover with the newer release on every survivor"},
	} {
		ctx, stop := context.WithCancel(t.Context())
		waiting := exec.CommandContext(ctx, mix.waiter, "recover", "--wait", "--internode", n4.Internode(), n4.Dirs[0])
		waiting.Env = n4.Env
		must.Succeed(t, waiting.Start())
		c.poll("the refusal", func() error {
			cmd := exec.CommandContext(ctx, mix.coordinator, "recover", "--yes", "--lost", "n1,n2", n3.Dirs[0])
			cmd.Env = n3.Env
			out, err := cmd.CombinedOutput()
			if strings.Contains(string(out), "does not answer") { // It is not waiting yet.
				return err
			}
			if err == nil || !strings.Contains(string(out), mix.refusal) {
				t.Fatalf("%v: %s", err, out)
			}
			t.Logf("%s", out)
			return nil
		})
		stop()
		_ = waiting.Wait() // It was killed.
		c.awaitIdentity(n3, previous.level())
		c.awaitIdentity(n4, previous.level())
	}

	if plan := c.recover(c.nodes, nil, "--lost", "n1,n2"); !strings.Contains(plan, fmt.Sprintf("rises from %d to %d", previous.level(), current.level())) {
		t.Errorf("the plan does not mention the format level:\n%s", plan)
	}
	c.expectLockedOut(c.nodes...)
	c.restart(current, c.nodes...)
	m.verify(t, n4)
}

// The cluster loses two nodes while the release runs, and they return without knowing of the
// recovery. Later it loses all metadata, and is restored from a backup that is older than the
// replacements of those nodes.
func TestAClusterOfRelease01Recovers(t *testing.T) {
	testcluster.Soak(t)
	c := newCluster(t)
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n3 := c.nodes[2]
	n4 := c.nodes[3]
	c.bootstrap(release01, release01, release01, release01)
	m := manifest{}
	for i := range groupCount {
		m.writer(t, n1, bucketName(i)).writeBasic("old-")
	}
	c.awaitHealthy()
	c.stop(syscall.SIGKILL, c.nodes...)

	if plan := c.recover([]*node{n3, n4}, nil, "--lost", "n1,n2"); !strings.Contains(plan, fmt.Sprint("rises from 1 to ", current.level())) {
		t.Errorf("the plan does not mention the format level:\n%s", plan)
	}
	for _, n := range []*node{n3, n4} {
		c.start(n, release01, "--existing")
		c.expectExit(n, fmt.Sprintf("read format %d, expected 1", current.level()))
	}

	// The lost nodes run the release, so they cannot learn of the recovery. They have a majority of group 0.
	c.start(n1, release01, "--existing")
	c.start(n2, release01, "--existing")
	c.start(n3, current, "--existing")
	c.start(n4, current, "--existing")
	c.poll("the lost nodes to commit an entry", func() error {
		_, err := n1.admin.Token(t.Context(), time.Hour, "")
		return err
	})
	c.poll("the survivors to serve", func() error { return errors.Join(n3.Ready(t.Context()), n4.Ready(t.Context())) })
	m.verify(t, n4)
	c.stop(syscall.SIGKILL, n1, n2)
	c.awaitVoters(2)
	c.saveBackup(n3)

	c.nodes = []*node{n3, n4, n1, n2} // the first one admits new nodes
	for _, n := range []*node{n1, n2} {
		must.Succeed(t, os.RemoveAll(n.Dirs[0]))
		c.join(n, current, n.Name)
	}
	c.awaitReady()
	c.awaitHealthy()
	c.compareReplicas()
	c.verifyShards(m)
	m.verify(t, n1)

	later := manifest{bucketName(0): {Objects: map[string]object{}}}
	later.writer(t, n1, bucketName(0)).put("later", segmentSize)
	c.stop(syscall.SIGKILL, c.nodes...)
	for _, n := range c.nodes {
		must.Succeed(t, os.RemoveAll(filepath.Join(n.Dirs[0], "meta")))
	}
	c.recover(c.nodes, nil, "--backup", filepath.Join(c.dir, backupFile), "--key-file", filepath.Join(c.dir, backupKeyFile))
	c.restart(current, c.nodes...)
	c.awaitHealthy()
	m.verify(t, n2)
	n2.expectOutput(t, "later", "recovery", "report")
	m.writer(t, n1, bucketName(1)).writeBasic("new-")
	m.verify(t, n3)
}
