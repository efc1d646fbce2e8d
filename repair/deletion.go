package repair

import (
	"context"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

// currentView returns a view that has every change made before the call. At format level 1 the local view serves when
// group 0 has no quorum: no slot moves there, and no recovery is open.
func (w *Worker) currentView(ctx context.Context) (*cluster.View, error) {
	v, err := w.drives.Sync(ctx)
	if local := w.deps.Source.View(); err != nil && local.Format < format.Moves {
		return local, nil
	}
	return v, err
}

// deletionView returns the current view, or an error if no shard may be deleted now. Call it after reading the rows that
// justify a delete, and immediately before the delete.
func (w *Worker) deletionView(ctx context.Context) (*cluster.View, error) {
	v, err := w.currentView(ctx)
	if err == nil && v.Recovering() {
		return nil, oerr.Errorf("repair.delete", oerr.Unavailable, "deletion is off until the recovery is ended")
	}
	return v, err
}
