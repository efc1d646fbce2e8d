package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// The server's default ports, which the nodes of a lan use.
const (
	internodePort = 9002
	gossipPort    = 7946
)

// lanOptions describe a lan.
type lanOptions struct {
	nodes      int
	drives     int      // of each node; default 1
	driveBytes int64    // if not 0, each drive is a tmpfs of this size
	ext4       bool     // each drive is ext4 on a loop device instead, by default of 1 GiB; needs root
	racks      int      // if not 0, the nodes are dealt in turn to racks r1, r2...
	env        []string // settings, after testcluster.Settings
}

// lan is a cluster with one network namespace for each node, so that a test can cut its links. The
// test must begin with testcluster.Isolate. No cut applies to the test's own requests.
type lan struct {
	*cluster // its commands go to n1
	tb       testing.TB
	options  lanOptions
	network  *testcluster.LAN
	servers  testcluster.Cluster
	root     string
	mounts   []string
	all      []*machine // in the order in which they were added
}

// machine is one node of a lan.
type machine struct {
	node
	server *testcluster.Node
	port   *testcluster.Machine
	cuts   []testcluster.Cut // of the packets that it receives
}

// startLAN forms a cluster, and waits until every node says that it is healthy.
func startLAN(tb testing.TB, o lanOptions) *lan {
	tb.Helper()
	network, err := testcluster.NewLAN()
	c := &lan{tb: tb, options: o, network: network, root: tb.TempDir(), cluster: &cluster{bin: testcluster.MustBinary(tb),
		devFile: devFile{AccessKey: "lan-test", SecretKey: "lan-test-secret", Region: "us-east-1"}}}
	c.must(err)
	c.t, _ = tb.(*testing.T)
	tb.Cleanup(network.Close)
	tb.Cleanup(func() { // after all nodes have stopped, also those that are added later
		for _, dir := range c.mounts {
			c.must(syscall.Unmount(dir, syscall.MNT_DETACH))
		}
	})
	c.env = testcluster.Settings(slices.Concat([]string{"OBJ_ROOT_ACCESS_KEY=" + c.AccessKey, "OBJ_ROOT_SECRET_KEY=" + c.SecretKey,
		"OBJ_S3_RDMA=off", "OBJ_DRIVE_SEGMENT_BYTES=4MiB", fmt.Sprint("OBJ_DRIVE_BALLAST_BYTES=", lanBallastBytes)}, o.env)...)
	for i := range o.nodes {
		c.newMachine(fmt.Sprint("n", i+1))
	}
	c.dir = c.all[0].Data[0]
	testcluster.Manage(tb, &c.servers)
	c.must(c.servers.Form(tb.Context(), "--allow-shared-device"))
	c.awaitHealthy()
	return c
}

func (c *lan) must(err error) {
	c.tb.Helper()
	must.Succeed(c.tb, err)
}

// newMachine prepares a machine with empty drives, and starts nothing on it.
func (c *lan) newMachine(name string) *machine {
	c.tb.Helper()
	port, err := c.network.Add()
	c.must(err)
	home := filepath.Join(c.root, fmt.Sprint("machine", len(c.all)+1))
	s := &testcluster.Node{Name: name, Binary: c.bin, Host: port.Host, Prefix: port.Prefix(), Env: slices.Clone(c.env),
		Log: home + "-" + name + ".log"}
	if c.options.racks > 0 {
		s.Env = append(s.Env, fmt.Sprint("OBJ_RACK=r", len(c.all)%c.options.racks+1))
	}
	for d := range max(c.options.drives, 1) {
		dir := filepath.Join(home, fmt.Sprint("d", d+1))
		c.must(os.MkdirAll(dir, 0o700))
		if c.options.ext4 {
			c.makeExt4(dir)
		} else if size := c.options.driveBytes; size > 0 {
			c.must(syscall.Mount("none", dir, "tmpfs", 0, fmt.Sprint("mode=700,size=", size)))
			c.mounts = append(c.mounts, dir)
		}
		s.Dirs = append(s.Dirs, dir)
	}
	m := &machine{server: s, port: port, node: node{Name: name, S3: s.S3(), Admin: s.Admin(), Internode: s.Internode(), Data: s.Dirs}}
	c.all = append(c.all, m)
	c.Nodes = append(c.Nodes, m.node)
	c.servers.Nodes = append(c.servers.Nodes, s)
	return m
}

// join adds a machine's node to the cluster, and waits until it is ready.
func (c *lan) join(m *machine) {
	c.tb.Helper()
	c.joinInPlaceOf(m, "")
}

// joinInPlaceOf is join for a machine that replaces the named node.
func (c *lan) joinInPlaceOf(m *machine, name string) {
	c.tb.Helper()
	c.must(c.servers.Join(c.tb.Context(), m.server, name, "--allow-shared-device"))
	c.await(m.Name+" to be ready", func() error { return m.server.Ready(c.tb.Context()) })
}

// boot starts a machine's node from its folders, and does not wait for it.
func (c *lan) boot(m *machine, flags ...string) {
	c.tb.Helper()
	c.must(m.server.Start(append([]string{"--allow-shared-device", "--existing"}, flags...)...))
}

// shutdown stops a machine's node with SIGTERM.
func (c *lan) shutdown(m *machine) {
	c.tb.Helper()
	c.must(testcluster.StopNodes(syscall.SIGTERM, m.server))
}

// crash kills a machine's node. Call it too after a node has ended by itself, or await fails.
func (m *machine) crash() { m.server.Kill() }

// running returns the machines whose nodes should be running, except for some.
func (c *lan) running(except ...*machine) []*machine {
	return slices.DeleteFunc(slices.Clone(c.all), func(m *machine) bool { return !m.server.Running() || slices.Contains(except, m) })
}

// block adds a cut to the packets that go from one machine to another. Its From is filled in.
func (c *lan) block(from, to *machine, cut testcluster.Cut) {
	c.tb.Helper()
	cut.From = from.port
	to.cuts = append(to.cuts, cut)
	c.must(to.port.Filter(to.cuts...))
}

// cutLink drops all packets between two machines.
func (c *lan) cutLink(a, b *machine) {
	c.tb.Helper()
	c.block(a, b, testcluster.Cut{})
	c.block(b, a, testcluster.Cut{})
}

// partition drops all packets between some machines and all others.
func (c *lan) partition(side ...*machine) {
	c.tb.Helper()
	for _, m := range c.all {
		var cuts []testcluster.Cut
		for _, other := range c.all {
			if slices.Contains(side, m) != slices.Contains(side, other) {
				cuts = append(cuts, testcluster.Cut{From: other.port})
			}
		}
		m.cuts = append(m.cuts, cuts...)
		c.must(m.port.Filter(m.cuts...))
	}
}

// closePort makes a machine refuse what the others send to one port.
func (c *lan) closePort(m *machine, port int) {
	c.tb.Helper()
	for _, other := range c.all {
		if other != m {
			m.cuts = append(m.cuts, testcluster.Cut{From: other.port, Port: port, Reject: true})
		}
	}
	c.must(m.port.Filter(m.cuts...))
}

// heal removes all cuts.
func (c *lan) heal() {
	c.tb.Helper()
	for _, m := range c.all {
		if len(m.cuts) > 0 {
			m.cuts = nil
			c.must(m.port.Filter())
		}
	}
}

// await polls f, and fails at once if a node ends that should be running.
func (c *lan) await(what string, f func() error) {
	c.tb.Helper()
	c.must(c.servers.Await(c.tb.Context(), what, f))
}

// adminClient returns a client of one node's admin API.
func (c *lan) adminClient(via *machine) (*admin.Client, error) {
	return admin.NewClient([]string{via.Admin}, c.AccessKey, c.SecretKey, c.Region)
}

// info asks one node for admin info. It may be called from any goroutine.
func (c *lan) info(ctx context.Context, via *machine) (*admin.Info, error) {
	client, err := c.adminClient(via)
	if err != nil {
		return nil, err
	}
	info, err := client.Info(ctx)
	return &info, err
}

// awaitStatus returns the first admin info of a node that passes check.
func (c *lan) awaitStatus(via *machine, what string, check func(*admin.Info) bool) (info *admin.Info) {
	c.tb.Helper()
	c.await(what+", according to "+via.Name, func() (err error) {
		if info, err = c.info(c.tb.Context(), via); err == nil && !check(info) {
			err = fmt.Errorf("%+v\nwarnings: %q", info.Health, info.Warnings)
		}
		return err
	})
	return info
}

// awaitHealthy waits until each running node has said that the cluster is healthy.
func (c *lan) awaitHealthy() {
	c.tb.Helper()
	for _, m := range c.running() {
		c.awaitStatus(m, "a healthy cluster", func(info *admin.Info) bool { return info.Health.Status == admin.HealthHealthy })
	}
}
