package speed

import (
	"context"

	"objstore/shard"
)

// ReadBuf implements shard.BufReader for the node's drives.
func (e *Endpoint) ReadBuf(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) ([]uint32, error) {
	if req.Drive == ScratchDrive {
		return e.Read(ctx, req, dst)
	}
	return shard.ReadBuf(ctx, e.Endpoint, req, buf, dst)
}
