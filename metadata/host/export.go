package host

import (
	"context"
	"errors"
	"io"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// exportChunkBytes is the size of an export's chunks, unless one row is larger.
const exportChunkBytes = 256 << 10

// Export is a consistent copy of one group's rows, which is read in chunks.
type Export struct {
	Index, Term uint64 // of the last entry that the rows include

	chunks chan []byte
	cancel context.CancelCauseFunc
	ended  context.Context // its cause is io.EOF once the last chunk has been taken
}

// Export takes a snapshot of a group that includes every write acknowledged before the call. Only the leader can; the export
// then survives a change of leader. It releases the snapshot after the last chunk, at Close, when the replica stops, or when
// no chunk has been taken for idle. ctx limits only this call.
func (h *Host) Export(ctx context.Context, g ident.Group, idle time.Duration) (*Export, error) {
	const op = "host.export"
	r := h.replica(g)
	if _, err := h.ReadIndex(ctx, g); err != nil {
		return nil, err
	}
	e := &Export{chunks: make(chan []byte)}
	e.ended, e.cancel = context.WithCancelCause(h.ctx)
	opened := make(chan struct{})
	if r == nil || !h.background(func() { e.cancel(e.run(h.stores.state, r, g, idle, opened)) }) {
		e.Close()
	}
	select {
	case <-opened:
		return e, nil
	case <-e.ended.Done():
		if err := e.err(); !errors.Is(err, io.EOF) {
			return nil, err
		}
		return e, nil // the group has no rows
	case <-ctx.Done():
		e.Close()
		return nil, oerr.Wrap(op, ctx.Err())
	}
}

// run offers the chunks one by one. It returns io.EOF after the last.
func (e *Export) run(state *stateStore, r *replica, g ident.Group, idle time.Duration, opened chan<- struct{}) error {
	src, err := newSnapshotSource(state, chunkInfo{group: g}, 0)
	if err != nil {
		return err
	}
	defer src.close() //nolint:errcheck // read errors are in src.rows.err
	meta, err := decodeAppliedMeta(src.meta)
	if err != nil {
		return err
	}
	e.Index, e.Term = meta.index, meta.term
	close(opened)
	for {
		var chunk []byte
		for ; src.ok && len(chunk) < exportChunkBytes; src.ok = src.rows.next() {
			chunk = appendRow(chunk, src.rows.key, src.rows.value)
		}
		switch {
		case src.rows.err != nil:
			return src.rows.err
		case r.shared.stopped.Load() != nil: // its rows may be wrong, or being deleted
			return r.stoppedError("host.export")
		case len(chunk) == 0:
			return io.EOF
		}
		select {
		case e.chunks <- chunk:
		case <-e.ended.Done():
			return e.ended.Err()
		case <-time.After(idle):
			return errors.New("no rows were read for " + idle.String())
		}
	}
}

// Next returns the next chunk for EachRow, and io.EOF after the last. A chunk is never empty and belongs to the caller.
func (e *Export) Next(ctx context.Context) ([]byte, error) {
	select {
	case chunk := <-e.chunks:
		return chunk, nil
	case <-e.ended.Done():
		return nil, e.err()
	case <-ctx.Done():
		return nil, oerr.Wrap("host.export", ctx.Err())
	}
}

func (e *Export) err() error {
	cause := context.Cause(e.ended)
	if cause == io.EOF { //nolint:errorlint // a wrapped EOF is a failed read, not the end of the rows
		return io.EOF
	}
	if oerr.IsCorrupt(cause) {
		return cause
	}
	return oerr.Errorf("host.export", oerr.Unavailable, "the export was stopped: %s", oerr.Message(cause))
}

// Ended reports whether Next has no more chunks to return.
func (e *Export) Ended() bool { return e.ended.Err() != nil }

// Close ends the export. It does not wait for the drive.
func (e *Export) Close() { e.cancel(nil) }

// EachRow calls f for each row of an export's chunk. The slices point into the chunk.
func EachRow(chunk []byte, f func(key, value []byte) error) error {
	for len(chunk) > 0 {
		key, value, rest, err := nextRow(chunk)
		if err == nil {
			err = f(key, value)
		}
		if err != nil {
			return err
		}
		chunk = rest
	}
	return nil
}
