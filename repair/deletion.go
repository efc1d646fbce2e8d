package repair

import (
	"context"

	"objstore/cluster"
	"objstore/internal/oerr"
)

// deletionView returns the current view, or an error if no shard may be deleted now. Call it after reading the rows that
// justify a delete, and immediately before the delete.
func (w *Worker) deletionView(ctx context.Context) (*cluster.View, error) {
	v, err := w.drives.Sync(ctx)
	if err == nil && v.Recovering() {
		return nil, oerr.Errorf("repair.delete", oerr.Unavailable, "deletion is off until the recovery is ended")
	}
	return v, err
}
