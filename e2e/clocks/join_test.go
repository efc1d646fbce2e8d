package clocks

import (
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
)

// By its own clock, the member would refuse the token, or issue a certificate that has expired.
func TestANodeJoinsThroughAMemberWithAWrongClock(t *testing.T) {
	c := startCluster(t, make([]time.Duration, 3))
	member := c.Nodes[2]
	for offset, text := range map[time.Duration]string{year: "days ahead on node n3", -50 * year: "days behind on node n3"} {
		c.setClock(member, offset)
		c.awaitClockFinding(c.Nodes[0], admin.HealthDegraded, text)
		c.awaitReadiness(c.Nodes[2:3])
		n := c.newNode(0)
		must.Succeed(t, c.Join(t.Context(), n, "", "--join", member.Internode()))
		c.await(n.Name+" to be ready", func() error { return n.Ready(t.Context()) })
	}
}
