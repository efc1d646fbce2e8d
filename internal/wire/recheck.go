package wire

import (
	"context"
	"crypto/tls"
	"net"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// ALPNClaim is for a process that has a member's certificate, but may not be accepted as that member. It may make one
// call, as on ALPNJoin. The handler's Peer has the node's number and RoleNone.
const ALPNClaim = "objstore-claim/1"

// memberConn is an incoming connection that Recheck can end.
type memberConn struct {
	node  ident.Node // 0 until PeerOf has answered; guarded by Server.mu
	state tls.ConnectionState
	ended chan struct{} // closed when its handlers have returned
}

func (s *Server) track(c net.Conn, state tls.ConnectionState) (end func()) {
	m := &memberConn{state: state, ended: make(chan struct{})}
	s.mu.Lock()
	s.mu.members[c] = m
	s.mu.Unlock()
	return func() {
		s.mu.Lock()
		delete(s.mu.members, c)
		s.mu.Unlock()
		close(m.ended)
	}
}

// Recheck asks PeerOf again about a node's open connections, and closes those that it now refuses. When it returns
// nil, no handler runs for them any more. Node 0 stands for all nodes.
func (s *Server) Recheck(ctx context.Context, node ident.Node) error {
	open := map[net.Conn]*memberConn{}
	s.mu.Lock()
	for c, m := range s.mu.members {
		if node == 0 || m.node == node || m.node == 0 {
			open[c] = m
		}
	}
	s.mu.Unlock()
	var closed []*memberConn
	for c, m := range open {
		if _, err := s.cfg.PeerOf(m.state); err != nil {
			_ = c.Close() // it may have ended already
			closed = append(closed, m)
		}
	}
	for _, m := range closed {
		select {
		case <-m.ended:
		case <-ctx.Done():
			return oerr.Errorf("wire.recheck", oerr.Unavailable, "a request of node %d is still running: %w", node, ctx.Err())
		}
	}
	return nil
}
