package compat

import (
	"fmt"
	"slices"
	"strings"

	"objstore/admin"
	"objstore/internal/oerr"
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
		if via.version.ranksCallers() {
			c.poll("the busiest callers of a mixed cluster", func() error { return c.checkMixedTop(via.admin) })
		} else if _, err := via.admin.TopRequests(c.t.Context()); !oerr.Is(err, oerr.NotImplemented) {
			c.t.Errorf("%s (%s) answers %v for the busiest callers", via.Name, via.version, err)
		}
	}
}

// ranksCallers reports whether the version knows its busiest callers.
func (v version) ranksCallers() bool { return v.level() >= release05.level() }

// checkMixedTop expects that exactly the older nodes are named as missing.
func (c *testCluster) checkMixedTop(client *admin.Client) error {
	top, err := client.TopRequests(c.t.Context())
	if err != nil {
		return err
	}
	for _, n := range c.nodes {
		i := slices.IndexFunc(top.Missing, func(m admin.MissingNode) bool { return m.Name == n.Name })
		if (i < 0) != n.version.ranksCallers() || (i >= 0 && !strings.Contains(top.Missing[i].Error, "upgrade")) {
			return fmt.Errorf("%s runs %s, and these are missing: %+v", n.Name, n.version, top.Missing)
		}
	}
	return nil
}
