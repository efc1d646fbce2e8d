package dc

import (
	"context"
	"errors"
	"slices"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/internal/staged"
)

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
	if n <= 0 || n > slotSize {
		return NonePosted, ErrWindow
	}
	return f.place(ctx, s, func(ctx context.Context, o *Order, postBy time.Time) error {
		slots, err := f.staging.take(ctx, 1)
		if err != nil {
			return err
		}
		if err = fill(ctx, f.staging.slot(slots[0])[:n]); err == nil {
			err = o.sendPieces(ctx, postBy, staged.Request{Slot: slots[0], Length: n}, pieces)
		}
		if !errors.Is(err, staged.ErrStuck) {
			f.staging.put(slots)
		}
		return err
	})
}

// SendFunc writes pieces of a PlacementPool buffer to their places in the window, and waits for
// their completion. If the adapter cannot be stopped, it fails and retains buf.
type SendFunc func(buf *shard.Buf, pieces []shard.Piece) error

// PlaceFrom is Place for a caller that brings its own buffers. produce may call send several times,
// one call after another, and must return its first error.
func (f *Fabric) PlaceFrom(ctx context.Context, s Spec, produce func(ctx context.Context, send SendFunc) error) (Ending, error) {
	return f.place(ctx, s, func(ctx context.Context, o *Order, postBy time.Time) error {
		return produce(ctx, func(buf *shard.Buf, pieces []shard.Piece) error {
			return o.sendPieces(ctx, postBy, staged.Request{Buf: buf, Length: len(buf.B)}, pieces)
		})
	})
}

// place runs work on a new order, under a single permit.
func (f *Fabric) place(ctx context.Context, s Spec, work func(ctx context.Context, o *Order, postBy time.Time) error) (Ending, error) {
	s.Window.Size = min(s.Window.Size, 1<<32-1)
	o, err := f.Lease(ctx, s)
	if err != nil {
		return NonePosted, err
	}
	permit, err := s.guard(o.ctx).Permit(o.ctx, clientwait.Write)
	if err == nil {
		ctx, cancel := context.WithDeadline(o.ctx, permit.StopAt)
		err = work(ctx, o, permit.PostBy)
		cancel()
	}
	err = errors.Join(err, o.Close())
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

// sendPieces writes pieces of the slot or buffer that from names, and waits for all of them.
func (o *Order) sendPieces(ctx context.Context, postBy time.Time, from staged.Request, pieces []shard.Piece) error {
	requests := make([]staged.Request, len(pieces))
	for i, p := range pieces {
		if uint64(p.At)+uint64(p.Len) > uint64(from.Length) {
			return ErrWindow
		}
		requests[i] = staged.Request{Op: verbs.OpWrite, Slot: from.Slot, Start: int(p.At), Length: int(p.Len), Offset: uint64(p.Window)}
		if from.Buf != nil {
			requests[i].Buf, requests[i].Data = from.Buf, from.Buf.B[p.At:][:p.Len]
		}
	}
	for batch := range slices.Chunk(requests, o.f.cfg.sendDepth()-reservedDepth) {
		if err := o.executeInTurn(ctx, postBy, batch); err != nil {
			return err
		}
	}
	return nil
}
