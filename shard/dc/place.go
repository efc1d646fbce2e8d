package dc

import (
	"context"
	"errors"
	"slices"

	"objstore/internal/clientwait"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/staged"
)

// placeDepth is how many pieces of a placement are in flight at one time: with a probe and a mark they fit sendDepth.
const placeDepth = shard.MaxPieces

// Ending is what became of a placement. Values are part of the wire format (shard/dc/direct): append, never reuse.
type Ending uint8

// The endings.
const (
	Completed  Ending = 1 // every piece has been acknowledged, and read back where that was due
	NonePosted Ending = 2 // nothing was handed to the adapter
	Reset      Ending = 3 // something was, and is over: the initiator was stopped and drained
	Unknown    Ending = 4 // something was, and the adapter did not say that it is over
)

// String returns the ending's name as it stands in metrics.
func (e Ending) String() string {
	switch e {
	case Completed:
		return "completed"
	case NonePosted:
		return "none_posted"
	case Reset:
		return "reset"
	}
	return "unknown"
}

// Place writes pieces of at most slotSize bytes to their places in a window. fill gets the staging memory for n bytes,
// has to read them, and to check them: after an error nothing is written. It returns when nothing of it is posted any
// more, unless it says Unknown. The error is nil exactly when it says Completed. ctx stops it at any time.
func (f *Fabric) Place(ctx context.Context, s Spec, n int, pieces []shard.Piece, fill func(ctx context.Context, dst []byte) error) (Ending, error) {
	s.Window.Size = min(s.Window.Size, 1<<32-1)
	if n <= 0 || n > slotSize {
		return NonePosted, ErrWindow
	}
	o, err := f.Lease(ctx, s)
	if err != nil {
		return NonePosted, err
	}
	err = errors.Join(o.place(n, pieces, fill), o.Close())
	if staged.Overloaded(err) {
		f.count.busy.Add(1)
	}
	switch {
	case errors.Is(err, staged.ErrStuck):
		return Unknown, err
	case err == nil:
		return Completed, nil
	case o.posted:
		return Reset, err
	}
	return NonePosted, err
}

// place fills one slot, posts its pieces and waits for all of them, under a single permit.
func (o *Order) place(n int, pieces []shard.Piece, fill func(ctx context.Context, dst []byte) error) (err error) {
	permit, err := o.spec.guard(o.ctx).Permit(o.ctx, clientwait.Write)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithDeadline(o.ctx, permit.StopAt)
	defer cancel()
	slots, err := o.f.staging.take(ctx, 1)
	if err != nil {
		return err
	}
	defer func() {
		if !errors.Is(err, staged.ErrStuck) {
			o.f.staging.put(slots)
		}
	}()
	if err := fill(ctx, o.f.staging.slot(slots[0])[:n]); err != nil {
		return err
	}
	requests := make([]staged.Request, len(pieces))
	for i, p := range pieces {
		if uint64(p.At)+uint64(p.Len) > uint64(n) {
			return ErrWindow
		}
		requests[i] = staged.Request{Op: verbs.OpWrite, Slot: slots[0], Start: int(p.At), Length: int(p.Len), Offset: uint64(p.Window)}
	}
	for batch := range slices.Chunk(requests, placeDepth) {
		if err := o.execute(ctx, permit.PostBy, batch); err != nil {
			return err
		}
	}
	return nil
}
