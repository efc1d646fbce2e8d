package speed

import (
	"context"

	"objstore/shard"
)

// Splice implements shard.Local for the node's drives. Scratch shards are not in files, so they are declined.
func (e *Endpoint) Splice(ctx context.Context, req shard.ReadRequest) (shard.Spliced, []uint32, error) {
	if req.Drive == ScratchDrive {
		return nil, nil, nil
	}
	return e.Local.Splice(ctx, req)
}
