package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// node is one entry of dev.json.
type node struct {
	Name      string   `json:"name"`
	PID       int      `json:"pid"`
	S3        string   `json:"s3"`
	Admin     string   `json:"admin"`
	Internode string   `json:"internode"`
	Data      []string `json:"data"`
}

// devFile is dev.json.
type devFile struct {
	AccessKey string `json:"access_key"`
	SecretKey string `json:"secret_key"`
	Region    string `json:"region"`
	Nodes     []node `json:"nodes"`
}

// cluster is a running `objstore dev`.
type cluster struct {
	t        *testing.T // nil in a benchmark
	dev      *testcluster.Dev
	dir      string
	bin      string
	env      []string // for the next start
	defaults bool
	log      string // a file
	devFile
}

// options of a test cluster.
type options struct {
	dir      string   // default: a temporary folder
	bin      string   // default: the binary under test
	host     string   // default: a private address
	env      []string // OBJ_* settings
	defaults bool     // start from the product's defaults instead of testcluster.Settings
	args     []string // more flags for dev
	nodes    int
}

// startCluster starts four nodes and waits until they are ready. The cluster is stopped when the test ends, and its logs
// are shown when the test failed.
func startCluster(t *testing.T, o options) *cluster {
	t.Helper()
	c := launchCluster(t, o)
	c.t = t
	return c
}

func launchCluster(tb testing.TB, o options) *cluster {
	tb.Helper()
	if o.nodes > 0 {
		o.args = append(o.args, "--nodes", fmt.Sprint(o.nodes))
	}
	c := &cluster{env: o.env, defaults: o.defaults}
	c.dev = testcluster.Start(tb, &testcluster.Dev{Binary: o.bin, Dir: o.dir, Host: o.host, Env: c.settings(), Args: o.args})
	c.dir, c.bin, c.log = c.dev.Dir, c.dev.Binary, c.dev.Logs()[0]
	if err := c.readDev(); err != nil {
		tb.Fatal(err)
	}
	return c
}

func (c *cluster) settings() []string {
	if c.defaults {
		return c.env
	}
	return testcluster.Settings(c.env...)
}

func (c *cluster) start() {
	c.t.Helper()
	c.dev.Env = c.settings()
	must.Succeed(c.t, c.dev.Start(c.t.Context()))
	must.Succeed(c.t, c.readDev())
}

func (c *cluster) readDev() error {
	b, err := os.ReadFile(filepath.Join(c.dir, "dev.json"))
	if err != nil {
		return err
	}
	return json.Unmarshal(b, &c.devFile)
}

func (c *cluster) stop() {
	c.t.Helper()
	if err := c.dev.Stop(); err != nil {
		c.t.Error(err)
	}
}

// spareNode describes a server on a private address, and does not start it.
func spareNode(t *testing.T, dirs ...string) *testcluster.Node {
	return &testcluster.Node{Binary: testcluster.MustBinary(t), Host: testcluster.MustReserve(t).Host(1), Port: testcluster.BasePort,
		Dirs: dirs, Log: filepath.Join(t.TempDir(), "log")}
}

// run runs an objstore command and returns its standard output.
func (c *cluster) run(args ...string) []byte {
	c.t.Helper()
	out, err := c.try(args...)
	if err != nil {
		c.t.Fatal(err)
	}
	return out
}

func (c *cluster) try(args ...string) ([]byte, error) {
	return (&testcluster.Node{Binary: c.bin}).Run(context.Background(), args...)
}

// tryJSON runs an objstore command with --json, and decodes its output into result.
func (c *cluster) tryJSON(result any, args ...string) error {
	return (&testcluster.Node{Binary: c.bin}).RunJSON(context.Background(), result, args...)
}

func (c *cluster) kill(name string) { c.run("dev", "kill", name, "--dir", c.dir) }

func (c *cluster) startNode(name string) {
	c.run("dev", "start", name, "--dir", c.dir)
	if err := c.readDev(); err != nil {
		c.t.Fatal(err)
	}
}

func (c *cluster) node(name string) node {
	for _, n := range c.Nodes {
		if n.Name == name {
			return n
		}
	}
	c.t.Fatalf("no node %s in dev.json", name)
	return node{}
}

// repairInfo is the part of `admin info --json` that the tests wait for.
type repairInfo struct {
	Repair struct {
		Pending int64 `json:"pending"`
		Lost    int64 `json:"lost"`
	} `json:"repair"`
}

func (c *cluster) repair() (repairInfo, error) {
	var info repairInfo
	err := c.tryJSON(&info, "admin", "info", "--dir", c.dir)
	return info, err
}

func (c *cluster) waitRepaired() {
	c.t.Helper()
	testwait.Await(c.t, "repair.pending to be 0", func() error {
		info, err := c.repair()
		if err != nil || info.Repair.Pending == 0 {
			return err
		}
		return fmt.Errorf("repair.pending is %d", info.Repair.Pending)
	})
}

// readLog is for messages: what cannot be read is empty.
func readLog(path string) []byte {
	b, _ := os.ReadFile(path)
	return b
}

func tail(b []byte, n int) []byte {
	if len(b) > n {
		return b[len(b)-n:]
	}
	return b
}
