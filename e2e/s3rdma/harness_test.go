package s3rdma

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/patience"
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
	code := double.Main(m, "mlx5_0@"+clientAddr+",mlx5_1@"+mismatched+"/1024")
	if bin, err := buildOnce(); err == nil {
		os.RemoveAll(filepath.Dir(bin))
	}
	os.Exit(code)
}

var buildOnce = sync.OnceValues(func() (string, error) {
	if os.Getenv(double.EnvDir) == "" {
		return "", fmt.Errorf("this process has no double")
	}
	dir, err := os.MkdirTemp("", "objstore-s3rdma-")
	if err != nil {
		return "", err
	}
	bin := filepath.Join(dir, "objstore")
	cmd := exec.Command("go", "build", "-o", bin, "objstore/cmd/objstore")
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("go build: %w\n%s", err, out)
	}
	return bin, nil
})

// cluster is running nodes in a network namespace of their own.
type cluster struct {
	t                    *testing.T
	fabric               string // the double's folder
	space                *exec.Cmd
	dir                  string
	bin                  string
	nodes                []*node
	offset               int // node i has the address 10.77.0.(offset+i+1)
	accessKey, secretKey string
}

type node struct {
	addr string
	dir  string
	cmd  *exec.Cmd
	log  string // a file: what a node says before it answers is there when the answer comes
	done chan struct{}
}

// said is what the node has logged.
func (n *node) said() string {
	b, err := os.ReadFile(n.log)
	if err != nil {
		return err.Error()
	}
	return string(b)
}

func (n *node) url() string   { return "http://" + n.addr + ":9000" }
func (n *node) admin() string { return "http://" + n.addr + ":9001" }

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
	c := &cluster{t: t, fabric: double.Need(t), dir: t.TempDir()}
	var err error
	if c.bin, err = buildOnce(); err != nil {
		t.Fatal(err)
	}
	c.network(n)
	c.startNodes(n, env)
	return c
}

// startAnother starts a second, independent cluster of the same size in c's network namespace.
func (c *cluster) startAnother(offset int, env func(i int) []string) *cluster {
	c.t.Helper()
	other := &cluster{t: c.t, fabric: c.fabric, space: c.space, dir: c.t.TempDir(), bin: c.bin, offset: offset}
	for i := range c.nodes {
		cmd := c.inside("ip", "addr", "add", other.address(i)+"/24", "dev", "servers")
		if out, err := exec.Command(cmd[0], cmd[1:]...).CombinedOutput(); err != nil {
			c.t.Fatalf("%v: %v: %s", cmd, err, out)
		}
	}
	other.startNodes(len(c.nodes), env)
	return other
}

func (c *cluster) address(i int) string { return fmt.Sprintf("10.77.0.%d", c.offset+i+1) }

func (c *cluster) startNodes(n int, env func(i int) []string) {
	c.t.Helper()
	c.t.Cleanup(c.stop)
	for i := range n {
		c.startNode(i, n, env(i))
	}
	c.credentials()
	for _, nd := range c.nodes {
		c.ready(nd)
	}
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
		steps = append(steps, c.inside("ip", "addr", "add", fmt.Sprintf("10.77.0.%d/24", i+1), "dev", "servers"))
	}
	for _, s := range steps {
		if out, err := exec.Command(s[0], s[1:]...).CombinedOutput(); err != nil {
			c.t.Fatalf("%v: %v: %s", s, err, out)
		}
	}
	c.t.Cleanup(func() { exec.Command("ip", "link", "del", "clients").Run() })
}

func (c *cluster) inside(args ...string) []string {
	return append([]string{"nsenter", "-t", strconv.Itoa(c.space.Process.Pid), "-n", "--"}, args...)
}

func (c *cluster) startNode(i, n int, env []string) {
	c.t.Helper()
	nd := &node{addr: c.address(i), dir: filepath.Join(c.dir, fmt.Sprintf("n%d", i+1))}
	if err := os.MkdirAll(nd.dir, 0o700); err != nil {
		c.t.Fatal(err)
	}
	args := []string{lookup(env, envBinary, c.bin), "server", "--name", fmt.Sprintf("n%d", i+1), "--s3", nd.addr + ":9000", "--admin", nd.addr + ":9001", "--internode", nd.addr + ":9002",
		"--gossip", nd.addr + ":7946"}
	switch {
	case n > 1 && i == 0:
		args = append(args, "--bootstrap-expect", strconv.Itoa(n))
	case i > 0:
		file := filepath.Join(c.dir, fmt.Sprintf("token%d", i))
		c.poll("a join token", func() error {
			cmd := c.inside(c.bin, "cluster", "token", "--dir", c.nodes[0].dir)
			out, err := exec.Command(cmd[0], cmd[1:]...).Output()
			if err == nil {
				err = os.WriteFile(file, out, 0o600)
			}
			return err
		})
		args = append(args, "--join", c.address(0), "--token-file", file)
	}
	c.nodes = append(c.nodes, nd)
	c.run(nd, append(args, nd.dir), env)
}

func (c *cluster) run(nd *node, args, env []string) {
	args = c.inside(args...)
	nd.cmd, nd.log, nd.done = exec.Command(args[0], args[1:]...), nd.dir+".log", make(chan struct{})
	log, err := os.OpenFile(nd.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	defer log.Close() // the process has its own
	// LD_PRELOAD has to reach objstore through nsenter, which is not set-user-id.
	nd.cmd.Env = append(double.Env(cleanEnv(), double.Lib(), c.fabric, lookup(env, double.EnvDevices, "mlx5_0@"+nd.addr)), append([]string{double.EnvFaults + "=" + nd.faults(), "OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_META_GROUPS=2",
		"OBJ_DRIVE_RESERVE_BYTES=16MiB"}, env...)...)
	nd.cmd.Stdout, nd.cmd.Stderr = log, log
	nd.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := nd.cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	go func() {
		defer close(nd.done)
		nd.cmd.Wait()
	}()
}

// envBinary names another objstore binary for a node.
const envBinary = "E2E_BINARY"

// lookup returns the last value of a variable in env, or fallback.
func lookup(env []string, name, fallback string) string {
	for _, kv := range slices.Backward(env) {
		if value, ok := strings.CutPrefix(kv, name+"="); ok {
			return value
		}
	}
	return fallback
}

func cleanEnv() []string {
	var out []string
	for _, kv := range os.Environ() {
		if !strings.HasPrefix(kv, "OBJ_") && !strings.HasPrefix(kv, "AWS_") {
			out = append(out, kv)
		}
	}
	return out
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

func (c *cluster) ready(nd *node) {
	c.poll("readiness of "+nd.addr, func() error {
		select {
		case <-nd.done:
			c.t.Fatalf("%s ended:\n%s", nd.addr, tail(nd.said()))
		default:
		}
		_, err := httpGet(nd.url() + "/-/ready")
		return err
	})
}

func (c *cluster) stop() {
	clock := patience.Start()
	for _, nd := range c.nodes {
		nd.cmd.Process.Signal(syscall.SIGTERM)
	}
	for _, nd := range c.nodes {
		select {
		case <-nd.done:
			if d := clock.Elapsed(); d > stopWithin {
				c.t.Errorf("%s took %s to stop, expected at most %s", nd.addr, d.Round(time.Millisecond), stopWithin)
			}
		case <-time.After(patience.Limit):
			c.t.Errorf("%s did not stop", nd.addr)
			nd.cmd.Process.Kill()
			<-nd.done
		}
		if c.t.Failed() {
			c.t.Logf("%s:\n%s", nd.addr, tail(nd.said()))
		}
	}
	double.SetFaults(c.fabric)
	for _, nd := range c.nodes { // while it is there the next cluster's node at this address looks at no other
		if err := os.Remove(filepath.Join(c.fabric, nd.faults())); err != nil && !errors.Is(err, fs.ErrNotExist) {
			c.t.Error(err)
		}
	}
}

func tail(s string) string { return s[max(0, len(s)-6000):] }

// poll calls f until it succeeds, as long as there is patience.
func (c *cluster) poll(what string, f func() error) {
	c.t.Helper()
	deadline, tick := time.Now().Add(patience.Limit), time.NewTicker(50*time.Millisecond)
	defer tick.Stop()
	for {
		err := f()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			for _, nd := range c.nodes {
				c.t.Logf("%s:\n%s", nd.addr, tail(nd.said()))
			}
			c.t.Fatalf("waiting for %s: %v", what, err)
		}
		<-tick.C
	}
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
	c.t.Cleanup(func() {
		if err := cl.Close(); err != nil {
			c.t.Error(err)
		}
	})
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
	c.t.Cleanup(func() {
		if err := b.Close(); err != nil {
			c.t.Error(err)
		}
	})
	return b
}

// metric sums a series of one node's metrics.
func (c *cluster) metric(i int, series string) float64 {
	c.t.Helper()
	var text string
	c.poll("metrics of "+c.nodes[i].addr, func() (err error) {
		text, err = httpGet(c.nodes[i].admin() + "/metrics")
		return err
	})
	sum := 0.0
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if bare, _, _ := strings.Cut(name, "{"); name == series || bare == series {
			v, err := strconv.ParseFloat(value, 64)
			if err != nil {
				c.t.Fatal(err)
			}
			sum += v
		}
	}
	return sum
}

func seed(t *testing.T) *rand.ChaCha8 {
	s := rand.Uint64()
	if text := os.Getenv("OBJ_E2E_SEED"); text != "" {
		var err error
		if s, err = strconv.ParseUint(text, 10, 64); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("OBJ_E2E_SEED=%d", s)
	var k [32]byte
	for i := range 8 {
		k[i] = byte(s >> (8 * i))
	}
	return rand.NewChaCha8(k)
}

func random(r io.Reader, n int) []byte {
	b := make([]byte, n)
	io.ReadFull(r, b)
	return b
}
