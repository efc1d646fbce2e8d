package membership

import (
	"context"
	"net"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	probeTimeout  = 3 * time.Second
	reachAttempts = 3
)

// Admitter answers join requests.
type Admitter struct {
	member     *Member
	source     cluster.Source
	canReplace func(context.Context, *cluster.View, ident.Node, bool) error
	now        func() time.Time
	unknown    allowance // for tokens that the local view does not have
}

// NewAdmitter returns an admitter. It asks canReplace before a new node takes the place of an old one. now is the cluster's
// time, by which tokens and certificates expire.
func NewAdmitter(m *Member, source cluster.Source, canReplace func(context.Context, *cluster.View, ident.Node, bool) error,
	now func() time.Time) *Admitter {
	return &Admitter{member: m, source: source, canReplace: canReplace, now: now}
}

// Serve registers the join handler, which is open to peers without a certificate.
func (a *Admitter) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodJoin, wire.RoleNone, a.handleJoin)
}

// handleJoin admits a node with a valid token. A token that the local view lacks may be new. Checking it costs a read at group 0's
// leader, so such requests are rate limited.
func (a *Admitter) handleJoin(ctx context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	req, err := pki.DecodeJoinRequest(raw)
	if err != nil {
		return nil, err
	}
	m, now := a.member, a.now()
	if !a.source.View().HasToken(pki.HashSecret(req.Secret), now) && !a.unknown.allow(now) {
		return nil, oerr.Errorf("node.join", oerr.Busy, "more than %d joins with tokens that node %d does not know; it checks one every %s, so try again later",
			strangerBurst, m.id.Node.ID, strangerEvery)
	}
	if err := a.checkNewJoin(ctx, req, now); err != nil {
		m.log.Warn("join request refused", "request", req.String(), "error", err)
		return nil, err
	}
	reply, err := cluster.Admitter{Source: a.source, Credentials: m.id.Credentials,
		CanReplace: func(v *cluster.View, id ident.Node) error {
			return a.canReplace(ctx, v, id, v.TokenAbandons(pki.HashSecret(req.Secret)))
		},
		Running: func(n *cluster.Node) bool { return a.running(ctx, n.ID) }}.Admit(ctx, now, req)
	if err != nil {
		m.log.Warn("join request refused", "request", req.String(), "error", err)
		return nil, err
	}
	m.log.Info("join request accepted", "name", req.Name, "node", reply.Node)
	return reply.Encode()
}

// checkNewJoin refuses a new member while the cluster does not serve, because the release that wrote the
// data may not cope with it. A join that was already admitted may finish, since finalizing needs that node.
//
// It then connects back to the joiner, which opens its internode port before it asks. A node behind
// a firewall could otherwise join, and would then count as a failed member. Only a valid token makes this
// node connect anywhere, and the token stays valid.
func (a *Admitter) checkNewJoin(ctx context.Context, req *pki.JoinRequest, now time.Time) error {
	v, err := a.source.Sync(ctx)
	if err != nil || !v.HasToken(pki.HashSecret(req.Secret), now) {
		return err // without one, Admit refuses the request or repeats its earlier answer
	}
	if v.NeedsFinalize() {
		return oerr.Errorf("node.join", oerr.InvalidArgument, "no node can join yet, because %s; the token stays valid", v.FinalizeAdvice())
	}
	a.member.id.Names.Prepare(ctx, req.Internode)
	for range reachAttempts {
		var conn net.Conn
		if conn, err = wire.DialTCP(ctx, a.member.id.Names, req.Internode, probeTimeout); err == nil {
			_ = conn.Close() // nothing was sent
			return nil
		}
	}
	kind := oerr.InvalidArgument
	if ctx.Err() != nil || dnscache.Unresolved(err) { // the joiner asks again, and a new name may appear meanwhile
		kind = oerr.Unavailable
	}
	return oerr.Errorf("node.join", kind, "the member cannot connect to this node at %s (%s): open the internode and gossip ports in this node's "+
		"firewall, or set --internode and --gossip to an address that the members reach; the token stays valid",
		req.Internode, oerr.StripOps(oerr.Message(err)))
}

// running reports whether a node's internode port is open. A node opens it before it joins, and answers calls only later.
func (a *Admitter) running(ctx context.Context, id ident.Node) bool {
	addr, ok := a.member.Resolve(id)
	if !ok {
		return false
	}
	conn, err := wire.DialTCP(ctx, a.member.id.Names, addr, probeTimeout)
	if err != nil {
		return ctx.Err() != nil || dnscache.Inconclusive(err) // an attempt that was cut short proves nothing
	}
	_ = conn.Close() // nothing was sent
	return true
}
