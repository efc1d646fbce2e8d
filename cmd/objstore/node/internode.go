package node

import (
	"context"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/cmd/objstore/internal/fabricwatch"
	"objstore/cmd/objstore/internal/rdmasetup"
	"objstore/cmd/objstore/internal/s3rdma"
	"objstore/cmd/objstore/internal/transport"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// startRDMA opens the devices for RDMA between nodes, if that is on.
func (n *node) startRDMA(ctx context.Context) (err error) {
	n.rdma, err = rdmasetup.Open(ctx, rdmasetup.Config{Settings: n.cfg.Settings, StartID: n.start, Host: hostOf(n.me.Internode),
		Metrics: n.metrics, Out: n.cfg.Out, Log: n.cfg.Log})
	if err != nil {
		return Refused{err}
	}
	n.closing(n.rdma.Close)
	return nil
}

// startTransport creates the clients for other nodes. The internode port is served later, by startInternode.
func (n *node) startTransport(context.Context) error {
	files, err := maxFiles()
	if err != nil {
		return err
	}
	n.transport, err = transport.New(transport.Config{Self: n.self, Credentials: n.folders.creds, Settings: n.cfg.Settings, MaxFiles: files,
		Resolve: n.resolve, Allow: n.allow, View: func() *cluster.View { return n.group0.View() }, Store: n.store, RDMA: n.rdma,
		Metrics: n.metrics, Log: n.cfg.Log})
	if err != nil {
		return err
	}
	n.client = n.transport.Client()
	n.closing(n.transport.Close)
	return nil
}

// startInternode registers the handlers and serves the internode port.
func (n *node) startInternode(context.Context) error {
	h := n.transport.Handle
	n.fabric = fabricwatch.New(fabricwatch.Deps{Self: n.self, Host: hostOf(n.me.Internode), Settings: n.cfg.Settings, View: n.group0.View,
		Transport: n.transport, RDMA: n.rdma})
	n.s3rdma = s3rdma.New(s3rdma.Deps{Self: n.self, StartID: n.start, Settings: n.cfg.Settings, View: n.group0.View,
		Caller: n.client, Handle: h, Store: n.store, Buffers: n.rdma.Memory(), Metrics: n.metrics, Log: n.cfg.Log,
		Addresses: func(ctx context.Context, id ident.Node) ([]string, error) {
			st, err := n.statusOf(ctx, id)
			return st.Addresses, err
		}})
	n.router.Serve(h)
	n.group0.Serve(h)
	n.newUpgrade().Serve(h)
	h(wire.MethodRaft, wire.RoleNode, n.handleRaft)
	h(wire.MethodSnapshot, wire.RoleNode, n.handleSnapshot)
	h(wire.MethodJoin, wire.RoleNone, n.handleJoin)
	h(wire.MethodJoinWithLevels, wire.RoleNone, n.handleJoin)
	h(wire.MethodAdmin, wire.RoleNode, n.handleStatus)
	h(wire.MethodReplicaStatus, wire.RoleNode, n.handleReplicaStatus)
	h(wire.MethodReplicaChange, wire.RoleNode, n.handleReplicaChange)
	n.transport.Start(n.internode, n.fatal)
	n.closing(n.transport.Close) // again, so that the handlers end before the Raft hosts close
	n.closing(n.fabric.Close)
	return nil
}

// handleJoin lets a node in. It is the only method open to a peer without a certificate; the token decides. One that this
// node does not know may be new, which costs a read at group 0's leader: strangers get few of those.
func (n *node) handleJoin(ctx context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	req, err := pki.DecodeJoinRequest(raw)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	if !n.group0.View().HasToken(pki.HashSecret(req.Secret), now) && !n.strangers.allow(now) {
		return nil, oerr.Errorf("node.join", oerr.Busy, "more than %d joins with tokens that node %d does not know; it checks one every %s, so try again later",
			strangerBurst, n.self, strangerEvery)
	}
	reply, err := cluster.Admit(ctx, n.group0, n.folders.creds, time.Now(), req, func(v *cluster.View, id ident.Node) error { return n.canReplace(ctx, v, id) })
	if err != nil {
		n.cfg.Log.Warn("join request refused", "request", req.String(), "error", err)
		return nil, err
	}
	n.cfg.Log.Info("join request accepted", "name", req.Name, "node", reply.Node)
	return reply.Encode()
}
