package compat

import (
	"fmt"
	"os/exec"
	"syscall"
	"testing"

	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// Addresses change during an upgrade, and the last release must still follow group 0 afterwards.
func TestAddressesChangeDuringAnUpgradeOverRDMA(t *testing.T) {
	testcluster.Soak(t)
	lib, fabric := t.TempDir(), t.TempDir()
	must.Succeed(t, double.Build(lib))
	c := newCluster(t)
	env := c.nodes[0].Env
	move := func(n *node, host int) { // to another machine, with another RDMA address
		rail := fmt.Sprintf("10.78.0.%d", host)
		testcluster.MustRun(t, exec.Command("ip", "address", "replace", rail+"/24", "dev", "lo"))
		n.Env = append(double.Env(env[:len(env):len(env)], lib, fabric, "mlx5_0@"+rail),
			"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_POOL_BYTES=64MiB", "OBJ_RDMA_TRAFFIC_CLASS=0")
		n.setHost(t, host)
	}
	for i, n := range c.nodes {
		move(n, 1+i)
	}
	c.bootstrap(previous, current, current, current)
	c.awaitHealthy()
	m := manifest{}
	m.writer(t, c.nodes[0], bucketName(0)).writeBasic("before/")

	c.stop(syscall.SIGTERM, c.nodes...)
	for i, n := range c.nodes {
		move(n, 11+i)
		c.start(n, current, "--existing", "--join", c.nodes[0].Host)
	}
	c.awaitReady()
	c.awaitHealthy()
	c.awaitRDMA(m, fabric)

	c.stop(syscall.SIGTERM, c.nodes[1], c.nodes[2]) // the other two keep running, and must pair their rails anew
	move(c.nodes[1], 13)
	move(c.nodes[2], 12)
	c.restart(current, c.nodes[1], c.nodes[2])
	c.awaitHealthy()
	c.awaitRDMA(m, fabric)

	c.stop(syscall.SIGTERM, c.nodes[3])
	c.restart(previous, c.nodes[3])
	c.awaitHealthy()
	c.compareReplicas()
	m.verify(t, c.nodes[3])
}
