package store

import (
	"context"
	"errors"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/shard"
)

// piece is appended data that waits to be written.
type piece struct {
	buf  *shard.Buf
	data []byte
}

// fileWriter writes a shard of at least shard.SegmentLimit to a file of its own. While there is something to do, one
// goroutine (run) writes it in order; appends wait when maxAppends pieces are queued. The last piece is kept until
// Commit, so that cells and footer go out in one write.
type fileWriter struct {
	writer
	path string        // where it is written; a repair is renamed when durable
	room chan struct{} // capacity 1: a piece was taken, the runner stopped, or the writer ended
	size int64

	// mu guards these too:
	crcs     []uint32
	queue    []piece
	running  bool
	paused   bool // at some time: the last piece is not kept
	reserved bool // size is still in space.pending

	record *recordWriter // mu; what it has become, or nil: see mibrecord.go

	// The runner's alone:
	f     File
	made  bool // the file exists, or may
	wrote int64
}

// initLocked completes a new writer; old is the row that it replaces.
func (w *fileWriter) initLocked(old *row) {
	w.old = old
	w.path = shardPath(w.d.cfg.Path, w.key)
	if old != nil {
		w.path += repairSuffix
	}
	w.size = fileSize(w.spec.Length)
	w.done, w.room = make(chan struct{}), make(chan struct{}, 1)
	w.crcs = make([]uint32, 0, min(shard.Blocks(w.spec.Length), 1024)) // thousands of writers may be paused
}

// Append implements shard.Writer.
func (w *fileWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.append(ctx, buf, data, crcs, false)
}

// AppendChecked implements shard.Writer.
func (w *fileWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.append(ctx, buf, data, crcs, true)
}

func (w *fileWriter) append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32, checked bool) error {
	b, held, _, end, err := w.admit(ctx, buf, data, crcs, checked)
	if err != nil {
		if end {
			w.cancel(err)
		}
		return err
	}
	for {
		w.mu.Lock()
		if w.state != writerOpen {
			err := w.err
			w.mu.Unlock()
			b.Release()
			return oerr.Wrap("store.append", err)
		}
		if len(w.queue) < maxAppends {
			break
		}
		w.mu.Unlock()
		select {
		case <-w.room:
		case <-ctx.Done():
			b.Release()
			err := oerr.E("store.append", oerr.KindOf(ctx.Err()), ctx.Err())
			w.cancel(err)
			return err
		}
	}
	defer w.mu.Unlock()
	w.queue = append(w.queue, piece{b, held})
	w.crcs = append(w.crcs, crcs...)
	w.have += uint64(len(data))
	w.kickLocked()
	return nil
}

// takeLocked returns what may be written now: everything but the last piece of an uncommitted shard.
func (w *fileWriter) takeLocked() (pieces []piece) {
	n := len(w.queue)
	if w.keepsLastLocked() {
		n--
	}
	pieces = append(pieces, w.queue[:n]...)
	w.queue = append(w.queue[:0], w.queue[n:]...)
	return pieces
}

func (w *fileWriter) keepsLastLocked() bool {
	return len(w.queue) > 0 && w.state == writerOpen && w.have == w.spec.Length && !w.paused
}

// idleLocked reports whether the runner has nothing to do.
func (w *fileWriter) idleLocked() bool {
	return w.state == writerOpen && (len(w.queue) == 0 || len(w.queue) == 1 && w.keepsLastLocked())
}

// rest stops the runner if it has nothing to do.
func (w *fileWriter) rest() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running = !w.idleLocked(); !w.running {
		select {
		case w.room <- struct{}{}:
		default:
		}
	}
	return !w.running
}

// Pause implements shard.Writer. The writer keeps its open file and its checksums.
func (w *fileWriter) Pause(ctx context.Context) error {
	for {
		w.mu.Lock()
		err := w.pausableLocked()
		if err == nil {
			w.paused = true
			w.kickLocked()
		}
		running := w.running
		w.mu.Unlock()
		if err == nil && !running {
			return nil
		}
		if err == nil {
			select {
			case <-w.room:
				continue
			case <-ctx.Done():
				err = oerr.E("store.pause", oerr.KindOf(ctx.Err()), ctx.Err())
			}
		}
		w.cancel(err)
		return err
	}
}

func (w *fileWriter) kickLocked() {
	if w.running || w.idleLocked() {
		return
	}
	w.running = true
	w.d.jobs.Add(1)
	go w.run()
}

// run writes until there is nothing to write, seals after a commit, cleans up after a cancel.
func (w *fileWriter) run() {
	defer w.d.jobs.Add(-1)
	slot, err := w.d.writes.acquire(context.Background()) // bounded by the number of writers; the drive's deadline is the fence
	if err != nil {
		w.fail(err)
		w.cleanup()
		return
	}
	for {
		w.mu.Lock()
		pieces, state := w.takeLocked(), w.state
		if state == writerQueued {
			w.state = writerTaken
		}
		if state == writerEnded {
			w.mu.Unlock()
			release(pieces)
			w.cleanup()
			w.d.writes.release(slot)
			return
		}
		w.mu.Unlock()
		select {
		case w.room <- struct{}{}:
		default:
		}
		err := w.write(pieces, state == writerQueued)
		release(pieces)
		if err != nil {
			w.fail(err)
			w.cleanup()
			w.d.writes.release(slot)
			return
		}
		if state == writerQueued {
			if err := w.sync(); err != nil {
				w.fail(err)
				w.cleanup()
			} else {
				w.seal()
			}
			w.d.writes.release(slot)
			return
		}
		// A slot is for one write: long shards take turns with others.
		w.d.writes.release(slot)
		if w.rest() {
			return
		}
		if slot, err = w.d.writes.acquire(context.Background()); err != nil {
			w.fail(err)
			w.cleanup()
			return
		}
	}
}

func release(pieces []piece) {
	for _, p := range pieces {
		p.buf.Release()
	}
}

// write puts the pieces where they belong, with the header before the first and the footer after the last.
func (w *fileWriter) write(pieces []piece, last bool) error {
	d := w.d
	if cause := d.fenceCause(); cause != nil {
		return oerr.E("store.write", oerr.DriveFenced, cause)
	}
	var bufs [][]byte
	pos := w.wrote
	if w.f == nil {
		if err := w.create(); err != nil {
			return err
		}
		b := d.headers.get()
		defer d.headers.put(b)
		h := header{owner: d.owner, Kind: kindFile, Spec: w.spec}
		h.encode(b)
		bufs = append(bufs, b)
		w.wrote += headerSize
	}
	for _, p := range pieces {
		bufs = append(bufs, p.data)
		w.wrote += int64(len(p.data))
	}
	if last {
		b, free, err := d.footerMemory(w.spec.Length)
		if err != nil {
			return oerr.E("store.write", oerr.Busy, err)
		}
		defer free()
		f := footer{owner: d.owner, Blob: w.spec.Blob, Index: w.spec.Index, Length: w.spec.Length, Digest: w.row.Digest,
			Stripes: stripes(w.spec.Length, w.spec.CellSize), CRCs: w.crcs}
		f.encode(b)
		bufs = append(bufs, b)
		w.wrote += int64(len(b))
	}
	if len(bufs) == 0 {
		return nil
	}
	if err := writeFull(w.f, bufs, pos); err != nil {
		return d.writeFailed("store.write", err)
	}
	d.met.writtenBytes.Add(w.wrote - pos)
	return nil
}

// footerMemory returns aligned memory for a shard's footer. Up to 62 MiB of cells, that is one pooled
// block: unmapping memory interrupts every core that runs this process.
func (d *drive) footerMemory(length uint64) (b []byte, free func(), err error) {
	if footerSize(length) == headerSize {
		b = d.headers.get()
		return b, func() { d.headers.put(b) }, nil
	}
	b, err = newAligned(footerSize(length))
	return b, func() { _ = unix.Munmap(b) }, err // fails only for a slice that is not a mapping
}

func (w *fileWriter) create() error {
	d := w.d
	flags := d.openFlags(syscall.O_CREAT | syscall.O_EXCL | syscall.O_RDWR)
	f, err := d.fs.Open(w.path, flags)
	if errors.Is(err, syscall.EEXIST) { // no row and no writer: what a failed attempt left
		if err = d.removeUnfinished(w.path); isNewer(err) {
			return err
		} else if err == nil {
			f, err = d.fs.Open(w.path, flags)
		}
	}
	if err != nil {
		return d.writeFailed("store.write", err)
	}
	w.f, w.made = f, true
	// One extent, and no length to update at each append.
	if err := f.Fallocate(0, 0, w.size); err != nil && !isUnsupported(err) {
		return d.writeFailed("store.write", err)
	}
	w.unreserve()
	return nil
}

// sync makes the file durable under its own name; seal syncs the directory.
func (w *fileWriter) sync() error {
	d := w.d
	if err := d.met.timeSync(w.f.Fdatasync); err != nil {
		return d.syncFailed("store.sync", err)
	}
	if !d.direct {
		w.f.Fadvise(0, 0, unix.FADV_DONTNEED)
	}
	err := w.f.Close()
	w.f = nil
	if err != nil {
		return d.syncFailed("store.sync", err)
	}
	if final := shardPath(d.cfg.Path, w.key); w.path != final {
		if err := d.fs.Rename(w.path, final); err != nil {
			return d.syncFailed("store.sync", err)
		}
		w.path = final
	}
	return nil
}

// seal syncs a durable file's directory, sets its row and ends the writer. Files rarely share one of the 256
// directories, so queueing for the filer would save no sync and make each wait for all the others.
//
// Where the row that it replaces says something else of the shard, that is taken back in
// the log first: the new row is not durable when the shard is acknowledged, and after a crash the old one would be
// believed. A file without a row is read, and found to be whole.
func (w *fileWriter) seal() {
	if w.old == nil || !w.old.Torn && w.old.Length == w.row.Length && w.old.Digest == w.row.Digest {
		w.finish(w.d.filer.batch([]*fileWriter{w}, nil))
		return
	}
	if err := w.d.commit.push(logOp{del: &deletion{d: w.d, key: w.key, old: *w.old, by: w}}); err != nil {
		w.finish(err)
	}
}

// Commit implements shard.Writer.
func (w *fileWriter) Commit(ctx context.Context) (shard.Ack, error) {
	w.mu.Lock()
	end, err := w.committableLocked()
	if err == nil && w.fitsRecordLocked() {
		r := w.becomeRecordLocked()
		w.mu.Unlock()
		w.unreserve()
		return r.Commit(ctx)
	}
	if err == nil {
		w.row = row{Kind: rowFile, Length: w.spec.Length, Digest: shard.Digest(w.crcs)}
		w.state = writerQueued
		w.kickLocked()
	}
	w.mu.Unlock()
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
func (w *fileWriter) Abort(cause error) { w.cancel(aborted(cause)) }

// cancel implements abortable. The runner removes the file; the claim is kept until it has, which a drive that hangs may
// put off for long. So what waits to be written is released here.
func (w *fileWriter) cancel(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.record != nil {
		w.record.cancel(err)
	}
	if w.state >= writerTaken {
		return
	}
	w.err = err
	w.endLocked()
	select {
	case w.room <- struct{}{}:
	default:
	}
	w.kickLocked()
}

// fail ends the writer from within the runner.
func (w *fileWriter) fail(err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err == nil {
		w.err = err
	}
	w.endLocked()
}

// endLocked lets go of what waits to be written; what is being written is the runner's.
func (w *fileWriter) endLocked() {
	w.state = writerEnded
	release(w.queue)
	w.queue = nil
}

// cleanup removes what was written and lets go of everything. It runs once, last.
func (w *fileWriter) cleanup() {
	if w.f != nil {
		w.f.Close()
		w.f = nil
	}
	if w.made && w.d.fenceCause() == nil {
		w.d.fs.Remove(w.path) // what stays is found at the next open: it has no row
		w.d.space.refresh()
	}
	w.finish(nil)
}

// finish is the last step of success (err nil and none before) and of failure.
func (w *fileWriter) finish(err error) {
	w.mu.Lock()
	if w.err == nil {
		w.err = err
	}
	w.endLocked()
	ok, stop := w.err == nil, w.stop
	w.mu.Unlock()
	w.unreserve()
	if stop != nil {
		stop()
	}
	if ok {
		w.d.met.shardsWritten.Add(1)
		w.d.met.writeLatency.observe(time.Since(w.at))
	}
	w.d.claims.release(w.key)
	close(w.done)
	select {
	case w.room <- struct{}{}:
	default:
	}
}

func (w *fileWriter) unreserve() {
	w.mu.Lock()
	had := w.reserved
	w.reserved = false
	w.mu.Unlock()
	if had {
		w.d.space.allocated(w.size)
	}
}
