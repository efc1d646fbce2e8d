package transport

import (
	"context"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/internal/ident"
	"objstore/internal/wire"
)

// The ports on which a node must reach its peers. The values are metric labels.
const (
	PortInternode = "internode"
	PortGossipTCP = "gossip-tcp"
	PortGossipUDP = "gossip-udp"
	PortRDMA      = "rdma"
)

// Link is this node's view of one port of one peer. Only the internode port can be relayed.
type Link struct {
	Peer ident.Node
	Port string
	Rail string // for PortRDMA
	wire.Path
	Lookup Lookup // for PortInternode
}

// Links returns the state of every peer's ports, ordered by peer. It only reads memory.
func (t *Transport) Links() []Link {
	var links []Link
	for _, id := range t.cfg.Peers() {
		links = append(links, Link{Peer: id, Port: PortInternode, Path: t.paths.Path(id), Lookup: t.lookup(id)},
			t.ports.gossip(id, PortGossipTCP), t.ports.gossip(id, PortGossipUDP))
		links = append(links, t.ports.rails(id)...)
	}
	return links
}

// Path returns how this node reaches the internode port of id. It is cheap enough for every request.
func (t *Transport) Path(id ident.Node) wire.Path {
	if id == t.cfg.Self {
		return wire.Path{State: wire.PathDirect}
	}
	return t.paths.Path(id)
}

// Heard returns when a probe from id last arrived, or the zero time.
func (t *Transport) Heard(id ident.Node) time.Time { return t.paths.Heard(id) }

// Severed reports whether calls between this node and id are known to fail in either direction.
func (t *Transport) Severed(id ident.Node) bool { return t.paths.Severed(id) }

// Segments returns how many TCP segments were sent to id, and lost, since the last call.
func (t *Transport) Segments(id ident.Node) (sent, lost int) { return t.paths.Segments(id) }

// Drop closes all connections to a node, including those in use. The next request dials again at once.
func (t *Transport) Drop(id ident.Node) {
	t.paths.Drop(id)
	t.Reset(id)
}

// pathChanged ends the clients' backoff when a peer has become reachable.
func (t *Transport) pathChanged(id ident.Node, from, to wire.Path) {
	if to.State != wire.PathUnreachable {
		t.client.Reset(id)
		t.shards.Reset(id)
	}
	t.logChange(from.State, Link{Peer: id, Port: PortInternode, Path: to})
}

func (t *Transport) logChange(from wire.PathState, l Link) {
	if (from == l.State && l.State != wire.PathRelayed) || (from == wire.PathUnknown && l.State == wire.PathDirect) {
		return
	}
	level, attrs := slog.LevelInfo, []any{"node", l.Peer, "port", l.Port, "state", l.State}
	if l.State == wire.PathRelayed { // the peer is running, so the network is at fault
		level, attrs = slog.LevelWarn, append(attrs, "via", l.Via)
	}
	if l.Why != "" {
		attrs = append(attrs, "error", l.Why)
	}
	t.cfg.Log.Log(context.Background(), level, "link to a node changed", attrs...)
}

// LinkCollector returns a metric that counts links, usually those of Transport.Links.
func LinkCollector(links func() []Link) prometheus.Collector {
	desc := prometheus.NewDesc("objstore_cluster_links", "Links to other nodes, by state. The port is internode, gossip-tcp, gossip-udp or rdma; rdma counts each RDMA path.", []string{"port", "state"}, nil)
	return prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		count := map[[2]string]float64{{PortInternode, string(wire.PathRelayed)}: 0}
		for _, port := range []string{PortInternode, PortGossipTCP, PortGossipUDP} {
			count[[2]string{port, string(wire.PathDirect)}] = 0
			count[[2]string{port, string(wire.PathUnreachable)}] = 0
		}
		for _, l := range links() {
			count[[2]string{l.Port, string(l.State)}]++
		}
		for labels, n := range count {
			out <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, n, labels[:]...)
		}
	})
}
