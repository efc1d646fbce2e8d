package replicas

import (
	"context"
	"errors"
	"io"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

// snapshotChunkTimeout covers one chunk, and for the last chunk also the installation.
const snapshotChunkTimeout = 30 * time.Second

// Serve registers the handlers for Raft messages and snapshots.
func (h *Hosts) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodRaft, wire.RoleNode, func(_ context.Context, _ wire.Peer, batch []byte) ([]byte, error) {
		h.deliver(batch)
		return nil, nil
	})
	handle(wire.MethodSnapshot, wire.RoleNode, h.handleSnapshot)
}

// deliver routes a batch of Raft messages to the hosts of their replicas.
func (h *Hosts) deliver(batch []byte) {
	_ = host.Deliver(h.table.Load().hosts, batch) // Raft tolerates lost messages, and the hosts count bad batches
}

func (h *Hosts) handleSnapshot(ctx context.Context, _ wire.Peer, chunk []byte) ([]byte, error) {
	g, to, err := host.SnapshotTarget(chunk)
	if err != nil {
		return nil, err
	}
	d, _ := h.find(func(s *host.GroupStatus) bool { return s.Group == g && s.Replica == to })
	if d == nil {
		return nil, oerr.Errorf("replicas.snapshot", oerr.Unavailable, "no replica %#x of group %d here", to, g)
	}
	return nil, d.HandleSnapshot(ctx, chunk)
}

// sender implements host.Sender.
type sender struct{ *Hosts }

func (s sender) SendRaft(to ident.Node, batch []byte) bool {
	if to == s.cfg.Self {
		s.deliver(batch)
		return true
	}
	return s.cfg.Caller.Send(to, wire.MethodRaft, batch)
}

func (s sender) SendSnapshot(ctx context.Context, to ident.Node, chunks func() ([]byte, error)) error {
	for {
		chunk, err := chunks()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		call, cancel := context.WithTimeout(ctx, snapshotChunkTimeout)
		_, err = s.cfg.Caller.Call(call, to, wire.MethodSnapshot, chunk)
		cancel()
		if err != nil {
			return err
		}
	}
}
