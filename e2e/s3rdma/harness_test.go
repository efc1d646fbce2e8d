package s3rdma

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/client"
	"objstore/e2e/internal/release"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/verbs/double"
)

const (
	stopWithin = 15 * time.Second // of all nodes, on a machine that has time for it
	clientAddr = "10.77.0.10"
	mismatched = "10.77.0.11" // a client's adapter with another RDMA MTU
)

func TestMain(m *testing.M) {
	if os.Getenv(envVictim) != "" {
		os.Exit(victim())
	}
	if os.Getenv(envGoHost) != "" {
		os.Exit(runGoHost())
	}
	if testcluster.Isolated() || !testenv.E2E() {
		os.Exit(m.Run())
	}
	os.Exit(isolate(m))
}

// isolate runs each test in a process with its own network, emulated device and fabric.
func isolate(m *testing.M) int {
	devices := "mlx5_0@" + clientAddr + ",mlx5_1@" + mismatched + "/1024"
	if *modelOut != "" {
		devices += modelClientDevices()
	}
	lib, err := os.MkdirTemp("", "rdma-double-")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(lib)
	if err := double.Prepare(lib); err != nil {
		return double.Absent(m, err)
	}
	_, _ = release.Binary(release.Last) // the build may need the network; the tests that use it report an error
	if *pythonBenchmarks != "" {
		_, _ = release.Binary(release.V05)
	}
	return testcluster.RunIsolated(func(base []string, fabric string) []string {
		return double.Env(base, lib, fabric, devices)
	})
}

// needDevice ends a test that cannot run on the emulated device, and otherwise returns the fabric's folder.
func needDevice(t *testing.T) string {
	t.Helper()
	testenv.RequireE2E(t)
	return double.Need(t)
}

// cluster is running nodes in a network namespace of their own.
type cluster struct {
	t                    *testing.T
	fabric               string // the double's folder
	space                *exec.Cmd
	dir                  string
	bin                  string
	nodes                []*node
	servers              testcluster.Cluster
	tls                  *testcluster.Certificate // nil for plain HTTP
	offset               int                      // node i has the address 10.77.0.(offset+i+1)
	accessKey, secretKey string
}

type node struct {
	*testcluster.Node
	addr string
	dir  string
}

// said is what the node has logged since its last start. What it says before an answer is there
// when the answer comes.
func (n *node) said() string { return n.Process.Output() }

func (n *node) url() string   { return n.S3() }
func (n *node) admin() string { return n.Admin() }

// faults is the file with faults of this node's adapter alone.
func (n *node) faults() string { return "faults-" + n.addr }

// start runs n nodes at 10.77.0.1 and on. env is for all of them.
func start(t *testing.T, n int, env ...string) *cluster {
	t.Helper()
	return startEach(t, n, func(int) []string { return env })
}

// startEach is start with an environment for each node. It may set the node's double.EnvDevices and envBinary.
func startEach(t *testing.T, n int, env func(i int) []string) *cluster {
	t.Helper()
	c := &cluster{t: t, fabric: needDevice(t), dir: t.TempDir(), bin: testcluster.MustBinary(t)}
	if n >= 10 {
		c.offset = 20 // past the clients' addresses
	}
	c.network(n)
	c.startNodes(n, env)
	return c
}

// startAnother starts an independent cluster of n nodes in c's network namespace.
func (c *cluster) startAnother(n, offset int, env func(i int) []string) *cluster {
	c.t.Helper()
	other := &cluster{t: c.t, fabric: c.fabric, space: c.space, dir: c.t.TempDir(), bin: c.bin, offset: offset}
	for i := range n {
		cmd := c.inside("ip", "addr", "add", other.address(i)+"/24", "dev", "servers")
		testcluster.MustRun(c.t, exec.Command(cmd[0], cmd[1:]...))
	}
	other.startNodes(n, env)
	return other
}

func (c *cluster) address(i int) string { return fmt.Sprintf("10.77.0.%d", c.offset+i+1) }

func (c *cluster) startNodes(n int, env func(i int) []string) {
	c.t.Helper()
	for i := range n {
		c.addNode(i, env(i))
	}
	testcluster.Manage(c.t, &c.servers)
	c.t.Cleanup(c.stop)
	c.check(c.servers.Form(c.t.Context(), "--allow-shared-device"))
	c.credentials()
}

func (c *cluster) check(err error) {
	c.t.Helper()
	must.Succeed(c.t, err)
}

// network makes the servers' namespace, held by a process that waits for its input to end.
func (c *cluster) network(n int) {
	c.space = exec.Command("cat")
	hold, err := c.space.StdinPipe()
	if err != nil {
		c.t.Fatal(err)
	}
	c.space.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	if err := c.space.Start(); err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() {
		hold.Close()
		c.space.Wait()
	})
	pid := strconv.Itoa(c.space.Process.Pid)
	steps := [][]string{
		{"ip", "link", "add", "clients", "type", "veth", "peer", "name", "servers", "netns", pid},
		{"ip", "addr", "add", clientAddr + "/24", "dev", "clients"}, {"ip", "addr", "add", mismatched + "/24", "dev", "clients"},
		{"ip", "link", "set", "clients", "up"}, c.inside("ip", "link", "set", "lo", "up"), c.inside("ip", "link", "set", "servers", "up"),
	}
	for i := range n {
		steps = append(steps, c.inside("ip", "addr", "add", c.address(i)+"/24", "dev", "servers"))
	}
	for _, s := range steps {
		testcluster.MustRun(c.t, exec.Command(s[0], s[1:]...))
	}
	c.t.Cleanup(func() { exec.Command("ip", "link", "del", "clients").Run() })
}

func (c *cluster) inside(args ...string) []string {
	return append([]string{"nsenter", "-t", strconv.Itoa(c.space.Process.Pid), "-n", "--"}, args...)
}

func (c *cluster) addNode(i int, env []string) {
	name := fmt.Sprint("n", i+1)
	nd := &node{addr: c.address(i), dir: filepath.Join(c.dir, name)}
	device := double.Env(nil, double.Lib(), c.fabric, lookup(env, double.EnvDevices, "mlx5_0@"+nd.addr))
	if lookup(env, envBinary, "") == "" { // a release would refuse the setting
		env = append([]string{testcluster.NoCache}, env...)
	}
	// LD_PRELOAD has to reach objstore through nsenter, which is not set-user-id.
	drives, err := strconv.Atoi(lookup(env, envDrives, "1"))
	c.check(err)
	dirs := []string{nd.dir}
	for len(dirs) < drives {
		dirs = append(dirs, fmt.Sprint(nd.dir, "-", len(dirs)))
	}
	nd.Node = &testcluster.Node{Name: name, Binary: lookup(env, envBinary, c.bin), Host: nd.addr, Dirs: dirs, Prefix: c.inside(), TLS: c.tls,
		Env: slices.Concat(device, []string{double.EnvFaults + "=" + nd.faults(), "OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_META_GROUPS=2",
			"OBJ_DRIVE_RESERVE_BYTES=16MiB"}, env)}
	c.nodes, c.servers.Nodes = append(c.nodes, nd), append(c.servers.Nodes, nd.Node)
}

// envDrives gives a node that many drives, instead of one.
const envDrives = "E2E_NODE_DRIVES"

// envBinary names another objstore binary for a node.
const envBinary = "E2E_NODE_BINARY"

// lookup returns the last value of a variable in env, or fallback.
func lookup(env []string, name, fallback string) string {
	for _, kv := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return fallback
}

func (c *cluster) credentials() {
	c.poll("credentials", func() error {
		b, err := os.ReadFile(filepath.Join(c.nodes[0].dir, "credentials.json"))
		if err != nil {
			return err
		}
		var x struct {
			AccessKey string `json:"access_key"`
			SecretKey string `json:"secret_key"`
		}
		err = json.Unmarshal(b, &x)
		c.accessKey, c.secretKey = x.AccessKey, x.SecretKey
		return err
	})
}

// stop accepts any exit status: a node that a test has damaged may report it.
func (c *cluster) stop() {
	running := c.servers.Running()
	for _, n := range running {
		n.Process.Signal(syscall.SIGTERM)
	}
	clock := patience.Start()
	for _, n := range running {
		if err := n.Process.Wait(); err != nil {
			c.t.Errorf("stop %s: %v", n.Name, err)
		}
		n.Kill()
	}
	if took := clock.Elapsed(); took.Own > stopWithin {
		c.t.Errorf("the nodes took %s to stop, expected at most %s", took.Wall, stopWithin)
	}
	double.SetFaults(c.fabric)
	for _, nd := range c.nodes { // while it is there the next cluster's node at this address looks at no other
		if err := os.Remove(filepath.Join(c.fabric, nd.faults())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.t.Error(err)
		}
	}
}

// poll calls f until it succeeds, as long as there is patience.
func (c *cluster) poll(what string, f func() error) {
	c.t.Helper()
	c.check(c.servers.Await(c.t.Context(), what, f))
}

func (c *cluster) faults(lines ...string) {
	c.t.Helper()
	if err := double.SetFaults(c.fabric, lines...); err != nil {
		c.t.Fatal(err)
	}
}

// client is a client of node i at an address of this side, with a bucket.
func (c *cluster) client(i int, change func(*client.Config)) *client.Client {
	c.t.Helper()
	cfg := client.Config{Endpoint: c.nodes[i].url(), AccessKey: c.accessKey, SecretKey: c.secretKey, Device: "mlx5_0", Address: netip.MustParseAddr(clientAddr)}
	cfg.SmallPutsOverRDMA = true
	if change != nil {
		change(&cfg)
	}
	cl, err := client.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	if !cfg.HTTPOnly && cl.NoRDMA() != nil {
		c.t.Fatal(cl.NoRDMA())
	}
	must.CloseAtCleanup(c.t, cl)
	return cl
}

func (c *cluster) bucket(cl *client.Client, name string) {
	c.t.Helper()
	c.poll("a bucket", func() error { return cl.CreateBucket(context.Background(), name) })
}

func (c *cluster) buffer(cl *client.Client, n int) *client.Buffer {
	c.t.Helper()
	b, err := cl.Alloc(n)
	if err != nil {
		c.t.Fatal(err)
	}
	must.CloseAtCleanup(c.t, b)
	return b
}

// metric sums a series of one node's metrics.
func (c *cluster) metric(i int, series string) float64 {
	c.t.Helper()
	return c.metrics(i).Sum(series)
}

func (c *cluster) metricsText(i int) (text string) {
	c.t.Helper()
	c.poll("metrics of "+c.nodes[i].addr, func() (err error) {
		text, err = testclient.Fetch(&http.Client{Timeout: 10 * time.Second}, c.nodes[i].admin()+"/metrics")
		return err
	})
	return text
}

func (c *cluster) metrics(i int) testclient.Metrics {
	c.t.Helper()
	metrics, err := testclient.ParseMetrics(c.metricsText(i))
	c.check(err)
	return metrics
}

func random(r io.Reader, n int) []byte {
	b := make([]byte, n)
	io.ReadFull(r, b)
	return b
}
