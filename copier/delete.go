package copier

import (
	"context"
	"net/http"
)

// CopyMarker adds a delete marker on top of the current ETag.
func (t *Transfer) CopyMarker(ctx context.Context, v Version, current string) error {
	h := http.Header{}
	if current != "" {
		h = condition(current)
	}
	return t.delete(ctx, Version{}, t.stateTime(h, v))
}

// Remove deletes a version by its ID or, in a bucket without versioning, if it still has its ETag.
func (t *Transfer) Remove(ctx context.Context, l *Inspected) error {
	h := http.Header{}
	if l.ID == "" {
		h = condition(l.ETag)
	} else if l.Attrs.Mode != "" { // a retention that is set meanwhile must hold
		h.Set(bypassHeader, "true")
	}
	return t.delete(ctx, l.Version, h)
}

func (t *Transfer) delete(ctx context.Context, v Version, h http.Header) (err error) {
	if t.DryRun {
		return nil
	}
	a := t.Dst.At(t.Key, v)
	_, t.committed, err = t.Dst.Send(ctx, Call{Method: http.MethodDelete, To: a, Query: a.query(""), header: h})
	return err
}
