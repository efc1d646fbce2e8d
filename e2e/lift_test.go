package e2e

import (
	"strconv"
	"testing"

	"objstore/internal/test/testcluster"
)

// A restarted node learns of a fence before it has registered. After a crash, it also replays fences that were lifted since.
func TestALiftedFenceStaysLiftedAroundRestarts(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s", "OBJ_VERIFY_INTERVAL=0"}})
	s := newStored(t, c, "lifted")
	data := c.node("n2").Data[0]
	id := strconv.Itoa(c.waitDrive(t, data, "active"))

	for round := range testcluster.SoakSize(1, 3) {
		c.run("admin", "drive", "fence", id, "--dir", c.dir)
		c.kill("n2")
		c.startNode("n2")
		c.run("admin", "drive", "lift", id, "--dir", c.dir)
		s.put("lifted-" + strconv.Itoa(round))
		c.waitDrive(t, data, "active")

		c.kill("n2")
		c.startNode("n2")
		s.put("restarted-" + strconv.Itoa(round))
		c.waitDrive(t, data, "active")
	}
	s.whole()
}
