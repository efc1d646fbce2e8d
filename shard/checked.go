package shard

import "context"

// CheckedReader is an Endpoint that verifies blocks as part of its transfer, so the caller need not repeat it.
type CheckedReader interface {
	// ReadChecked is Read followed by CheckBlocks.
	ReadChecked(ctx context.Context, req ReadRequest, dst []byte) error
}

// ReadChecked fills dst and verifies every block once. A block that differs from its stored checksum is Corrupt.
func ReadChecked(ctx context.Context, ep Endpoint, req ReadRequest, dst []byte) error {
	return ReadBufChecked(ctx, ep, req, nil, dst)
}

// ReadBufChecked is ReadChecked under the rules of BufReader: dst lies inside buf, unless that is nil.
func ReadBufChecked(ctx context.Context, ep Endpoint, req ReadRequest, buf *Buf, dst []byte) error {
	if r, ok := ep.(CheckedReader); ok {
		return r.ReadChecked(ctx, req, dst)
	}
	crcs, err := ReadBuf(ctx, ep, req, buf, dst)
	if err != nil {
		return err
	}
	return CheckBlocks(req.Blob, req.Index, req.Offset/BlockSize, dst, crcs)
}

// CheckedAppender is a Writer that can skip the verification of blocks.
type CheckedAppender interface {
	// AppendChecked is Append for data that the caller has just verified against crcs, in the same memory.
	AppendChecked(ctx context.Context, buf *Buf, data []byte, crcs []uint32) error
}

// AppendChecked appends data that has passed CheckBlocks for its place in the shard, or from which the caller computed crcs.
func AppendChecked(ctx context.Context, w Writer, buf *Buf, data []byte, crcs []uint32) error {
	if a, ok := w.(CheckedAppender); ok {
		return a.AppendChecked(ctx, buf, data, crcs)
	}
	return w.Append(ctx, buf, data, crcs)
}
