package node

import (
	"objstore/internal/config"
	"objstore/internal/wire"
	"objstore/shard/tcp"
)

// peerConnLimit returns how many shard connections a node may open to each peer.
//
// A streamed upload holds one connection to each of its peers until it ends. If the engine admitted more uploads than
// there are connections, reads would starve, and uploads that each hold a part of their connections would deadlock.
// So every upload that the buffers can admit has a connection, on top of those for short operations.
func peerConnLimit(s *config.Settings) int {
	const minSlabBytes = 2 << 20 // of a streamed upload with a remote shard: the 1+1 profile
	uploadBytes := (s.PutBufferBytes + s.GetBufferBytes) / 2
	if s.RDMAInternode { // the buffers grow to fill the pool
		uploadBytes = s.RDMAPoolBytes / 2
	}
	return tcp.DefaultMaxConns + int(uploadBytes/minSlabBytes)
}

// inboundConnLimit returns how many connections the internode port accepts. It grows in step with peerConnLimit, so that
// shard connections do not lock out Raft.
func inboundConnLimit(s *config.Settings) int {
	return wire.DefaultMaxConns / tcp.DefaultMaxConns * peerConnLimit(s)
}
