package s3rdma

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

// startRoutedRails starts four nodes whose rails share no subnet. The first node has a route to the
// others on each port, at different metrics. Its second port also has a lower address without a route.
func startRoutedRails(t *testing.T) *railCluster {
	t.Helper()
	c := &railCluster{body: random(testrand.Stream(t), 4<<20),
		cluster: &cluster{t: t, fabric: needDevice(t), dir: t.TempDir(), bin: testcluster.MustBinary(t)}}
	c.network(4)
	var commands []string
	for i, address := range []string{"10.81.1.1", "10.82.1.1", "10.70.1.1"} {
		commands = append(commands, fmt.Sprintf("link add rail%d type veth peer name switch%[1]d\nlink set rail%[1]d up\nlink set switch%[1]d up\n"+
			"address add %s/24 dev rail%[1]d", i, address))
	}
	commands = append(commands, "route add 10.80.0.0/12 via 10.81.1.254 metric 101", "route add 10.80.0.0/12 via 10.82.1.254 metric 102")
	args := c.inside("ip", "-batch", "-")
	ip := exec.Command(args[0], args[1:]...)
	ip.Stdin = strings.NewReader(strings.Join(commands, "\n") + "\n")
	testcluster.MustRun(t, ip)
	c.startNodes(4, func(i int) []string {
		if i == 0 {
			return railEnv("mlx5_0@10.81.1.1/firmware,mlx5_1@10.70.1.1+10.82.1.1/firmware")
		}
		return railEnv(fmt.Sprintf("mlx5_0@10.81.%d.1/firmware,mlx5_1@10.82.%[1]d.1/firmware", i+1))
	})
	c.bucket(c.client(0, func(cfg *client.Config) { cfg.HTTPOnly = true }), "bucket")
	c.waitRails(2)
	for i := range c.nodes {
		c.poll("the first object", func() error { return c.roundTrip(i) })
	}
	return c
}

// maxBursts limits the traffic of one wait, because each burst stores 64 MiB.
const maxBursts = 25

// burstUntil runs bursts until check succeeds.
func (c *railCluster) burstUntil(what string, check func() error) {
	c.t.Helper()
	var err error
	for range maxBursts {
		c.burst()
		if err = check(); err == nil {
			return
		}
	}
	c.t.Fatalf("%s, after %d bursts: %v", what, maxBursts, err)
}

// awaitFirstNodeUses runs PUTs and GETs until the first node has read and served shards at exactly these addresses.
func (c *railCluster) awaitFirstNodeUses(addresses ...string) {
	c.t.Helper()
	c.earlier += len(c.shardReads())
	c.burstUntil("shards on "+strings.Join(addresses, " and "), func() error {
		read, served := map[string]bool{}, map[string]bool{}
		for _, a := range c.shardReads() {
			read[a.Requester.GID.Unmap().String()], served[a.Responder.GID.Unmap().String()] = true, true
		}
		for _, used := range []map[string]bool{read, served} {
			maps.DeleteFunc(used, func(address string, _ bool) bool { return !strings.HasSuffix(address, ".1.1") })
			if got := slices.Sorted(maps.Keys(used)); !slices.Equal(got, addresses) {
				return fmt.Errorf("the node used %v", got)
			}
		}
		return nil
	})
}

// awaitBadPaths runs PUTs and GETs until admin info gives a reason for each path that is bad, and shows all others as ready.
// The node that only offered on a silent path learns of it from a handshake that times out, which may be after the last burst.
func (c *railCluster) awaitBadPaths(bad func(from, to uint32, rail string) bool) {
	c.t.Helper()
	args := c.inside(c.bin, "admin", "info", "--json", "--dir", c.nodes[0].dir)
	bursts := 0
	c.poll("the state of the paths", func() error {
		if bursts < maxBursts {
			bursts++
			c.burst()
		}
		out, err := exec.Command(args[0], args[1:]...).Output()
		if err != nil {
			return err
		}
		var info admin.Info
		if err := json.Unmarshal(out, &info); err != nil || len(info.RDMA) != len(c.nodes) {
			return errors.Join(err, fmt.Errorf("%d nodes answered", len(info.RDMA)))
		}
		for _, n := range info.RDMA {
			for _, p := range n.Peers {
				if want := bad(n.Node, p.Node, p.Rail); want != (p.State != "ready") || want != (p.Why != "") {
					return fmt.Errorf("node %d: %+v", n.Node, p)
				}
			}
		}
		return nil
	})
}

func TestShardsUseEveryRoutedRailAndAvoidSilentOnes(t *testing.T) {
	c := startRoutedRails(t)
	c.awaitFirstNodeUses("10.81.1.1", "10.82.1.1")

	// The first node, which founded the cluster, loses the port with the better route.
	c.nodeFaults(0, "blackhole any 0 -1 mlx5_0")
	c.awaitBadPaths(func(from, to uint32, rail string) bool { return (from == 1 || to == 1) && rail == "mlx5_0:1" })
	const offers = `objstore_rdma_offers_total{rail="mlx5_0:1"}`
	before := c.metric(0, offers)
	c.awaitFirstNodeUses("10.82.1.1")
	if n := c.metric(0, offers) - before; n != 0 {
		t.Errorf("%v shards were offered on the silent rail", n)
	}

	c.nodeFaults(0, "blackhole any 0 -1")
	c.awaitBadPaths(func(from, to uint32, _ string) bool { return from == 1 || to == 1 })

	c.nodeFaults(0)
	c.waitRails(2)
	c.awaitFirstNodeUses("10.81.1.1", "10.82.1.1")
}
