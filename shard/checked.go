package shard

import "context"

// ReadThenCheck does the work of Endpoint.ReadChecked with ep's Read, followed by CheckBlocks.
func ReadThenCheck(ctx context.Context, ep Endpoint, req ReadRequest, buf *Buf, dst []byte) error {
	crcs, err := ep.Read(ctx, req, buf, dst)
	if err != nil {
		return err
	}
	return CheckBlocks(req.Blob, req.Index, req.Offset/BlockSize, dst, crcs)
}
