package object

import (
	"context"

	"objstore/internal/format"
	"objstore/metadata"
)

// RequireChecksum returns NotImplemented, with the fix, if the cluster's format level cannot store
// checksums of an algorithm. A commit would fail in the same way, but only after the body was read.
func (e *Engine) RequireChecksum(ctx context.Context, algorithm uint8) error {
	return e.requireChecksumLevel(ctx, metadata.ChecksumLevel(algorithm))
}

func (e *Engine) requireChecksumLevel(ctx context.Context, level uint32) error {
	if level == format.Oldest {
		return nil
	}
	return e.requireFormat(ctx, level, "Storing a SHA512, MD5 or XXHASH checksum")
}
