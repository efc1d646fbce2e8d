package s3rdma

import (
	"log/slog"

	"objstore/internal/base/machine"
	"objstore/internal/config"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/dc"
)

// Buffers is the memory of the put and get buffers, as far as the client ports register it.
//
// Copying a body through staging memory limits a transfer to the speed of one core. An adapter can
// use the buffers themselves if they lie in one region. RDMA between nodes provides such a region,
// and otherwise Buffers maps its own.
//
// Invariant: nothing depends on this. Whatever fails here or at registration, bodies are staged.
type Buffers struct {
	Memory *verbs.Memory // nil if every body is staged
	Pool   *shard.Pool   // nil unless Buffers owns Memory
}

// NewBuffers chooses the memory. internode is that of RDMA between nodes, or nil.
func NewBuffers(s *config.Settings, internode *verbs.Memory, log *slog.Logger) Buffers {
	size := s.UnstagedBytes()
	if internode != nil && (size > 0 || machine.MemlockBytes() == config.Unlimited) {
		return Buffers{Memory: internode}
	}
	cfg, _, err := clientRDMAConfig(s)
	if size == 0 || err != nil {
		return Buffers{}
	}
	found, err := dc.FindPorts(cfg)
	if err != nil || found.Err() != nil { // Start reports it
		return Buffers{}
	}
	near := verbs.MemoryNear(int(size), found.Active...)
	near.Lazy = true // a port that never comes up must cost no memory
	mem, err := verbs.NewMemory(near)
	if err != nil {
		log.Warn("the put and get buffers could not be mapped for S3 over RDMA", "err", err)
		return Buffers{}
	}
	return Buffers{Memory: mem, Pool: shard.NewPoolIn(mem.Bytes(), s.PutBufferBytes+s.GetBufferBytes)}
}

// Close unmaps the memory, unless a hung drive or adapter still has a buffer. Close the Service first.
func (b Buffers) Close() error {
	if b.Pool == nil {
		return nil
	}
	b.Pool.Close()
	if b.Pool.InUse() > 0 {
		return nil
	}
	return b.Memory.Close()
}
