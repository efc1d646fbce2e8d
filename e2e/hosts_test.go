package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/patience"
)

// hosts is a cluster of `objstore server` processes, each on a loopback address that the test chooses.
type hosts struct {
	*cluster
	port int // the first of each host's four ports
	all  []*host
}

// host is one node of hosts, with two data folders.
type host struct {
	*node // its element of cluster.Nodes
	log   *lockedBuffer
	cmd   *exec.Cmd
	ended chan struct{}
}

// newHosts prepares four nodes and starts none.
func newHosts(t *testing.T) *hosts {
	if testing.Short() {
		t.Skip("runs four processes")
	}
	bin, err := buildOnce()
	if err != nil {
		t.Fatal(err)
	}
	c := &hosts{port: freeBasePort(t), cluster: &cluster{t: t, bin: bin,
		devFile: devFile{AccessKey: "hosts-test", SecretKey: "hosts-test-secret", Region: "us-east-1", Nodes: make([]node, 4)}}}
	c.env = []string{"OBJ_ROOT_ACCESS_KEY=" + c.AccessKey, "OBJ_ROOT_SECRET_KEY=" + c.SecretKey, "OBJ_S3_RDMA=off", "OBJ_META_GROUPS=2",
		"OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_DRIVE_BALLAST_BYTES=4KiB", "OBJ_DRIVE_RESERVE_BYTES=1MiB", "OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}
	for i := range c.Nodes {
		c.Nodes[i] = node{Name: fmt.Sprint("n", i+1), Data: []string{t.TempDir(), t.TempDir()}}
		c.all = append(c.all, &host{node: &c.Nodes[i]})
	}
	c.dir = c.Nodes[0].Data[0] // admin commands find the endpoint and the root credential there
	t.Cleanup(func() {
		for _, h := range c.all {
			if h.kill(); t.Failed() && h.log != nil {
				t.Logf("%s:\n%s", h.Name, tail([]byte(h.log.String()), 4000))
			}
		}
	})
	return c
}

// address returns one of the four listen addresses on 127.0.0.ip.
func (c *hosts) address(ip, listener int) string {
	return fmt.Sprintf("127.0.0.%d:%d", ip, c.port+listener)
}

func (c *hosts) internode(ip int) string { return c.address(ip, 2) }

// launch starts a node on 127.0.0.ip.
func (c *hosts) launch(h *host, ip int, flags ...string) {
	c.t.Helper()
	h.S3, h.Admin, h.Internode = "http://"+c.address(ip, 0), "http://"+c.address(ip, 1), c.internode(ip)
	args := append([]string{"server", "--allow-shared-device", "--name", h.Name, "--s3", c.address(ip, 0), "--admin", c.address(ip, 1),
		"--internode", h.Internode, "--gossip", c.address(ip, 3)}, flags...)
	cmd, ended := exec.Command(c.bin, append(args, h.Data...)...), make(chan struct{})
	h.log = &lockedBuffer{}
	cmd.Env, cmd.Stdout, cmd.Stderr = append(cleanEnv(), c.env...), h.log, h.log
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		c.t.Fatal(err)
	}
	h.cmd, h.ended = cmd, ended
	go func() {
		_ = cmd.Wait() // tests read the log
		close(ended)
	}()
}

func (h *host) kill() {
	if h.cmd != nil {
		_ = h.cmd.Process.Kill() // it may have ended
		<-h.ended
		h.cmd = nil
	}
}

// await polls f, and fails at once if a node ends meanwhile.
func (c *hosts) await(what string, f func() error) {
	c.t.Helper()
	poll(c.t, time.Now().Add(patience.Limit), what, func() error {
		for _, h := range c.all {
			select {
			case <-h.ended:
				if h.cmd != nil {
					c.t.Fatalf("waiting for %s: %s ended: %s", what, h.Name, h.cmd.ProcessState)
				}
			default:
			}
		}
		return f()
	})
}

func (c *hosts) awaitLog(h *host, text string) {
	c.t.Helper()
	c.await(fmt.Sprintf("%s to log %q", h.Name, text), func() error {
		if !strings.Contains(h.log.String(), text) {
			return errors.New("it has not")
		}
		return nil
	})
}

// awaitExit waits for a node to end by itself with this text in its log.
func (c *hosts) awaitExit(h *host, text string) {
	c.t.Helper()
	select {
	case <-h.ended:
	case <-time.After(patience.Limit):
	}
	if h.kill(); !strings.Contains(h.log.String(), text) {
		c.t.Fatalf("%s did not end with %q", h.Name, text)
	}
}

// awaitServing waits until every node is ready and sees exactly the four nodes, alive and at their addresses.
// It returns their numbers.
func (c *hosts) awaitServing() (ids []int) {
	c.t.Helper()
	client := http.Client{Timeout: patience.Limit}
	for _, h := range c.all {
		c.await(h.Name+" to serve", func() error {
			resp, err := client.Get(h.S3 + "/-/ready")
			if err != nil {
				return err
			}
			if resp.Body.Close(); resp.StatusCode != http.StatusOK {
				return errors.New(resp.Status)
			}
			ids, err = c.members(h)
			return err
		})
	}
	return ids
}

func (c *hosts) members(via *host) (ids []int, err error) {
	client, err := admin.NewClient([]string{via.Admin}, c.AccessKey, c.SecretKey, c.Region)
	if err != nil {
		return nil, err
	}
	info, err := client.Info(c.t.Context())
	if err != nil {
		return nil, err
	}
	for _, h := range c.all {
		for _, m := range info.Nodes {
			if m.Name == h.Name && m.State == "alive" && m.Internode == h.Internode {
				ids = append(ids, int(m.ID))
			}
		}
	}
	if len(ids) != len(c.all) || len(info.Nodes) != len(c.all) {
		return nil, fmt.Errorf("the members are %+v", info.Nodes)
	}
	return ids, nil
}

// token returns a file with a new join token.
func (c *hosts) token(flags ...string) string {
	c.t.Helper()
	file := filepath.Join(c.t.TempDir(), "token")
	c.await("a token", func() error {
		out, err := c.try(append([]string{"cluster", "token", "--dir", c.dir}, flags...)...)
		return errors.Join(err, os.WriteFile(file, out, 0o600))
	})
	return file
}

// interrupt makes a first start end while it writes a file in the node's second folder, as a kill at that point would.
func (c *hosts) interrupt(h *host, file string, ip int, flags ...string) {
	c.t.Helper()
	temp := filepath.Join(h.Data[1], file+".tmp")
	if err := os.MkdirAll(filepath.Join(temp, "obstacle"), 0o700); err != nil {
		c.t.Fatal(err)
	}
	c.launch(h, ip, flags...)
	c.awaitExit(h, temp)
	if err := os.RemoveAll(temp); err != nil {
		c.t.Fatal(err)
	}
}

// verify writes more objects and reads all of them through every node. Every shard must be there.
func (c *hosts) verify(s *stored, prefix string) {
	c.t.Helper()
	for i, size := range []int{1 << 10, 100 << 10, 3 << 20} {
		key := fmt.Sprintf("%s-%d", prefix, i)
		s.want[key] = rawBody(key, size)
		if a := s.rc.settled(c.t, c.Nodes[i+1].S3, "PUT", s.bucket, key, s.want[key]); a.status != http.StatusOK {
			c.t.Fatalf("put %s: %d: %s", key, a.status, a.body)
		}
	}
	for key, body := range s.want {
		if len(body) > 8<<10 {
			c.await("the shards of "+key, func() error { return c.allOK(s.bucket, key) })
		}
	}
	for _, n := range c.Nodes {
		s.read(n)
	}
}
