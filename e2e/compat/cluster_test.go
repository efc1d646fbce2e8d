package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testsdk"
)

const (
	accessKey = "compat-test"
	secretKey = "compat-test-secret"
	region    = "us-east-1"

	nodeCount  = 4 // so objects are coded 2+2
	groupCount = 4 // metadata groups, without group 0
)

// testCluster is four or more nodes, each with one drive and a binary of any version.
type testCluster struct {
	t       *testing.T
	harness testcluster.Cluster
	dir     string // holds the data folders, and the other files of an archive
	logs    string
	nodes   []*node
}

type node struct {
	*testcluster.Node
	version version
	s3      *s3.Client
	admin   *admin.Client
}

// newCluster prepares a cluster and starts no node.
func newCluster(t *testing.T) *testCluster {
	testenv.RequireE2E(t)
	c := &testCluster{t: t, dir: t.TempDir(), logs: t.TempDir()}
	for range nodeCount {
		c.addNode()
	}
	testcluster.Manage(t, &c.harness)
	return c
}

// addNode prepares one more node and does not start it.
func (c *testCluster) addNode() *node {
	name := fmt.Sprint("n", len(c.nodes)+1)
	n := &node{Node: &testcluster.Node{Name: name, Dirs: []string{filepath.Join(c.dir, name)}, Log: filepath.Join(c.logs, name)}}
	n.Env = []string{
		"GOMAXPROCS=1", "OBJ_ROOT_ACCESS_KEY=" + accessKey, "OBJ_ROOT_SECRET_KEY=" + secretKey, "OBJ_S3_RDMA=off",
		fmt.Sprint("OBJ_META_GROUPS=", groupCount), "OBJ_META_HASH_INTERVAL=1s", "OBJ_RETRY_DEADLINE=1m",
		"OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_DRIVE_BALLAST_BYTES=4KiB", "OBJ_DRIVE_RESERVE_BYTES=1MiB",
		"OBJ_REPAIR_AGE=1s", "OBJ_GARBAGE_GRACE=1s", "OBJ_VERIFY_INTERVAL=0",
	}
	host := len(c.nodes) + 1
	if host >= siteHost { // The second site has that address.
		host++
	}
	n.setHost(c.t, host)
	c.nodes, c.harness.Nodes = append(c.nodes, n), append(c.harness.Nodes, n.Node)
	return n
}

// setHost gives the node the address 127.0.0.host for its next start, and points its clients there.
func (n *node) setHost(t *testing.T, host int) {
	n.Host = fmt.Sprint("127.0.0.", host)
	n.s3 = testsdk.S3(n.S3(), region, accessKey, secretKey, func(o *s3.Options) {
		o.RetryMaxAttempts = 5
		o.APIOptions = append(o.APIOptions, encryptByPrefix)
	})
	var err error
	n.admin, err = admin.NewClient([]string{n.Admin()}, accessKey, secretKey, region)
	must.Succeed(t, err)
}

// setenv adds settings to all nodes, for their next start.
func (c *testCluster) setenv(settings ...string) {
	for _, n := range c.nodes {
		n.Env = append(n.Env, settings...)
	}
}

// bootstrap forms a new cluster of the first nodes, with one version for each.
func (c *testCluster) bootstrap(versions ...version) {
	c.start(c.nodes[0], versions[0], "--bootstrap-expect", fmt.Sprint(len(versions)))
	for i := 1; i < len(versions); i++ {
		c.join(c.nodes[i], versions[i], "")
	}
	c.awaitReady()
}

// tokenFile returns a file with a new token from the first node.
func (c *testCluster) tokenFile(replaces string) string {
	var token admin.Token
	c.poll("a join token", func() (err error) {
		token, err = c.nodes[0].admin.Token(c.t.Context(), time.Hour, replaces)
		return err
	})
	file := filepath.Join(c.t.TempDir(), "token")
	must.Succeed(c.t, os.WriteFile(file, []byte(token.Token), 0o600))
	return file
}

// join starts a node on an empty folder, in the place of the named node if there is one. It waits until the node has its
// number, so that nodes are numbered in order.
func (c *testCluster) join(n *node, v version, replaces string) {
	c.start(n, v, "--join", c.nodes[0].Host, "--token-file", c.tokenFile(replaces))
	c.awaitJoined(n)
}

func (c *testCluster) awaitJoined(n *node) {
	c.poll(n.Name+" to join", func() error {
		_, err := os.Stat(filepath.Join(n.Dirs[0], cluster.IdentityFile))
		return err
	})
}

func (c *testCluster) start(n *node, v version, flags ...string) {
	n.version, n.Binary = v, v.binary()
	if n.Binary == "" {
		c.t.Fatalf("release %s is built only for soak tests", v)
	}
	n.Env = slices.DeleteFunc(n.Env, func(kv string) bool { return kv == testcluster.NoCache })
	if v.level() >= release03.level() { // an older release would refuse the setting
		n.Env = append(n.Env, testcluster.NoCache)
	}
	must.Succeed(c.t, n.Start(flags...))
}

// startAll starts stopped nodes on their folders and does not wait for them.
func (c *testCluster) startAll(v version, nodes ...*node) {
	for _, n := range nodes {
		c.start(n, v, "--existing")
	}
}

// restart starts stopped nodes on their folders and waits until they serve.
func (c *testCluster) restart(v version, nodes ...*node) {
	c.startAll(v, nodes...)
	c.awaitReady()
}

// stop signals all the nodes first and then waits for them.
func (c *testCluster) stop(signal syscall.Signal, nodes ...*node) {
	c.t.Helper()
	var stopping []*testcluster.Node
	for _, n := range nodes {
		stopping = append(stopping, n.Node)
	}
	must.Succeed(c.t, testcluster.StopNodes(signal, stopping...))
}

// expectExit waits for a node to fail with a message.
func (c *testCluster) expectExit(n *node, message string) {
	c.t.Helper()
	must.Succeed(c.t, n.Process.Wait())
	n.Kill() // marks it as stopped
	if out := n.Process.Output(); n.Process.Cmd.ProcessState.Success() || !strings.Contains(out, message) {
		c.t.Fatalf("%s (%s) must fail with %q: %v", n.Name, n.version, message, n.Process.Err())
	}
}

func (c *testCluster) running() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return !n.Running() })
}

// poll calls try until it succeeds. It fails at once when a node exits or stops a replica for a hash mismatch.
func (c *testCluster) poll(what string, try func() error) {
	c.t.Helper()
	must.Succeed(c.t, c.harness.Await(c.t.Context(), what, func() error {
		err := try()
		for _, n := range c.running() {
			n.checkNoMismatch(c.t)
		}
		return err
	}))
}

// awaitInfo waits until the admin info of every running node meets a condition.
func (c *testCluster) awaitInfo(what string, met func(*node, admin.Info) bool) {
	c.t.Helper()
	for _, n := range c.running() {
		c.poll(what, func() error {
			info, err := n.admin.Info(c.t.Context())
			if err == nil && !met(n, info) {
				err = fmt.Errorf("%s reports %+v", n.Name, info)
			}
			return err
		})
	}
}

func (c *testCluster) awaitReady() {
	c.t.Helper()
	must.Succeed(c.t, c.harness.AwaitReady(c.t.Context()))
}

// awaitHealthy waits until any one node can be stopped: all are alive, nothing awaits repair and every group has three voters.
func (c *testCluster) awaitHealthy() {
	c.t.Helper()
	c.awaitInfo("a healthy cluster", func(n *node, info admin.Info) bool {
		for _, g := range info.Groups {
			voters := slices.DeleteFunc(slices.Clone(g.Members), func(m admin.MemberInfo) bool { return m.Learner })
			if len(voters) < 3 || !g.Settled || g.Stopped != "" {
				return false
			}
		}
		return (n.version == current || info.Version == string(n.version)) && info.Repair.Known && info.Repair.Pending == 0 &&
			!slices.ContainsFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.State != "alive" }) &&
			!slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.State != "active" || d.Refilling })
	})
}
