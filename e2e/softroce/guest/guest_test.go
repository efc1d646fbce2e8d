package guest

import (
	"os"
	"testing"
)

// TestTwoMachines forms the cluster once and shows everything on it, one thing after the other.
func TestTwoMachines(t *testing.T) {
	needMachine(t)
	c := newCluster(t)
	t.Cleanup(func() {
		c.stop(t)
		if t.Failed() {
			for _, n := range c.nodes {
				t.Logf("%s:\n%s", n.server.Log, n.tail())
			}
		}
	})
	idle := c.devices(t)
	if rdma() {
		t.Run("starts that are refused", func(t *testing.T) { testRefusals(t, c) })
	}
	c.form(t)
	if err := newClient().makeBucket(c.nodes[0]); err != nil {
		t.Fatal(err)
	}
	t.Logf("transport %s, binary %s", map[bool]string{true: "rdma", false: "tcp (rehearsal)"}[rdma()], os.Getenv(binaryEnv))
	t.Run("each size goes by its transport", func(t *testing.T) { testSizes(t, c) })
	t.Run("a slow upload", func(t *testing.T) { testSlowUpload(t, c) })
	t.Run("speedtest", func(t *testing.T) { testSpeedtest(t, c) })
	b := newBase(t, c)
	for _, f := range faults() {
		t.Run(f.name, func(t *testing.T) { b.run(t, &f) })
	}
	if rdma() {
		t.Run("require", func(t *testing.T) { testRequire(t, b) })
	}
	t.Run("nothing is left when all have stopped", func(t *testing.T) {
		c.stop(t)
		if d := c.devices(t); d.qps != idle.qps || d.mrs != idle.mrs {
			t.Errorf("%d queue pairs and %d memory regions are left, before the start there were %d and %d", d.qps, d.mrs, idle.qps, idle.mrs)
		}
	})
}
