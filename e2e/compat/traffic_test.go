package compat

import (
	"fmt"
	"strings"
)

// checkMixedTraffic expects the traffic of every node, or advice to upgrade it if it runs release 0.1. Every node has served
// a file.
func (c *testCluster) checkMixedTraffic() {
	for _, via := range c.nodes {
		if via.version == release01 {
			via.expectFailure(c.t, "runs an older objstore", "traffic")
			continue
		}
		c.poll("the traffic of a mixed cluster", func() error {
			traffic, err := via.admin.Traffic(c.t.Context())
			if err != nil {
				return err
			}
			for i, n := range c.nodes {
				got := traffic.Nodes[i]
				if (n.version == release01 && !strings.Contains(got.Error, "upgrade")) || (n.version != release01 && (got.ClientHTTP.TotalBytes < fileSize || len(got.Peers) != nodeCount-1)) {
					return fmt.Errorf("%s (%s) has %+v", n.Name, n.version, got)
				}
			}
			return nil
		})
	}
}
