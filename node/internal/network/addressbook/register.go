package addressbook

import (
	"context"
	"fmt"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

const restoreTimeout = 10 * time.Second

// placeholder stands in the map for the address of a node whose old address another node has taken. The map needs a
// unique HOST:PORT. This is not a valid host name, so dialling it fails without a DNS query.
func placeholder(id ident.Node) string { return fmt.Sprintf("(unknown-%d):1", id) }

func displaced(n *cluster.Node) bool { return n.Internode == placeholder(n.ID) }

// registered reports whether the map has this process's start ID and addresses.
func (b *Book) registered(v *cluster.View) bool {
	n := v.Nodes[b.cfg.Self.ID]
	return n != nil && locationOf(n) == locationOf(&b.cfg.Self)
}

// Register makes one attempt to record this process's start ID and addresses in the cluster map. It may be repeated.
//
// No two members may have the same internode address in the map. If another node still has this one, Register first
// replaces that entry's address with a placeholder. The other node sets its new address when it registers.
func (b *Book) Register(ctx context.Context, src cluster.Source) error {
	const op = "addressbook.register"
	self := b.cfg.Self
	err := update(ctx, src, self)
	if !oerr.Is(err, oerr.Exists) {
		return err
	}
	// Advertising an address is not proof of having it: a wrong --internode must not disconnect a healthy node.
	id, reply, probeErr := b.exchange(ctx, self.Internode)
	if probeErr != nil {
		return oerr.Errorf(op, oerr.Unavailable, "%s, and this node cannot reach itself there: check --internode: %w", oerr.Message(err), probeErr)
	}
	if id != self.ID || reply.Self.StartID != self.StartID {
		return oerr.Errorf(op, oerr.InvalidArgument, "node %d answers at this node's internode address %s: give --internode an address of this machine", id, self.Internode)
	}
	for _, n := range b.cfg.View().Nodes {
		if n.Removed || n.ID == self.ID || n.Internode != self.Internode {
			continue
		}
		if err := update(ctx, src, cluster.Node{ID: n.ID, Internode: placeholder(n.ID)}); err != nil {
			return err
		}
		b.cfg.Log.Info("took over the old address of another node", "node", n.ID, "address", self.Internode)
	}
	if err = update(ctx, src, self); oerr.Is(err, oerr.Exists) {
		return oerr.E(op, oerr.Unavailable, err) // the map changed meanwhile
	}
	return err
}

// update uses a new request ID each time, because group 0 would answer a repeated ID with the earlier refusal.
func update(ctx context.Context, src cluster.Source, n cluster.Node) error {
	_, err := cluster.Exec(ctx, src, &cluster.Command{Op: cluster.OpUpdateNode, Node: &n})
	return err
}

// restoreAddress registers again if a placeholder has overwritten this process's entry. update_node has no precondition,
// so that happens when this node registers while another takes over its old address.
func (b *Book) restoreAddress(ctx context.Context, src cluster.Source) {
	if n := b.cfg.View().Nodes[b.cfg.Self.ID]; n == nil || n.StartID != b.cfg.Self.StartID || !displaced(n) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, restoreTimeout)
	defer cancel()
	if err := update(ctx, src, b.cfg.Self); err != nil {
		b.cfg.Log.Warn("could not record this node's address in the cluster map; retrying", "error", err)
	}
}
