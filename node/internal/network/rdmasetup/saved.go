package rdmasetup

import (
	"context"

	"objstore/internal/fabric"
)

// SavedCheck reads the pfc-check result that a node on this host uses, also if RDMA between nodes is off.
func SavedCheck(ctx context.Context) (fabric.Kept, error) { return fabric.LastResult(ctx, fabricState) }
