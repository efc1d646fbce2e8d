package dns

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

const (
	accessKey = "dns-test"
	secretKey = "dns-test-secret"

	// These are options of resolv.conf. By default, the resolver waits 5 s for each server, twice.
	defaultTimeouts = "timeout:5 attempts:2"
	shortTimeouts   = "timeout:1 attempts:1"
	// The name servers run in the test's process, which may stall for longer than one timeout.
	repeatedQueries = "timeout:1 attempts:5"
)

// cluster is nodes that use a host name in all their flags. The test itself uses their IP addresses.
type cluster struct {
	t       *testing.T
	dns     *nameServers
	servers testcluster.Cluster
	nodes   []*node
	client  testclient.Client
}

type node struct {
	*testcluster.Node
	ip string
}

func (n *node) url(port, path string) string { return "http://" + net.JoinHostPort(n.ip, port) + path }

// newCluster publishes the names n1.test, n2.test and so on, and starts no node.
func newCluster(t *testing.T, nodes int, options string) *cluster {
	c := &cluster{t: t, dns: startNameServers(t, options), client: testclient.Client{AccessKey: accessKey, SecretKey: secretKey,
		HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}}
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		n := &node{ip: fmt.Sprint("127.0.1.", i+1), Node: &testcluster.Node{Name: name, Binary: testcluster.MustBinary(t), Host: name + ".test",
			Dirs: []string{filepath.Join(t.TempDir(), "drive")},
			Env: testcluster.Settings("OBJ_ROOT_ACCESS_KEY="+accessKey, "OBJ_ROOT_SECRET_KEY="+secretKey, "OBJ_S3_RDMA=off",
				"OBJ_DRIVE_SEGMENT_BYTES=4MiB", "OBJ_DRIVE_BALLAST_BYTES=4KiB")}}
		c.dns.publish(n.Host, n.ip)
		c.nodes = append(c.nodes, n)
		c.servers.Nodes = append(c.servers.Nodes, n.Node)
	}
	testcluster.Manage(t, &c.servers)
	return c
}

// form starts all nodes, and creates a bucket.
func (c *cluster) form() {
	must.Succeed(c.t, c.servers.Form(c.t.Context(), "--allow-shared-device"))
	c.awaitHealthy()
	must.Succeed(c.t, c.request(c.t.Context(), http.MethodPut, c.nodes[0].url("9000", "/bucket"), nil, nil))
}

func (c *cluster) stop(n *node) {
	c.t.Helper()
	must.Succeed(c.t, testcluster.StopNodes(syscall.SIGTERM, n.Node))
}

// start starts a node again, and waits until it is ready.
func (c *cluster) start(n *node, flags ...string) {
	c.t.Helper()
	must.Succeed(c.t, n.Start(append(flags, "--existing")...))
	c.await(n.Name+" to be ready", func() error { return c.ready(n) })
}

func (c *cluster) ready(n *node) error {
	return c.request(c.t.Context(), http.MethodGet, n.url("9000", "/-/ready"), nil, nil)
}

// wantRefusal starts a node, which must exit with the text in its log.
func (c *cluster) wantRefusal(n *node, text string, flags ...string) {
	c.t.Helper()
	must.Succeed(c.t, n.Start(append(flags, "--existing")...))
	must.Succeed(c.t, n.Process.Wait())
	n.Kill()
	if out := n.Process.Output(); !strings.Contains(out, text) {
		c.t.Fatalf("%s did not end with %q:\n%s", n.Name, text, out)
	}
}

// giveHostsFile makes a node's next starts see an /etc/hosts that lists the given nodes.
func (c *cluster) giveHostsFile(n *node, listed ...*node) {
	var hosts strings.Builder
	for _, l := range listed {
		fmt.Fprintln(&hosts, l.ip, l.Host)
	}
	n.Prefix = []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, must.TempFile(c.t, hosts.String())}
}

func (c *cluster) await(what string, try func() error) {
	c.t.Helper()
	must.Succeed(c.t, c.servers.Await(c.t.Context(), what, try))
}

// awaitStatus returns the first status of a node that passes check.
func (c *cluster) awaitStatus(via *node, what string, check func(admin.Health) bool) (health admin.Health) {
	c.t.Helper()
	client, err := admin.NewClient([]string{via.url("9001", "")}, accessKey, secretKey, "us-east-1")
	must.Succeed(c.t, err)
	c.await(what+", according to "+via.Name, func() error {
		info, err := client.Info(c.t.Context())
		if health = info.Health; err == nil && !check(health) {
			err = fmt.Errorf("%s: %s %q", health.Status, health.Summary, info.Warnings)
		}
		return err
	})
	return health
}

func (c *cluster) awaitHealthy() {
	c.t.Helper()
	for _, n := range c.nodes {
		c.awaitStatus(n, "a healthy cluster", func(h admin.Health) bool { return h.Status == admin.HealthHealthy })
	}
}

// awaitNotice waits until a healthy cluster warns about DNS with the given cause, or not at all if that is empty.
func (c *cluster) awaitNotice(cause string) {
	c.t.Helper()
	c.awaitStatus(c.nodes[0], fmt.Sprintf("the DNS notice %q", cause), func(h admin.Health) bool {
		warns := slices.ContainsFunc(h.All(), func(f admin.Finding) bool { return f.Kind == admin.KindDNS && strings.Contains(f.Text, cause) })
		return h.Status == admin.HealthHealthy && warns == (cause != "")
	})
}

// request sends one request, which must succeed without a retry. If want is not nil, that must be the response.
func (c *cluster) request(ctx context.Context, method, url string, body, want []byte) error {
	response, err := c.client.Do(ctx, method, url, body)
	if err == nil && (response.Status != http.StatusOK || (want != nil && !bytes.Equal(response.Body, want))) {
		err = fmt.Errorf("%s %s: %d %.300q", method, url, response.Status, response.Body)
	}
	return err
}

// roundTrip writes an object that has shards, and reads it back.
func (c *cluster) roundTrip(via *node, key string) error {
	url, body := via.url("9000", "/bucket/"+key), bytes.Repeat([]byte(key), 300_000/len(key))
	return cmp.Or(c.request(c.t.Context(), http.MethodPut, url, body, nil), c.request(c.t.Context(), http.MethodGet, url, nil, body))
}

// burst sends so many requests at once that the nodes need more connections to each other.
func (c *cluster) burst() {
	c.t.Helper()
	var requests errgroup.Group
	for i := range 48 {
		requests.Go(func() error { return c.roundTrip(c.nodes[i%len(c.nodes)], fmt.Sprint("burst", i)) })
	}
	must.Succeed(c.t, requests.Wait())
}

// restartUnderLoad restarts a node, while requests through the others must succeed.
func (c *cluster) restartUnderLoad(n *node) {
	c.t.Helper()
	others := slices.DeleteFunc(slices.Clone(c.nodes), func(other *node) bool { return other == n })
	c.stop(n)
	must.Succeed(c.t, n.Start("--existing"))
	turn := 0
	c.await(n.Name+" to be ready", func() error {
		turn++
		must.Succeed(c.t, c.roundTrip(others[turn%len(others)], "load"))
		return c.ready(n)
	})
}

var brokenLink = regexp.MustCompile(`link to a node changed.* node=(\d+) .*state=(unreachable|relayed).*`)

// watchLinks returns a function that fails the test if a node has since logged a broken link, except
// to the nodes that were restarted.
func (c *cluster) watchLinks() (check func(restarted ...*node)) {
	logged := map[*testcluster.Process]int{}
	for _, n := range c.nodes {
		logged[n.Process] = len(n.Process.Output())
	}
	return func(restarted ...*node) {
		c.t.Helper()
		for _, n := range c.nodes {
			for _, line := range brokenLink.FindAllStringSubmatch(n.Process.Output()[logged[n.Process]:], -1) {
				if !slices.ContainsFunc(restarted, func(r *node) bool { return r.number() == line[1] }) {
					c.t.Errorf("%s: %s", n.Name, line[0])
				}
			}
		}
	}
}

var ownNumber = regexp.MustCompile(`\bnode"? id=(\d+)`)

// number returns the node's number in the cluster, which depends on the order of the joins.
func (n *node) number() string { return ownNumber.FindStringSubmatch(n.Process.Output())[1] }

func (c *cluster) awaitLog(n *node, text string) {
	c.t.Helper()
	c.await(n.Name+"'s log", func() error {
		if !strings.Contains(n.Process.Output(), text) {
			return fmt.Errorf("it lacks %q", text)
		}
		return nil
	})
}
