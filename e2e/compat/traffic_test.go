package compat

import "fmt"

// checkMixedTraffic expects the traffic and the busiest callers of every node, through every node.
// Each has served a file.
func (c *testCluster) checkMixedTraffic() {
	for _, via := range c.nodes {
		c.poll("the traffic of a mixed cluster", func() error {
			traffic, err := via.admin.Traffic(c.t.Context())
			if err != nil {
				return err
			}
			for i, n := range c.nodes {
				if got := traffic.Nodes[i]; got.ClientHTTP.TotalBytes < fileSize || len(got.Peers) != nodeCount-1 {
					return fmt.Errorf("%s (%s) has %+v", n.Name, n.version, got)
				}
			}
			return nil
		})
		c.poll("the busiest callers of a mixed cluster", func() error {
			top, err := via.admin.TopRequests(c.t.Context())
			if err == nil && len(top.Missing) > 0 {
				err = fmt.Errorf("these nodes are missing: %+v", top.Missing)
			}
			return err
		})
	}
}
