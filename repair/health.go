package repair

import (
	"context"
	"time"

	"objstore/blob"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/shard"
)

// note records the outcome of a call for its drive, unless the call ended because ctx did.
func (w *Worker) note(ctx context.Context, d ident.Drive, work blob.Work, err error) {
	if ctx.Err() == nil {
		w.drives.Health(d).RecordResult(work, err)
	}
}

// lagging reports whether a drive is set aside, or has lately taken several times too long.
func (w *Worker) lagging(d *cluster.Drive) bool {
	t := w.drives.Target(w.deps.Source.View(), d, ident.ID{}, 0)
	return t.Lags(time.Now(), blob.LagFactor)
}

// statSource asks a source of a move for its copy. A lagging drive is not asked, and the state is
// then unknown.
func (w *Worker) statSource(ctx context.Context, b *metadata.BlobRef, index uint8,
	d *cluster.Drive) (shard.Info, error) {
	if w.lagging(d) {
		return shard.Info{State: shard.StateUnknown}, nil
	}
	began := time.Now()
	info, err := w.stat(ctx, b, index, d, false)
	w.note(ctx, d.ID, blob.Reads, err)
	if err == nil {
		w.drives.Health(d.ID).RecordLag(0, time.Since(began))
	}
	return info, err
}

// expected says whether an error is part of a cluster's life: the row waits, and nobody needs to be told.
func expected(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.Unavailable, oerr.DeadlineExceeded, oerr.Canceled, oerr.DriveFenced, oerr.DriveFull, oerr.Busy, oerr.InProgress,
		oerr.StaleEpoch, oerr.WrongIncarnation, oerr.Closed, oerr.OutcomeUnknown, oerr.NotLeader, oerr.NoSuchBucket:
		return true
	}
	return false
}
