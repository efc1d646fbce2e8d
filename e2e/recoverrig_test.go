package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// disasterEnv makes any wrong deletion or diverged replica show within seconds.
func disasterEnv() []string {
	return []string{"OBJ_META_GROUPS=4", "OBJ_META_HASH_INTERVAL=1s", "OBJ_REPAIR_AGE=1s", "OBJ_GARBAGE_GRACE=1s", "OBJ_VERIFY_INTERVAL=0"}
}

// through returns the cluster with admin commands going to one node.
func (c *cluster) through(n node) *cluster {
	via := *c
	via.dir = n.Data[0]
	return &via
}

// goodShards counts the shards of an object that can be read now.
func (c *cluster) goodShards(bucket, key string) int {
	c.t.Helper()
	var o struct{ Shards []shardInfo }
	must.Succeed(c.t, json.Unmarshal(c.run("admin", "object", bucket+"/"+key, "--json", "--dir", c.dir), &o))
	return len(slices.DeleteFunc(o.Shards, func(s shardInfo) bool { return s.State != "ok" }))
}

// infoOf returns admin info from the node that has a data folder.
func (c *cluster) infoOf(dir string) (info admin.Info, err error) {
	err = c.tryJSON(&info, "admin", "info", "--dir", dir)
	return info, err
}

// recoverWait starts objstore recover --wait on a node. The result waits for it to succeed.
func (c *cluster) recoverWait(n node, flags ...string) (finished func()) {
	t := c.t
	t.Helper()
	cmd := exec.CommandContext(t.Context(), c.bin, slices.Concat([]string{"recover", "--wait", "--internode", n.Internode}, flags, n.Data)...)
	cmd.Env = testcluster.Environ()
	process, err := testcluster.StartProcess(cmd, filepath.Join(t.TempDir(), "log"))
	must.Succeed(t, err)
	t.Cleanup(process.Kill)
	testwait.Await(t, n.Name+" to wait", func() error {
		ended := process.Err()
		if strings.Contains(process.Output(), "is waiting") {
			return nil
		}
		must.Succeed(t, ended)
		return fmt.Errorf("its output: %s", process.Output())
	})
	return func() {
		t.Helper()
		if err := process.Wait(); err != nil || !cmd.ProcessState.Success() {
			t.Fatalf("recover --wait on %s: %v", n.Name, errors.Join(err, process.Err()))
		}
	}
}

// recoverOn runs objstore recover on a node with the given standard input, and returns all its output.
func (c *cluster) recoverOn(n node, input string, flags ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), patience.Limit)
	defer cancel()
	cmd := exec.CommandContext(ctx, c.bin, slices.Concat([]string{"recover"}, flags, n.Data)...)
	cmd.Env, cmd.Stdin = testcluster.Environ(), strings.NewReader(input)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// wantRecover expects objstore recover to succeed, and to print each of the texts.
func (c *cluster) wantRecover(n node, input string, flags []string, texts ...string) string {
	c.t.Helper()
	out, err := c.recoverOn(n, input, flags...)
	if err != nil || slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(out, text) }) {
		c.t.Fatalf("recover %v: %v, expected success and %q:\n%s", flags, err, texts, out)
	}
	return out
}

// wantRefusal expects objstore recover to fail for a reason.
func (c *cluster) wantRefusal(n node, reason string, flags ...string) {
	c.t.Helper()
	if out, err := c.recoverOn(n, "", flags...); err == nil || !strings.Contains(out, reason) || !strings.Contains(out, "nothing was changed") {
		c.t.Fatalf("recover %v: %v, expected a refusal with %q:\n%s", flags, err, reason, out)
	}
}

// foldersOf returns the data folders of all the nodes.
func foldersOf(nodes ...node) (dirs []string) {
	for _, n := range nodes {
		dirs = append(dirs, n.Data...)
	}
	return dirs
}

// wantServerExit starts a node and expects it to fail with a message.
func (c *cluster) wantServerExit(n node, status int, message string) {
	c.t.Helper()
	_, err := c.try(spareNode(c.t, n.Data...).Argv("--existing", "--allow-shared-device")[1:]...)
	var exit *exec.ExitError
	if !errors.As(err, &exit) || exit.ExitCode() != status || !strings.Contains(err.Error(), message) {
		c.t.Errorf("node %s: %v, expected it to stop with status %d and %q", n.Name, err, status, message)
	}
}

// moveAway takes a killed node's folders out of their place, and returns the node with them.
func moveAway(t *testing.T, n node) node {
	moved := n
	moved.Data = nil
	for _, dir := range n.Data {
		to := filepath.Join(t.TempDir(), "lost")
		must.Succeed(t, os.Rename(dir, to))
		moved.Data = append(moved.Data, to)
	}
	return moved
}

// replaceNode joins empty folders in the place of a lost node.
func (c *cluster) replaceNode(lost, via node) {
	t := c.t
	t.Helper()
	token := filepath.Join(t.TempDir(), "token")
	testwait.Await(t, "a token to replace "+lost.Name, func() error {
		out, err := c.try("cluster", "token", "--replace", lost.Name, "--dir", via.Data[0])
		if err != nil {
			return err
		}
		return os.WriteFile(token, out, 0o600)
	})
	c.serve(t, lost, lost.Data, "--join", via.Internode, "--token-file", token)
}

// waitGroups waits until every group has a number of voters, and no retired or stopped replica.
func (c *cluster) waitGroups(voters int, via node) {
	c.t.Helper()
	testwait.Await(c.t, fmt.Sprint(voters, " voters in every group"), func() error {
		info, err := c.infoOf(via.Data[0])
		if err != nil {
			return err
		}
		active := map[uint32]bool{}
		for _, d := range info.Drives {
			active[d.ID] = d.State == "active"
		}
		for _, g := range info.Groups {
			have := slices.DeleteFunc(slices.Clone(g.Members), func(m admin.MemberInfo) bool { return m.Learner })
			if len(have) != voters || g.Stopped != "" || !g.Settled || slices.ContainsFunc(have, func(m admin.MemberInfo) bool { return !active[m.Drive] }) {
				return fmt.Errorf("%+v", g)
			}
		}
		if len(info.Groups) < 2 {
			return fmt.Errorf("%d groups", len(info.Groups))
		}
		return nil
	})
}

// addNode joins a new node with one empty folder.
func (c *cluster) addNode(name string, via node) node {
	t := c.t
	t.Helper()
	spare := spareNode(t)
	n := node{Name: name, S3: spare.S3(), Admin: spare.Admin(), Internode: spare.Internode(), Data: []string{t.TempDir()}}
	token := filepath.Join(t.TempDir(), "token")
	must.Succeed(t, os.WriteFile(token, c.run("cluster", "token", "--dir", via.Data[0]), 0o600))
	c.serve(t, n, n.Data, "--join", via.Internode, "--token-file", token)
	return n
}

// findingsByKind returns the objects of each kind of finding as BUCKET/KEY, and the value that confirms the report.
func (c *cluster) findingsByKind(via node) (found map[string][]string, confirm string) {
	c.t.Helper()
	var report struct {
		Findings []admin.RecoveryFinding
		Summary  admin.RecoverySummary
	}
	testwait.Await(c.t, "a complete report", func() error {
		return c.tryJSON(&report, "admin", "recovery", "report", "--dir", via.Data[0])
	})
	found = map[string][]string{}
	for _, f := range report.Findings {
		found[f.Kind] = append(found[f.Kind], f.Bucket+"/"+f.Key)
	}
	return found, report.Summary.Confirm
}

// wantListed checks that a report has all the objects.
func wantListed(t *testing.T, found map[string][]string, kind string, objects []string) {
	t.Helper()
	for _, name := range objects {
		if !slices.Contains(found[kind], name) {
			t.Errorf("the report does not list %s as %s: %v", name, kind, found)
		}
	}
}
