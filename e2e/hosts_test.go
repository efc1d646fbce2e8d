package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
)

// hosts is a cluster of `objstore server` processes, each on a loopback address that the test chooses.
type hosts struct {
	*cluster
	network *testcluster.Network
	port    int // the first of each host's four ports
	servers testcluster.Cluster
	all     []*host
}

// host is one node of hosts, with two data folders.
type host struct {
	*node  // its element of cluster.Nodes
	server *testcluster.Node
}

// newHosts prepares four nodes and starts none.
func newHosts(t *testing.T) *hosts {
	c := &hosts{network: testcluster.MustReserve(t), port: testcluster.BasePort, cluster: &cluster{t: t, bin: testcluster.MustBinary(t),
		devFile: devFile{AccessKey: "hosts-test", SecretKey: "hosts-test-secret", Region: "us-east-1", Nodes: make([]node, 4)}}}
	c.env = []string{"OBJ_ROOT_ACCESS_KEY=" + c.AccessKey, "OBJ_ROOT_SECRET_KEY=" + c.SecretKey, "OBJ_S3_RDMA=off", "OBJ_META_GROUPS=2", "OBJ_GET_CACHE_BYTES=0",
		"OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_DRIVE_BALLAST_BYTES=4KiB", "OBJ_DRIVE_RESERVE_BYTES=1MiB", "OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}
	for i := range c.Nodes {
		c.Nodes[i] = node{Name: fmt.Sprint("n", i+1), Data: []string{t.TempDir(), t.TempDir()}}
		server := &testcluster.Node{Name: c.Nodes[i].Name, Binary: c.bin, Log: filepath.Join(t.TempDir(), c.Nodes[i].Name)}
		c.all, c.servers.Nodes = append(c.all, &host{&c.Nodes[i], server}), append(c.servers.Nodes, server)
	}
	c.dir = c.Nodes[0].Data[0] // admin commands find the endpoint and the root credential there
	testcluster.Manage(t, &c.servers)
	t.Cleanup(func() {
		for _, h := range c.all {
			h.kill()
		}
	})
	return c
}

// address returns one of the four listen addresses on the host ip of the cluster's network.
func (c *hosts) address(ip, listener int) string {
	return fmt.Sprintf("%s:%d", c.network.Host(ip), c.port+listener)
}

func (c *hosts) internode(ip int) string { return c.address(ip, 2) }

// launch starts a node on the host ip.
func (c *hosts) launch(h *host, ip int, flags ...string) {
	c.t.Helper()
	s := h.server
	s.Host = c.network.Host(ip)
	s.Port = c.port
	s.Dirs = h.Data
	s.Env = c.env
	h.S3 = s.S3()
	h.Admin = s.Admin()
	h.Internode = s.Internode()
	must.Succeed(c.t, s.Start(append([]string{"--allow-shared-device"}, flags...)...))
}

func (h *host) kill() { h.server.Kill() }

// output is what the node has logged since its last start.
func (h *host) output() string { return h.server.Process.Output() }

// await polls f, and fails at once if a node ends meanwhile.
func (c *hosts) await(what string, f func() error) {
	c.t.Helper()
	must.Succeed(c.t, c.servers.Await(c.t.Context(), what, f))
}

func (c *hosts) awaitLog(h *host, text string) {
	c.t.Helper()
	c.await(fmt.Sprintf("%s to log %q", h.Name, text), func() error {
		if !strings.Contains(h.output(), text) {
			return errors.New("it has not")
		}
		return nil
	})
}

// awaitExit waits for a node to end by itself with this text in its log.
func (c *hosts) awaitExit(h *host, text string) {
	c.t.Helper()
	must.Succeed(c.t, h.server.Process.Wait())
	h.kill()
	if !strings.Contains(h.output(), text) {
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
			resp.Body.Close()
			if resp.StatusCode != http.StatusOK {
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
	must.Succeed(c.t, os.MkdirAll(filepath.Join(temp, "obstacle"), 0o700))
	c.launch(h, ip, flags...)
	c.awaitExit(h, temp)
	must.Succeed(c.t, os.RemoveAll(temp))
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
