package guest

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

const (
	accessKey    = "SOFTROCEACCESSKEY"
	secretKey    = "softroce-secret-key-of-the-test"
	region       = "us-east-1"
	dataRoot     = "/data"         // a file system of its own in each machine
	readyLimit   = 5 * time.Minute // against hangs, as all limits here are: others may keep the machines from their processors
	stopLimit    = 2 * time.Minute
	portsOf      = 10 // between two nodes of a machine
	tailLines    = 40
	poolBytes    = 96 * mib // registered by each node, for shards
	stagingBytes = 16 * mib // and for S3 over RDMA
	unlimitedCap = ""       // no prefix: the node runs with every capability
)

// node is one of the four.
type node struct {
	name    string
	at      *machine
	pid     int
	s3, adm string           // base URLs
	server  testcluster.Node // started by its machine's agent, so its Process stays nil here
}

// cluster is the four nodes: n1 and n2 on machine 1, n3 and n4 on machine 2.
type cluster struct {
	machines []*machine
	nodes    []*node
	env      []string
}

// settings of every node. The machines are 10 to 20 times slower than real ones, and a put waits for all of its shards,
// so that what each transport carried can be told exactly.
func settings() []string {
	env := []string{"OBJ_ROOT_ACCESS_KEY=" + accessKey, "OBJ_ROOT_SECRET_KEY=" + secretKey, "OBJ_META_GROUPS=1", "OBJ_GET_CACHE_BYTES=0",
		"OBJ_META_ELECTION_TIMEOUT=4s", "OBJ_RETRY_DEADLINE=20s", "OBJ_DIAL_TIMEOUT=5s", "OBJ_SHUTDOWN_TIMEOUT=30s", "OBJ_VERIFY_INTERVAL=0", "OBJ_PUT_GRACE=10s", "OBJ_REPAIR_AGE=1h", "OBJ_HEDGE_AFTER=10s",
		"OBJ_META_CACHE_BYTES=8MiB", "OBJ_DRIVE_BALLAST_BYTES=16MiB", "OBJ_MEMORY_LIMIT_BYTES=256MiB",
		"OBJ_ADMIN_RUNTIME=off",
		"OBJ_SHARD_TLS=off", // what goes by TCP: encryption is 100 times slower there
		"GOMAXPROCS=1"}      // two nodes share one processor; waking threads costs more there than it gains
	return append(env, transportSettings()...)
}

// transportSettings choose the transport.
func transportSettings() []string {
	if rdma() {
		return []string{"OBJ_RDMA_INTERNODE=on", fmt.Sprintf("OBJ_RDMA_POOL_BYTES=%d", poolBytes), fmt.Sprintf("OBJ_S3_RDMA_BUFFER_BYTES=%d", stagingBytes)}
	}
	return nil
}

func newCluster(t *testing.T) *cluster {
	c := &cluster{machines: []*machine{newMachine("1"), newMachine("2")}, env: settings()}
	for i := range 4 {
		m := c.machines[i/2]
		name := fmt.Sprintf("n%d", i+1)
		n := &node{name: name, at: m, server: m.server(name, 9000+i%2*portsOf, filepath.Join(dataRoot, name))}
		n.s3, n.adm = n.server.S3(), n.server.Admin()
		c.nodes = append(c.nodes, n)
	}
	for _, m := range c.machines {
		m.reach(t)
		m.must(t, "mkfs.ext4 -q -E lazy_itable_init=1 /dev/vda && mkdir -p "+dataRoot+" && mount -o noatime /dev/vda "+dataRoot)
	}
	return c
}

// server describes a node that listens on the machine's control link.
func (m *machine) server(name string, port int, dir string) testcluster.Node {
	return testcluster.Node{Name: name, Binary: os.Getenv(binaryEnv), Host: controlHost(m.name), Port: port,
		Dirs: []string{dir}, Log: filepath.Join(outFolder, name+".log")}
}

// start starts the node. prefix is a command in front of the server's, such as one that takes capabilities away.
func (c *cluster) start(n *node, prefix string, args ...string) error {
	server := n.server
	server.Prefix, server.Env = strings.Fields(prefix), c.env
	rep, err := n.at.ask("/start", order{Node: &server, Argv: args})
	n.pid = rep.PID
	return err
}

// form starts all four, each but the first with a token of its own, and waits until they are one cluster.
func (c *cluster) form(t *testing.T) {
	t.Helper()
	begin := time.Now()
	first := c.nodes[0]
	if err := c.start(first, unlimitedCap, "--bootstrap-expect", fmt.Sprint(len(c.nodes))); err != nil {
		t.Fatal(err)
	}
	c.waitToken(t, c.nodes[1])
	err := all(c.nodes[1:], func(n *node) error {
		if n != c.nodes[1] {
			if err := c.token(n); err != nil {
				return err
			}
		}
		return c.start(n, unlimitedCap, "--join", first.server.Internode(), "--token-file", tokenFile(n))
	})
	if err != nil {
		t.Fatal(err)
	}
	c.waitReady(t, c.nodes...)
	t.Logf("the cluster formed within %s", time.Since(begin).Round(time.Millisecond))
}

// waitToken waits until the first node gives a token.
func (c *cluster) waitToken(t *testing.T, n *node) {
	t.Helper()
	first := c.nodes[0]
	testwait.AwaitWithin(t, readyLimit, "a token", func() error {
		if !first.alive() {
			t.Fatalf("%s ended:\n%s", first.name, first.tail())
		}
		return c.token(n)
	})
}

// token asks the first node for a token that n joins with.
func (c *cluster) token(n *node) error {
	line := fmt.Sprintf("%s cluster token --endpoint %s > %s", os.Getenv(binaryEnv), c.nodes[0].adm, tokenFile(n))
	_, err := c.nodes[0].at.shell(line, credentials()...)
	return err
}

func tokenFile(n *node) string { return filepath.Join(outFolder, "token."+n.name) }

func credentials() []string {
	return []string{"AWS_ACCESS_KEY_ID=" + accessKey, "AWS_SECRET_ACCESS_KEY=" + secretKey}
}

func (n *node) alive() bool {
	rep, err := n.at.ask("/look", order{PID: n.pid})
	return err == nil && rep.Alive
}

// tail is the end of the node's log.
func (n *node) tail() string {
	b, err := os.ReadFile(n.server.Log)
	if err != nil {
		return err.Error()
	}
	var kept []string // gossip on an overloaded machine drowns everything else
	for _, line := range strings.Split(string(b), "\n") {
		if !strings.Contains(line, "component=gossip") {
			kept = append(kept, line)
		}
	}
	return strings.Join(kept[max(0, len(kept)-tailLines):], "\n")
}

// waitReady waits until each of the nodes says that it is.
func (c *cluster) waitReady(t *testing.T, nodes ...*node) {
	t.Helper()
	err := all(nodes, func(n *node) error {
		err := testwait.Retry(readyLimit, func() error {
			if !n.alive() {
				return nil
			}
			return n.server.Ready(t.Context())
		})
		switch {
		case err != nil:
			return fmt.Errorf("waiting %s for %s to be ready: %w", readyLimit, n.name, err)
		case !n.alive():
			return fmt.Errorf("%s ended:\n%s", n.name, n.tail())
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
}

func (n *node) signal(sig syscall.Signal) error {
	_, err := n.at.ask("/signal", order{PID: n.pid, Sig: int(sig)})
	return err
}

// end sends a signal and waits until the process is gone.
func (n *node) end(sig syscall.Signal) error {
	if err := n.signal(sig); err != nil {
		return err
	}
	return testwait.Retry(stopLimit, func() error {
		if n.alive() {
			return fmt.Errorf("%s has not ended after signal %d", n.name, sig)
		}
		return nil
	})
}

// stop ends every node in order.
func (c *cluster) stop(t *testing.T) {
	err := all(c.nodes, func(n *node) error {
		if !n.alive() {
			return nil
		}
		return n.end(syscall.SIGTERM)
	})
	if err != nil {
		t.Errorf("the cluster did not stop in order: %v", err)
	}
}
