package store

import (
	"context"
	"sync"
	"syscall"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

// spool keeps the cells of a paused record in a temporary file, until Commit reads them back.
//
// A record is appended to its segment in one piece, so its writer keeps the appended buffers. A
// paused writer may keep none. The invariant: a spool is never synced and never part of a shard. It
// is unlinked before its first write, and its cells are verified again on their way to the segment.
//
// Storing a paused small shard as a file would be a new format, in which a repair can replace a
// file by a record, and each commit would need two syncs of its own. The spool costs a second
// write, which often never leaves the page cache.
type spool struct {
	d   *drive
	key rowKey
	mu  struct {
		sync.Mutex // held during I/O, by goroutines that count in d.jobs
		f          File
		closed     bool
	}
}

// spoolStart is the offset of the cells. Should a crash undo the unlink, recovery reads the first
// block as a header, and a client's bytes must not pass for one.
const spoolStart = headerSize

// Pause implements shard.Writer.
func (w *recordWriter) Pause(ctx context.Context) error {
	slot, err := w.d.writes.acquire(ctx)
	if err != nil {
		w.cancel(err)
		return err
	}
	w.mu.Lock()
	if err = w.pausableLocked(); err == nil && w.spool == nil {
		w.spool = &spool{d: w.d, key: w.key}
	}
	if err != nil {
		w.mu.Unlock()
		w.d.writes.release(slot)
		w.cancel(err)
		return err
	}
	s := w.spool
	pieces := w.pieces
	bufs := w.bufs
	from := w.spooled
	to := w.have
	w.pieces = nil
	w.bufs = nil
	w.spooled = to
	w.mu.Unlock()
	_, err = inSlot(ctx, w.d, w.d.writes, slot, func() (none struct{}, err error) {
		err = s.write(pieces, int64(from), int64(to-from))
		for _, b := range bufs {
			b.Release()
		}
		return none, err
	}, nil)
	if err != nil {
		w.cancel(err)
	}
	return err
}

// unspool puts the spooled cells in front of those that were appended since.
func (w *recordWriter) unspool(ctx context.Context) error {
	w.mu.Lock()
	s := w.spool
	n := w.spooled
	crcs := w.row.crcs
	w.mu.Unlock()
	buf, err := w.d.copies.Get(ctx, int(n))
	if err != nil {
		return err
	}
	defer buf.Release()
	slot, err := w.d.writes.acquire(ctx)
	if err != nil {
		return err
	}
	buf.Retain() // the read may outlast this call
	_, err = inSlot(ctx, w.d, w.d.writes, slot, func() (struct{}, error) {
		defer buf.Release()
		return struct{}{}, s.read(buf.B)
	}, nil)
	if err == nil {
		err = shard.CheckBlocks(w.spec.Blob, w.spec.Index, 0, buf.B, crcs[:shard.Blocks(n)])
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.state != writerOpen { // canceled meanwhile
		return w.err
	}
	if err == nil {
		buf.Retain()
		w.pieces, w.bufs = append([][]byte{buf.B}, w.pieces...), append(w.bufs, buf)
	}
	return err
}

// write stores pieces, n bytes in all, at the shard's offset off.
func (s *spool) write(pieces [][]byte, off, n int64) error {
	const op = "store.spool"
	d := s.d
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.closed || n == 0 {
		return nil // the writer's next call says why it ended
	}
	if cause := d.fenceCause(); cause != nil {
		return oerr.E(op, oerr.DriveFenced, cause)
	}
	if err := d.space.take(n); err != nil {
		return d.space.noteRefusal(n, err)
	}
	defer d.space.allocated(n)
	if s.mu.f == nil {
		// The name is unique, because this may outlast the writer's claim on the shard.
		path := shardPath(d.cfg.Path, s.key) + "." + ident.New().String() + repairSuffix
		f, err := d.fs.Open(path, syscall.O_CREAT|syscall.O_EXCL|syscall.O_RDWR)
		if err != nil {
			return d.writeFailed(op, err)
		}
		s.mu.f = f
		if err := d.fs.Remove(path); err != nil {
			return d.writeFailed(op, err)
		}
	}
	if err := writeFull(s.mu.f, pieces, spoolStart+off); err != nil {
		return d.writeFailed(op, err)
	}
	return nil
}

// read fills b with the first cells of the shard.
func (s *spool) read(b []byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.mu.f == nil {
		return aborted(nil)
	}
	return s.d.readExactly(s.mu.f, b, spoolStart, s.key)
}

// close frees the file in the background. The caller holds the writer's claim.
func (s *spool) close() {
	s.d.jobs.Add(1)
	go func() {
		defer s.d.jobs.Add(-1)
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.mu.f != nil {
			_ = s.mu.f.Close() // nothing in it is needed any more
		}
		s.mu.f, s.mu.closed = nil, true
	}()
}
