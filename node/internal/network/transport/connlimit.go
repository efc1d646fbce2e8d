package transport

import (
	"objstore/cluster"
	"objstore/internal/config"
	"objstore/shard/tcp"
)

// MaxStreamedUploads limits a gateway's concurrent streamed uploads, and so its connections to each peer to 256.
const MaxStreamedUploads = 192

// The internode port accepts connections up to 1/internodeFileShare of RLIMIT_NOFILE. The node's memory plays no part,
// because its peers decide how many connections they need.
const internodeFileShare = 4

// memberCount returns the number of nodes that the internode port must have room for. It includes nodes that are
// expected but have not joined, since they may all join at once. Counting removed nodes too only adds room.
func memberCount(v *cluster.View) int { return max(len(v.Nodes), v.Expect) }

// peerConnLimit returns how many shard connections a node may open to each peer.
//
// A streamed upload holds one connection to each of its peers until it ends. If the engine admitted more uploads than
// there are connections, reads would starve, and uploads that each hold a part of their connections would deadlock.
// So every upload that the engine can admit has a connection, on top of those for short operations.
func peerConnLimit(s *config.Settings) int {
	const minSlabBytes = 512 << 10 // of a streamed upload: a narrow slab
	uploadBytes := (s.PutBufferBytes + s.GetBufferBytes) / 2
	if s.RDMAInternode { // the buffers grow to fill the pool
		uploadBytes = s.RDMAPoolBytes / 2
	}
	return tcp.DefaultMaxConns + int(min(uploadBytes/minSlabBytes, MaxStreamedUploads))
}
