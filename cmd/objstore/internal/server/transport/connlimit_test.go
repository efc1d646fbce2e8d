package transport

import (
	"testing"

	"objstore/internal/config"
	"objstore/internal/wire"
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
