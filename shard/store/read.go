package store

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/oerr"
	"objstore/shard"
)

// onDevice runs f, which may wait for the device, on a goroutine that holds one of pool's slots, and waits for it
// until ctx ends. Then f is left to itself, and drop gets its result if that comes after all.
func onDevice[T any](ctx context.Context, d *drive, pool *ioPool, f func() (T, error), drop func(T)) (T, error) {
	slot, err := pool.acquire(ctx)
	if err != nil {
		var none T
		return none, err
	}
	return inSlot(ctx, d, pool, slot, f, drop)
}

// inSlot is onDevice for a caller that has acquired the slot. It always runs f.
func inSlot[T any](ctx context.Context, d *drive, pool *ioPool, slot int, f func() (T, error), drop func(T)) (T, error) {
	type result struct {
		v   T
		err error
	}
	var none T
	var err error
	answer := make(chan result, 1)
	var settled atomic.Bool // whoever sets it decides: the job that its result is taken, the caller that it is not
	d.jobs.Add(1)
	go func() {
		defer d.jobs.Add(-1)
		v, err := f()
		pool.release(slot)
		if settled.CompareAndSwap(false, true) {
			answer <- result{v, err}
		} else if drop != nil && err == nil {
			drop(v)
		}
	}()
	select {
	case r := <-answer:
		return r.v, r.err
	case <-ctx.Done():
		err = oerr.E("store.io", oerr.KindOf(ctx.Err()), ctx.Err())
	case <-d.abandoned:
		err = d.stopped("store.io")
	}
	if settled.CompareAndSwap(false, true) {
		return none, err
	}
	r := <-answer
	return r.v, r.err
}

// read implements Store.Read for one drive. check may be nil.
func (d *drive) read(ctx context.Context, req *shard.ReadRequest, buf *shard.Buf, dst []byte, check *blockCheck) ([]uint32, error) {
	const op = "store.read"
	start := time.Now()
	if uint64(len(dst)) != req.Length {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "read of %d bytes at %d into %d", req.Length, req.Offset, len(dst))
	}
	e := d.gate.enter()
	defer d.gate.leave(e)
	key, r, err := d.locate(ctx, req)
	if err != nil {
		return nil, err
	}
	table, err := d.readAt(ctx, key, &r, headerSize+int64(req.Offset), buf, dst, check)
	if err != nil {
		return nil, oerr.Wrap(op, err)
	}
	if r.Kind == rowRecord {
		table = r.table()
	}
	return d.finishRead(req, table, start), nil
}

// locate returns the row of the shard that req names, and checks req against it. The caller has entered d.gate.
func (d *drive) locate(ctx context.Context, req *shard.ReadRequest) (rowKey, row, error) {
	const op = "store.read"
	key := keyOf(req.Blob, req.Index)
	if req.Length == 0 || req.Offset%shard.BlockSize != 0 {
		return key, row{}, oerr.Errorf(op, oerr.InvalidArgument, "read of %d bytes at %d", req.Length, req.Offset)
	}
	r, ok, err := d.find(ctx, key)
	switch {
	case err != nil:
	case !ok:
		err = oerr.Errorf(op, oerr.ShardMissing, "no shard %s.%d on drive %d", req.Blob, req.Index, req.Drive)
	case r.Torn:
		err = oerr.Errorf(op, oerr.Corrupt, "shard %s.%d on drive %d has no end mark", req.Blob, req.Index, req.Drive)
	case req.Digest != 0 && req.Digest != r.Digest:
		err = oerr.Errorf(op, oerr.Corrupt, "shard %s.%d on drive %d has digest %016x, the commit says %016x", req.Blob, req.Index, req.Drive, r.Digest, req.Digest)
	case req.Offset >= r.Length || req.Length > r.Length-req.Offset || (req.Length%shard.BlockSize != 0 && req.Offset+req.Length != r.Length):
		err = oerr.Errorf(op, oerr.InvalidArgument, "read of %d bytes at %d from a shard of %d", req.Length, req.Offset, r.Length)
	}
	return key, r, err
}

// finishRead counts a successful read, and returns a copy of its part of the shard's checksum table.
func (d *drive) finishRead(req *shard.ReadRequest, table []uint32, start time.Time) []uint32 {
	d.met.reads.Add(1)
	d.met.readBytes.Add(int64(req.Length))
	d.met.readLatency.observe(time.Since(start))
	first := int(req.Offset / shard.BlockSize)
	return append([]uint32(nil), table[first:first+shard.Blocks(req.Length)]...)
}

// readSource says where a shard is read from. Jobs get a copy, because they may outlive the call.
type readSource struct {
	file fdKey
	key  rowKey
	row  row
	mode readMode
}

func (s *readSource) path(d *drive) string {
	if s.row.Kind == rowRecord {
		return d.segmentPath(s.row.Segment)
	}
	return shardPath(d.cfg.Path, s.key)
}

// readAt fills dst from off bytes after the beginning of the shard's header: from the page cache right here, from the
// device on another goroutine. That takes a bounce buffer, unless dst lies in a buf that can be pinned. It returns a
// file's checksum table.
func (d *drive) readAt(ctx context.Context, key rowKey, r *row, off int64, buf *shard.Buf, dst []byte, check *blockCheck) (table []uint32, err error) {
	file, start := r.file(key)
	src := readSource{file: file, key: key, row: *r}
	off += start
	e := d.fds.get(src.file)
	if e == nil && len(dst) >= minDirectRead { // a hand-off just to open the file costs less than a copy
		if e, err = d.openOnDevice(ctx, src); err != nil {
			return nil, err
		}
	}
	done := 0
	if e != nil {
		if src.mode = d.readModeOf(e.f, r, off, len(dst)); src.mode == readBuffered {
			done = readCached(e.f, e.table(r), dst, off, check)
		}
		table = e.crcs
		d.fds.release(e)
	}
	if d.pin(ctx, buf, dst[done:]) {
		return d.readPinned(ctx, src, off+int64(done), buf, dst[done:])
	}
	for done < len(dst) {
		n := min(len(dst)-done, readPiece)
		if table, err = d.readDevice(ctx, src, off+int64(done), dst[done:done+n]); err != nil {
			return nil, err
		}
		done += n
	}
	return table, nil
}

// openOnDevice is fileForRead for a caller that must not wait past the end of ctx.
func (d *drive) openOnDevice(ctx context.Context, src readSource) (*fdEntry, error) {
	open := func() (*fdEntry, error) { return d.fileForRead(src.file, src.key, &src.row) }
	return onDevice(ctx, d, d.reads, open, d.fds.release)
}

// deviceRead is what a job brings back.
type deviceRead struct {
	buf   *shard.Buf
	table []uint32
}

func (d *drive) readDevice(ctx context.Context, src readSource, pos int64, dst []byte) ([]uint32, error) {
	n := len(dst)
	got, err := onDevice(ctx, d, d.reads, func() (deviceRead, error) {
		// The job takes the buffer itself, so that it is released exactly once whoever sees the end.
		buf, err := d.bounce.Get(ctx, n)
		if err != nil {
			return deviceRead{}, err
		}
		table, err := d.readInto(&src, pos, buf.B)
		if err != nil {
			buf.Release()
		}
		return deviceRead{buf, table}, err
	}, func(v deviceRead) { v.buf.Release() })
	if err != nil {
		return nil, err
	}
	copy(dst, got.buf.B)
	got.buf.Release()
	return got.table, nil
}

// readInto runs on a job's goroutine: it opens the file if need be and reads.
func (d *drive) readInto(src *readSource, pos int64, b []byte) ([]uint32, error) {
	fk, key := src.file, src.key
	e, err := d.fileForRead(fk, key, &src.row)
	if err != nil {
		return nil, err
	}
	defer d.fds.release(e)
	n, err := d.pread(e, src, b, pos)
	if err != nil {
		return nil, d.readFailed(err)
	}
	if n < len(b) {
		d.fds.forget(fk)
		return nil, corrupt("shard %s.%d: read %d bytes at %d, expected %d: truncated", key.blob(), key.index(), n, pos, len(b))
	}
	d.met.deviceReads.Add(1)
	return e.crcs, nil
}

// fileForRead returns the open file from the cache, or opens it. The caller releases it.
func (d *drive) fileForRead(fk fdKey, key rowKey, r *row) (*fdEntry, error) {
	if e := d.fds.get(fk); e != nil {
		return e, nil
	}
	return d.openForRead(fk, key, r)
}

// openForRead opens a segment, or a shard file whose footer it checks and keeps.
func (d *drive) openForRead(fk fdKey, key rowKey, r *row) (*fdEntry, error) {
	gen := d.fds.generation()
	if r.Kind == rowRecord {
		f, err := d.fs.Open(d.segmentPath(r.Segment), syscall.O_RDONLY)
		if err != nil {
			return nil, d.readFailed(err)
		}
		f.Fadvise(0, 0, unix.FADV_RANDOM) // exactly what is asked for, in one request: neighbours are other objects
		return d.fds.add(fk, gen, f, nil), nil
	}
	f, err := d.fs.Open(shardPath(d.cfg.Path, key), syscall.O_RDONLY)
	if err != nil {
		return nil, d.readFailed(err)
	}
	ft, err := d.readFooter(f, key, r)
	if oerr.IsCorrupt(err) { // a newer format may have its footer elsewhere
		err = cmp.Or(newerHeader(f), err)
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return d.fds.add(fk, gen, f, ft.CRCs), nil
}

func (d *drive) readFooter(f File, key rowKey, r *row) (footer, error) {
	b := make([]byte, footerSize(r.Length))
	n, err := f.Pread(b, headerSize+int64(r.Length))
	if err != nil {
		return footer{}, d.readFailed(err)
	}
	if n < len(b) {
		return footer{}, corrupt("shard %s.%d: read %d bytes of footer, expected %d: truncated", key.blob(), key.index(), n, len(b))
	}
	ft, err := decodeFooter(b)
	if err != nil {
		return footer{}, fmt.Errorf("shard %s.%d: %w", key.blob(), key.index(), err)
	}
	return ft, checkFooter(&ft, d.owner, key, r)
}

func checkFooter(ft *footer, o owner, key rowKey, r *row) error {
	if ft.owner != o || keyOf(ft.Blob, ft.Index) != key || ft.Length != r.Length || ft.Digest != r.Digest {
		return corrupt("shard %s.%d: read a footer of shard %s.%d with length %d and digest %016x on drive %s, expected length %d and digest %016x",
			key.blob(), key.index(), ft.Blob, ft.Index, ft.Length, ft.Digest, ft.UUID, r.Length, r.Digest)
	}
	return nil
}

// readFailed classifies a failed open or read. Only the file's own absence is absence: with its folder gone too, nothing
// is known. What cannot be read while the drive can be read elsewhere is as bad as what is wrong, so that it is repaired;
// when the drive cannot be read at all, nothing is known of any shard. It may wait for the device.
func (d *drive) readFailed(err error) error {
	switch {
	case isNotExist(err):
		if _, serr := d.fs.Statfs(filepath.Join(d.cfg.Path, superName)); serr == nil {
			return oerr.E("store.read", oerr.ShardMissing, err)
		}
	case oerr.Exhausted(err):
		return oerr.E("store.read", oerr.Busy, err)
	}
	d.met.readErrors.Add(1)
	if isUnreadable(err) {
		dead := d.answers()
		if dead == nil {
			return oerr.Errorf("store.read", oerr.Corrupt, "unreadable, while the drive answers elsewhere: %w", err)
		}
		return oerr.Errorf("store.read", oerr.Unavailable, "%w; nor can the drive's superblock be read: %v", err, dead)
	}
	return oerr.E("store.read", oerr.Unavailable, err)
}

// answers reads the superblock, past the page cache: nil when the drive still gives what is known to be there.
func (d *drive) answers() error {
	path := filepath.Join(d.cfg.Path, superName)
	f, err := d.openDirect(path)
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := newAligned(headerSize)
	if err != nil {
		return err
	}
	defer unix.Munmap(b)
	if !d.direct {
		f.Fadvise(0, headerSize, unix.FADV_DONTNEED)
	}
	sb, err := superOf(f, path, b)
	if err != nil {
		return err
	}
	return checkOwner("store.probe", d.cfg.Path, sb.owner, d.owner)
}
