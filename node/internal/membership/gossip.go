package membership

import (
	"net"

	"objstore/cluster/gossip"
	"objstore/internal/ident"
)

// StartGossip starts to hear which nodes seem to be up. That is only a hint, and decides no outcome. onReturn is called when
// another node comes up, and onRefused for each refused packet. The caller closes the result.
func (m *Member) StartGossip(bind string, onReturn func(ident.Node), onRefused func()) (*gossip.Gossip, error) {
	if host, port, err := net.SplitHostPort(bind); err == nil && host == "" {
		bind = net.JoinHostPort("0.0.0.0", port)
	}
	m.gossipKeys.Lock()
	defer m.gossipKeys.Unlock()
	self := m.id.Node
	g, err := gossip.Start(gossip.Config{Cluster: m.id.Credentials.Cluster, Node: self.ID, StartID: self.StartID, Bind: bind, Advertise: self.Gossip,
		Keys: m.id.Credentials.Keyring().GossipKeys(), Seeds: m.book.GossipSeeds, Log: m.log, Refused: onRefused,
		OnChange: func(id ident.Node, alive bool) {
			m.log.Info("node liveness changed", "node", id, "alive", alive)
			m.book.LivenessChanged(id, alive)
			if alive && id != self.ID {
				onReturn(id)
			}
		}})
	if err == nil {
		m.gossip.Store(g)
	}
	return g, err
}

// SetGossipKeys replaces gossip's keys. The credentials must have them already, because StartGossip reads them there.
func (m *Member) SetGossipKeys(keys [][]byte) error {
	m.gossipKeys.Lock()
	defer m.gossipKeys.Unlock()
	if g := m.gossip.Load(); g != nil {
		return g.SetKeys(keys)
	}
	return nil
}

// Liveness returns what gossip last heard of a node.
func (m *Member) Liveness(id ident.Node) (alive, known bool) {
	if id == m.id.Node.ID {
		return true, true
	}
	if m.view().Excluded(id) { // it still has the gossip key
		return false, true
	}
	if g := m.gossip.Load(); g != nil {
		return g.Alive(id)
	}
	return false, false
}

// Alive is false only when gossip says that the node is down.
func (m *Member) Alive(id ident.Node) bool {
	alive, known := m.Liveness(id)
	return alive || !known
}
