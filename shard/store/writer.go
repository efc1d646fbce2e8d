package store

import (
	"context"
	"reflect"
	"sync"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
)

// Where a writer stands. Order matters: at or after writerTaken it can no longer be canceled.
const (
	writerOpen   = iota // appends may come
	writerQueued        // committed, waits for its turn
	writerTaken         // being made durable
	writerEnded
)

// writer is what the writers of records and of files have in common.
type writer struct {
	d    *drive
	spec shard.Spec
	key  rowKey
	old  *row // what a repair replaces
	row  row
	done chan struct{} // closed when the writer has ended
	at   time.Time

	mu    sync.Mutex // guards what follows
	stop  func() bool
	state int
	err   error
	have  uint64
}

func (w *writer) about() *shard.Spec { return &w.spec }

// admit checks an append and holds its data for a write after Append returned. end says that the writer ends by err.
func (w *writer) admit(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32, checked bool) (b *shard.Buf, held []byte, have uint64, end bool, err error) {
	const op = "store.append"
	w.mu.Lock()
	have, err = w.have, w.err
	if err == nil && w.state != writerOpen {
		err = oerr.Errorf(op, oerr.InvalidArgument, "append after commit")
	}
	w.mu.Unlock()
	if err != nil {
		return nil, nil, have, false, err
	}
	n := uint64(len(data))
	if n == 0 || n > w.spec.Length-have || n%shard.Align != 0 || (n%shard.BlockSize != 0 && have+n != w.spec.Length) {
		return nil, nil, have, true, oerr.Errorf(op, oerr.InvalidArgument, "append of %d bytes at %d to a shard of %d", n, have, w.spec.Length)
	}
	if !checked {
		if err := shard.CheckBlocks(w.spec.Blob, w.spec.Index, have/shard.BlockSize, data, crcs); err != nil {
			return nil, nil, have, true, oerr.Wrap(op, err)
		}
	}
	b, held, err = w.d.hold(ctx, buf, data)
	return b, held, have, err != nil, err
}

// hold retains buf when data can be written from where it is, else it copies (data without a buffer, or not aligned for
// O_DIRECT).
func (d *drive) hold(ctx context.Context, buf *shard.Buf, data []byte) (*shard.Buf, []byte, error) {
	if buf != nil && (!d.direct || reflect.ValueOf(data).Pointer()%512 == 0) {
		buf.Retain()
		return buf, data, nil
	}
	b, err := d.copies.Get(ctx, len(data))
	if err != nil {
		return nil, nil, oerr.Wrap("store.append", err)
	}
	copy(b.B, data)
	d.met.copiedBytes.Add(int64(len(data)))
	return b, b.B, nil
}

// pausableLocked says whether Pause may go on. An open writer has its claim.
func (w *writer) pausableLocked() error {
	switch {
	case w.err != nil:
		return w.err
	case w.state != writerOpen:
		return oerr.Errorf("store.pause", oerr.InvalidArgument, "pause after commit")
	}
	return w.d.claims.pause(w.key, w.spec.Writer.Node)
}

// committableLocked says whether Commit may go on; end says that the writer ends by err.
func (w *writer) committableLocked() (end bool, err error) {
	const op = "store.commit"
	switch {
	case w.err != nil:
		return false, w.err
	case w.state != writerOpen:
		return false, oerr.Errorf(op, oerr.InvalidArgument, "commit after commit")
	case w.have != w.spec.Length:
		return true, oerr.Errorf(op, oerr.InvalidArgument, "commit after %d bytes, expected %d", w.have, w.spec.Length)
	}
	return false, nil
}

// outcome waits for the end of a commit. end says that the caller gave up: the writer is taken back if it still waits for
// its turn; otherwise the outcome is unknown and the shard may land.
func (w *writer) outcome(ctx context.Context) (ack shard.Ack, end bool, err error) {
	select {
	case <-w.done:
	case <-w.d.abandoned:
		return shard.Ack{}, true, w.d.stopped("store.commit")
	case <-ctx.Done():
		return shard.Ack{}, true, oerr.E("store.commit", oerr.KindOf(ctx.Err()), ctx.Err())
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		return shard.Ack{}, false, w.err
	}
	return shard.Ack{Drive: w.spec.Drive, Incarnation: w.spec.Incarnation, Digest: w.row.Digest}, false, nil
}

// aborted is the error of a writer that was given up for cause; nil is context.Canceled.
func aborted(cause error) error {
	if cause == nil {
		cause = context.Canceled
	}
	return oerr.E("store.writer", oerr.Canceled, cause)
}
