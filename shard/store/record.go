package store

import (
	"context"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// recordWriter writes a shard of at most shard.SegmentLimit. It keeps the appended buffers and hands them to the committer,
// which places its row.
type recordWriter struct {
	writer
	pieces [][]byte     // mu
	bufs   []*shard.Buf // mu

	spool   *spool // mu; nil before the first Pause
	spooled uint64 // mu; bytes in it, which come before pieces
}

// Append implements shard.Writer.
func (w *recordWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.append(ctx, buf, data, crcs, false)
}

// AppendChecked implements shard.Writer.
func (w *recordWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.append(ctx, buf, data, crcs, true)
}

func (w *recordWriter) append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32, checked bool) error {
	b, held, have, end, err := w.admit(ctx, buf, data, crcs, checked)
	if err != nil {
		if end {
			w.cancel(err)
		}
		return err
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state != writerOpen { // canceled meanwhile
		b.Release()
		return oerr.Wrap("store.append", w.err)
	}
	w.pieces, w.bufs = append(w.pieces, held), append(w.bufs, b)
	first := int(have / shard.BlockSize)
	w.row.ncrc = uint8(first + copy(w.row.crcs[first:], crcs))
	w.have += uint64(len(data))
	return nil
}

// Commit implements shard.Writer.
func (w *recordWriter) Commit(ctx context.Context) (shard.Ack, error) {
	w.mu.Lock()
	end, err := w.committableLocked()
	if err == nil && w.spooled > 0 {
		w.mu.Unlock()
		if err := w.unspool(ctx); err != nil {
			w.cancel(err)
			return shard.Ack{}, err
		}
		w.mu.Lock()
		end, err = w.committableLocked()
	}
	if err == nil {
		w.state = writerQueued
		w.row.Kind, w.row.Length, w.row.Digest = rowRecord, w.spec.Length, shard.Digest(w.row.table())
	}
	w.mu.Unlock()
	if err == nil {
		err = w.d.commit.push(logOp{put: w})
		end = err != nil
	}
	var ack shard.Ack
	if err == nil {
		ack, end, err = w.outcome(ctx)
	}
	if end {
		w.cancel(err)
	}
	return ack, err
}

// Abort implements shard.Writer.
func (w *recordWriter) Abort(cause error) { w.cancel(aborted(cause)) }

// cancel implements abortable.
func (w *recordWriter) cancel(err error) {
	w.mu.Lock()
	if w.state >= writerTaken {
		w.mu.Unlock()
		return
	}
	stop := w.endLocked(err)
	w.mu.Unlock()
	w.gone(stop)
}

// begin is the committer's: from here on the record will be written. False when the writer was canceled meanwhile.
func (w *recordWriter) begin() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state != writerQueued {
		return false
	}
	w.state = writerTaken
	return true
}

// place settles where the record goes and encodes its header.
func (w *recordWriter) place(b []byte, l *segmentLog, pos int64) {
	w.row.Segment, w.row.Offset = l.number, uint64(pos)
	h := header{owner: w.d.owner, Kind: kindRecord, Spec: w.spec, Generation: l.generation, Segment: l.number,
		Offset: uint64(pos), Digest: w.row.Digest, CRCs: w.row.table()}
	h.encode(b)
}

// finish is the committer's answer.
func (w *recordWriter) finish(err error) {
	w.mu.Lock()
	stop := w.endLocked(err)
	w.mu.Unlock()
	if err == nil {
		w.d.met.shardsWritten.Add(1)
		w.d.met.writeLatency.observe(time.Since(w.at))
	}
	w.gone(stop)
}

func (w *recordWriter) endLocked(err error) (stop func() bool) {
	w.state, w.err = writerEnded, err
	for _, b := range w.bufs {
		b.Release()
	}
	w.bufs, w.pieces = nil, nil
	if w.spool != nil {
		w.spool.close()
	}
	return w.stop
}

func (w *recordWriter) gone(stop func() bool) {
	if stop != nil {
		stop()
	}
	w.d.claims.release(w.key)
	close(w.done)
}
