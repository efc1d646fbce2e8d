package repair

import (
	"context"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

// deletionView returns the current view, or an error if no shard may be deleted now. Call it after reading the rows that
// justify a delete, and immediately before the delete.
//
// At format level 1 the local view serves when group 0 has no quorum: no slot moves there, and no recovery is open.
func (w *Worker) deletionView(ctx context.Context) (*cluster.View, error) {
	v, err := w.syncView(ctx)
	if err != nil {
		if v = w.deps.Source.View(); v.Format >= format.Moves {
			return nil, err
		}
	}
	if v.Recovering() {
		return nil, oerr.Errorf("repair.delete", oerr.Unavailable, "deletion is off until the recovery is ended")
	}
	return v, nil
}
