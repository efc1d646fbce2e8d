package object

import (
	"context"

	"objstore/internal/format"
	"objstore/internal/format/stamp"
	"objstore/metadata"
)

// checkStamp refuses headers that fit only because their stamp is exempt, while a replica may run a
// release that counts it. That replica would refuse a command which the others apply.
func (e *Engine) checkStamp(ctx context.Context, headers []metadata.Pair) error {
	user, exempt := 0, 0
	for _, h := range headers {
		user += stamp.UserBytes(h.Name, h.Value)
		exempt += stamp.ExemptBytes(h.Name, h.Value)
	}
	if user <= metadata.MaxUserMeta || exempt == 0 {
		return nil
	}
	return e.requireFormat(ctx, format.ExemptStamps, "metadata that exceeds 2 KiB with x-amz-meta-objstore-source")
}
