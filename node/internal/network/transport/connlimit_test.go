package transport

import (
	"testing"

	"objstore/internal/config"
	"objstore/internal/wire"
	"objstore/shard/tcp"
)

func TestFifteenLargeGatewaysFitTheDefaultInternodePort(t *testing.T) {
	s := config.Default()
	s.PutBufferBytes, s.RDMAPoolBytes = 64<<30, 256<<30
	for _, s.RDMAInternode = range []bool{false, true} {
		if conns := 15 * peerConnLimit(s); conns+wire.DefaultMaxPending >= wire.DefaultMaxConns {
			t.Errorf("RDMA %t: %d shard connections leave no room for Raft", s.RDMAInternode, conns)
		}
	}
}

// Narrow slabs are small, so even modest buffers admit the most uploads that a gateway may stream.
func TestEachStreamedUploadHasAConnectionWithModestBuffers(t *testing.T) {
	s := config.Default()
	s.PutBufferBytes = 128 << 20
	s.GetBufferBytes = 128 << 20
	s.RDMAInternode = false
	if got, want := peerConnLimit(s), tcp.DefaultMaxConns+MaxStreamedUploads; got != want {
		t.Errorf("%d connections to each peer, want %d", got, want)
	}
}
