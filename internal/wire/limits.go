package wire

// MaxShardDials is how many shard connections a node may be opening to one peer at a time. Servers size their limit on
// pending connections by it.
const MaxShardDials = 8

// rpcConnsPerMember is how many RPC connections a node keeps to another: for calls, fetches, Raft messages and probes.
const rpcConnsPerMember = 4

func (s *Server) members() int {
	if s.cfg.Members == nil {
		return 0
	}
	return s.cfg.Members()
}

// pendingLimit returns how many connections may be authenticating. The protocol of a connection is unknown until its
// handshake ends, so shard dials beyond this limit would evict Raft's handshakes. The limit therefore grows until it
// holds the dials of all members, up to a quarter of MaxConns.
func (s *Server) pendingLimit() int {
	return max(s.cfg.MaxPending, min(s.members()*(MaxShardDials+rpcConnsPerMember), s.cfg.MaxConns/4))
}

// rpcReserve returns how many of MaxConns shard connections cannot take. The reserve holds all pending connections, and
// each member's RPC connections twice, because those of a crashed node stay open until TCP keep-alive ends them.
// It is at most half of MaxConns, so that a port that is too small for the cluster still serves shards.
func (s *Server) rpcReserve() int {
	needed := s.pendingLimit() + 2*rpcConnsPerMember*s.members()
	return min(max(needed, s.cfg.MaxConns/8), s.cfg.MaxConns/2)
}

// nearlyFull reports whether the open connections reach into the reserve for RPCs.
func (s *Server) nearlyFull() bool {
	limit := s.cfg.MaxConns - s.rpcReserve()
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.mu.conns) > limit
}
