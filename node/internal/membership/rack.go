package membership

import (
	"context"

	"objstore/cluster"
	"objstore/node/internal/retrylog"
)

// recordRack makes the cluster map show this node's rack. It reports false until the cluster serves.
func (m *Member) recordRack(ctx context.Context, source cluster.Source) (done bool) {
	v, self := m.view(), m.id.Node.ID
	if v.Nodes[self].Rack == m.id.rack {
		return true
	}
	if v.NeedsFinalize() {
		return false
	}
	if m.id.rack == "" && v.RequiresRack() {
		m.log.Warn("OBJ_RACK is not set, but the cluster uses racks; keeping the recorded rack", "rack", v.Nodes[self].Rack)
		return true
	}
	if err := retrylog.Command(ctx, source, m.log, &cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: self, Rack: m.id.rack}}); err != nil {
		m.log.Warn("could not record this node's rack; retrying", "error", err)
		return false
	}
	m.log.Info("recorded this node's rack", "rack", m.id.rack)
	return true
}
