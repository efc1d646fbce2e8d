package repair

import (
	"context"

	"objstore/internal/blob"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// note records the outcome of a call for its drive, unless the call ended because ctx did.
func (w *Worker) note(ctx context.Context, d ident.Drive, work blob.Work, err error) {
	if ctx.Err() == nil {
		w.drives.Health(d).RecordResult(work, err)
	}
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
