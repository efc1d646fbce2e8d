package compat

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/credentials"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/patience"
)

const (
	accessKey = "compat-test"
	secretKey = "compat-test-secret"
	region    = "us-east-1"

	nodeCount  = 4 // so objects are coded 2+2
	groupCount = 4 // metadata groups, without group 0
)

// testCluster is four nodes, each with one drive and a binary of either version.
type testCluster struct {
	t     *testing.T
	dir   string // holds the data folders and nothing else
	logs  string
	nodes []*node
}

type node struct {
	name, ip string
	dir, log string
	env      []string
	s3       *s3.Client
	admin    *admin.Client

	version version
	cmd     *exec.Cmd // nil while stopped
	exited  chan struct{}
}

// newCluster prepares a cluster and starts no node.
func newCluster(t *testing.T) *testCluster {
	c := &testCluster{t: t, dir: t.TempDir(), logs: t.TempDir()}
	for range nodeCount {
		c.addNode()
	}
	t.Cleanup(func() {
		c.stop(syscall.SIGKILL, c.running()...)
		for _, n := range c.nodes {
			if log, err := os.ReadFile(n.log); t.Failed() && err == nil {
				t.Logf("%s (%s):\n%s", n.name, n.version, log[max(0, len(log)-3000):])
			}
		}
	})
	return c
}

// addNode prepares one more node and does not start it.
func (c *testCluster) addNode() *node {
	i := len(c.nodes) + 1
	n := &node{name: fmt.Sprintf("n%d", i), ip: fmt.Sprintf("127.0.0.%d", i)}
	n.dir, n.log = filepath.Join(c.dir, n.name), filepath.Join(c.logs, n.name)
	n.env = []string{
		"GOMAXPROCS=1", "OBJ_ROOT_ACCESS_KEY=" + accessKey, "OBJ_ROOT_SECRET_KEY=" + secretKey, "OBJ_S3_RDMA=off",
		fmt.Sprint("OBJ_META_GROUPS=", groupCount), "OBJ_META_HASH_INTERVAL=1s", "OBJ_RETRY_DEADLINE=1m",
		"OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_DRIVE_BALLAST_BYTES=4KiB", "OBJ_DRIVE_RESERVE_BYTES=1MiB",
		"OBJ_REPAIR_AGE=1s", "OBJ_GARBAGE_GRACE=1s", "OBJ_VERIFY_INTERVAL=0",
	}
	n.s3 = s3.New(s3.Options{BaseEndpoint: new("http://" + n.ip + ":9000"), Region: region, UsePathStyle: true, RetryMaxAttempts: 5,
		Credentials: credentials.NewStaticCredentialsProvider(accessKey, secretKey, "")})
	var err error
	n.admin, err = admin.NewClient([]string{"http://" + n.ip + ":9001"}, accessKey, secretKey, region)
	check(c.t, err)
	c.nodes = append(c.nodes, n)
	return n
}

// bootstrap forms a new cluster with one version for each node.
func (c *testCluster) bootstrap(versions ...version) {
	c.start(c.nodes[0], versions[0], "--bootstrap-expect", fmt.Sprint(nodeCount))
	for i := 1; i < nodeCount; i++ {
		c.join(c.nodes[i], versions[i], "")
	}
	c.awaitReady()
}

// join starts a node on an empty folder, in the place of the named node if there is one.
func (c *testCluster) join(n *node, v version, replaces string) {
	var token admin.Token
	c.poll("a join token", func() (err error) {
		token, err = c.nodes[0].admin.Token(c.t.Context(), time.Hour, replaces)
		return err
	})
	file := filepath.Join(c.t.TempDir(), "token")
	check(c.t, os.WriteFile(file, []byte(token.Token), 0o600))
	c.start(n, v, "--join", c.nodes[0].ip, "--token-file", file)
	c.poll(n.name+" to join", func() error {
		_, err := os.Stat(filepath.Join(n.dir, "objstore.json"))
		return err
	})
}

func (c *testCluster) start(n *node, v version, flags ...string) {
	check(c.t, os.MkdirAll(n.dir, 0o700))
	log, err := os.OpenFile(n.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(c.t, err)
	defer log.Close()
	cmd := exec.Command(v.binary(), append([]string{"server", n.dir, "--name", n.name,
		"--s3", n.ip + ":9000", "--admin", n.ip + ":9001", "--internode", n.ip + ":9002", "--gossip", n.ip + ":7946"}, flags...)...)
	cmd.Env, cmd.Stdout, cmd.Stderr = n.env, log, log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	check(c.t, cmd.Start())
	exited := make(chan struct{})
	n.version, n.cmd, n.exited = v, cmd, exited
	go func() {
		_ = cmd.Wait() // stop and poll read cmd.ProcessState
		close(exited)
	}()
}

// restart starts stopped nodes on their folders and waits until they serve.
func (c *testCluster) restart(v version, nodes ...*node) {
	for _, n := range nodes {
		c.start(n, v, "--existing")
	}
	c.awaitReady()
}

// stop signals all the nodes first and then waits for them.
func (c *testCluster) stop(signal syscall.Signal, nodes ...*node) {
	for _, n := range nodes {
		if err := n.cmd.Process.Signal(signal); err != nil {
			c.t.Errorf("stopping %s: %v", n.name, err)
		}
	}
	for _, n := range nodes {
		select {
		case <-n.exited:
		case <-time.After(patience.Limit):
			c.t.Fatalf("%s did not exit on signal %d", n.name, signal)
		}
		if signal == syscall.SIGTERM && !n.cmd.ProcessState.Success() {
			c.t.Errorf("%s did not stop cleanly: %s", n.name, n.cmd.ProcessState)
		}
		n.cmd = nil
	}
}

func (c *testCluster) running() []*node {
	return slices.DeleteFunc(slices.Clone(c.nodes), func(n *node) bool { return n.cmd == nil })
}

// poll calls try until it succeeds. It fails at once when a node exits or stops a replica for a hash mismatch.
func (c *testCluster) poll(what string, try func() error) {
	c.t.Helper()
	tick, deadline := time.Tick(200*time.Millisecond), time.After(patience.Limit)
	for {
		err := try()
		for _, n := range c.running() {
			select {
			case <-n.exited:
				c.t.Fatalf("waiting for %s: %s ended: %s", what, n.name, n.cmd.ProcessState)
			default:
				n.checkNoMismatch(c.t)
			}
		}
		if err == nil {
			return
		}
		select {
		case <-tick:
		case <-deadline:
			c.t.Fatalf("waiting for %s: %v", what, err)
		}
	}
}

// awaitInfo waits until the admin info of every running node meets a condition.
func (c *testCluster) awaitInfo(what string, met func(*node, admin.Info) bool) {
	c.t.Helper()
	for _, n := range c.running() {
		c.poll(what, func() error {
			info, err := n.admin.Info(c.t.Context())
			if err == nil && !met(n, info) {
				err = fmt.Errorf("%s reports %+v", n.name, info)
			}
			return err
		})
	}
}

func (c *testCluster) awaitReady() {
	c.t.Helper()
	client := http.Client{Timeout: patience.Limit}
	for _, n := range c.running() {
		c.poll(n.name+" to be ready", func() error {
			resp, err := client.Get("http://" + n.ip + ":9000/-/ready")
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
				return errors.New(resp.Status)
			}
			return nil
		})
	}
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
		return info.Version == string(n.version) && info.Repair.Known && info.Repair.Pending == 0 &&
			!slices.ContainsFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.State != "alive" }) &&
			!slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool { return d.State != "active" || d.Refilling })
	})
}
