package speed

import (
	"context"

	"objstore/shard"
)

// Splice implements shard.Splicer for the node's drives. Scratch shards are not in files, so they are declined.
func (e *Endpoint) Splice(ctx context.Context, req shard.ReadRequest) (shard.Spliced, []uint32, error) {
	drives, ok := e.Endpoint.(shard.Splicer)
	if !ok || req.Drive == ScratchDrive {
		return nil, nil, nil
	}
	return drives.Splice(ctx, req)
}
