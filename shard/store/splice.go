package store

import (
	"context"
	"errors"
	"io"
	"time"

	"objstore/internal/oerr"
	"objstore/shard"
	"objstore/shard/internal/splice"
)

// maxPipes limits the ranges of one store that wait in pipes. Each takes two file descriptors. Together they take half of
// the pipe capacity that Linux grants a user by default (fs.pipe-user-pages-soft).
const maxPipes = 32

func (f *osFile) Splice(off int64, n int) (*splice.Pipe, error) {
	p, err := splice.Read(f.fd, off, n)
	return p, pathErr("splice", f.path, err)
}

// splicedCells is a pipe that counts against maxPipes until it is closed.
type splicedCells struct {
	*splice.Pipe
	store *Store
}

func (c splicedCells) Close() {
	c.Pipe.Close()
	c.store.pipes.Add(-1)
}

// Splice implements shard.Local for shards of at least shard.SegmentLimit.
//
// A record can be deleted while a socket still references its pages. Its hole then takes whole
// pages out of the cache, which leaves their bytes alone. The kernel zeroes only the part of a large
// folio that straddles the hole, and segments are read without such folios. If another program has
// left one, the receiver finds a wrong checksum, and decodes the block from other shards.
func (s *Store) Splice(ctx context.Context, req shard.ReadRequest) (shard.Spliced, []uint32, error) {
	d, err := s.lookup(ctx, "store.read", &req.Ref)
	if err != nil {
		return nil, nil, err
	}
	defer d.leave()
	if s.pipes.Add(1) > maxPipes {
		s.pipes.Add(-1)
		return nil, nil, nil
	}
	pipe, crcs, err := d.splice(ctx, &req)
	if err != nil {
		s.pipes.Add(-1)
		if errors.Is(err, splice.ErrUnavailable) {
			err = nil
		}
		return nil, nil, err
	}
	return splicedCells{pipe, s}, crcs, nil
}

// splice reads a range of a shard into a pipe. It always needs one of the drive's read slots, because splice(2) cannot
// be told to use only the page cache. When no slot is free it declines, so that cached data does not wait for the drive.
func (d *drive) splice(ctx context.Context, req *shard.ReadRequest) (*splice.Pipe, []uint32, error) {
	if len(d.reads.slots) == 0 {
		return nil, nil, splice.ErrUnavailable
	}
	start := time.Now()
	e := d.gate.enter()
	defer d.gate.leave(e)
	key, r, err := d.locate(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	if r.Length < shard.SegmentLimit {
		return nil, nil, splice.ErrUnavailable
	}
	off, n := headerSize+int64(req.Offset), int(req.Length)
	got, err := onDevice(ctx, d, d.reads,
		func() (pipedRead, error) { return d.spliceFrom(key, &r, off, n) },
		func(late pipedRead) { late.pipe.Close() })
	if err != nil {
		return nil, nil, oerr.Wrap("store.read", err)
	}
	return got.pipe, d.finishRead(req, got.table, start), nil
}

// pipedRead is a range of a shard, and the checksums of the whole shard.
type pipedRead struct {
	pipe  *splice.Pipe
	table []uint32
}

// spliceFrom opens the shard's file if necessary and reads n bytes at off. It may wait for the drive.
func (d *drive) spliceFrom(key rowKey, r *row, off int64, n int) (pipedRead, error) {
	fk, start := r.file(key)
	e, err := d.fileForRead(fk, key, r)
	if err != nil {
		return pipedRead{}, err
	}
	defer d.fds.release(e)
	pipe, err := e.f.Splice(start+off, n)
	switch {
	case errors.Is(err, io.ErrUnexpectedEOF):
		d.fds.forget(fk)
		err = corrupt("shard %s.%d is truncated: the file ends within the %d bytes at %d", key.blob(), key.index(), n, off)
	case err != nil && !errors.Is(err, splice.ErrUnavailable):
		err = d.readFailed(err)
	}
	return pipedRead{pipe, e.table(r)}, err
}
