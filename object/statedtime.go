package object

import (
	"context"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

// RequireStatedTimes returns NotImplemented, with the fix, while the cluster's format level is too
// low for the StatedTime of a request.
func (e *Engine) RequireStatedTimes(ctx context.Context) error {
	return e.requireFormat(ctx, format.StatedTimes, "stating the time of a write")
}

// checkStatedTime refuses a stated time that the cluster cannot store. Zero states none.
func (e *Engine) checkStatedTime(ctx context.Context, ms int64) error {
	switch {
	case ms == 0:
		return nil
	case ms < 0:
		return oerr.Errorf("object.stated_time", oerr.InvalidArgument, "the stated time is before 1970")
	}
	return e.RequireStatedTimes(ctx)
}
