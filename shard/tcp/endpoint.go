package tcp

import (
	"context"
	"fmt"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/shard"
)

var _ shard.Endpoint = (*peer)(nil)

// answer reads the next frame and expects kind; the far side's error comes as a farError.
func answer(l *link, kind byte) (header, error) {
	h, err := l.next()
	switch {
	case err != nil:
		return h, unexpected(err)
	case h.kind == kindError:
		return h, &farError{remoteError(l.meta)}
	case h.kind != kind:
		return h, fmt.Errorf("%w: read kind %d, expected %d", errFrame, h.kind, kind)
	}
	return h, nil
}

func checkRead(req *shard.ReadRequest, dst []byte) error {
	if uint64(len(dst)) != req.Length || req.Length == 0 || req.Offset%shard.BlockSize != 0 {
		return oerr.Errorf("shard.tcp.read", oerr.InvalidArgument, "read of %d bytes at %d into %d", req.Length, req.Offset, len(dst))
	}
	return nil
}

// Read implements shard.Endpoint.
func (p *peer) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) (crcs []uint32, err error) {
	p.c.n.reads.Add(1)
	if err := checkRead(&req, dst); err != nil {
		return nil, err
	}
	if p.takesSmall(req.Length) {
		crcs, err = p.readSmall(ctx, &req, dst)
	} else {
		crcs, err = p.readFrames(ctx, req, dst)
	}
	if err != nil {
		return nil, err
	}
	p.c.n.bytesRead.Add(req.Length)
	return crcs, nil
}

// ReadChecked implements shard.Endpoint.
func (p *peer) ReadChecked(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) error {
	return shard.ReadThenCheck(ctx, p, req, buf, dst)
}

// CountingItself implements shard.Endpoint. All bytes take the same way.
func (*peer) CountingItself(shard.Count) shard.Endpoint { return nil }

// readFrames takes a connection for one request, and reads frames of at most 1 MiB straight into dst.
func (p *peer) readFrames(ctx context.Context, req shard.ReadRequest, dst []byte) (crcs []uint32, err error) {
	err = p.do(ctx, "shard.tcp.read", func(l *link) error {
		l.open()
		l.out = appendRead(l.out, &req)
		if err := l.send(kindRead, remaining(ctx, p.c.cfg.OpTimeout), nil); err != nil {
			return err
		}
		crcs, err = l.receiveCells(dst)
		return err
	})
	return crcs, err
}

// receiveCells takes the answer to one read.
func (l *link) receiveCells(dst []byte) ([]uint32, error) {
	crcs := make([]uint32, 0, shard.Blocks(uint64(len(dst))))
	for done := 0; done < len(dst); {
		h, err := answer(l, kindCells)
		if err != nil {
			return nil, err
		}
		end := done + int(h.data)
		if end > len(dst) || (h.data%shard.BlockSize != 0 && end != len(dst)) {
			return nil, fmt.Errorf("%w: read %d bytes of cells at %d of %d", errFrame, h.data, done, len(dst))
		}
		crcs = parseCRCs(crcs, l.meta)
		if err := l.cells(dst[done:end]); err != nil {
			return nil, err
		}
		done = end
	}
	return crcs, nil
}

// exchange sends the request that l holds, and parses a reply that has no data.
func exchange[T any](ctx context.Context, p *peer, l *link, request, reply byte, parse func(*dec) T) (none T, err error) {
	if err := l.send(request, remaining(ctx, p.c.cfg.OpTimeout), nil); err != nil {
		return none, err
	}
	if _, err := answer(l, reply); err != nil {
		return none, err
	}
	return parseMeta(l.meta, parse)
}

// Stat implements shard.Endpoint.
func (p *peer) Stat(ctx context.Context, ref shard.Ref, verify bool) (info shard.Info, err error) {
	err = p.do(ctx, "shard.tcp.stat", func(l *link) error {
		l.open()
		l.out = appendBool(appendRef(l.out, ref), verify)
		info, err = exchange(ctx, p, l, kindStat, kindInfo, (*dec).info)
		return err
	})
	if err != nil {
		return shard.Info{}, err
	}
	return info, nil
}

// Delete implements shard.Endpoint, 1,024 refs in a frame.
func (p *peer) Delete(ctx context.Context, refs []shard.Ref) []error {
	errs := make([]error, 0, len(refs))
	for len(refs) > 0 {
		n := min(len(refs), maxRefs)
		errs = append(errs, p.delete(ctx, refs[:n])...)
		refs = refs[n:]
	}
	return errs
}

func (p *peer) delete(ctx context.Context, refs []shard.Ref) (errs []error) {
	err := p.do(ctx, "shard.tcp.delete", func(l *link) (err error) {
		l.open()
		l.out = le.AppendUint16(l.out, uint16(len(refs)))
		for _, r := range refs {
			l.out = appendRef(l.out, r)
		}
		errs, err = exchange(ctx, p, l, kindDelete, kindDeleted, func(d *dec) []error { return d.errors(len(refs)) })
		return err
	})
	if err != nil {
		errs = make([]error, len(refs))
		for i := range errs {
			errs[i] = err
		}
	}
	return errs
}

// List implements shard.Endpoint. It asks again until max rows are there or the drive has no more.
func (p *peer) List(ctx context.Context, drive ident.Drive, after ident.ID, afterIndex uint8, max int) ([]shard.Info, error) {
	const op = "shard.tcp.list"
	if max <= 0 {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "list of %d shards", max)
	}
	var all []shard.Info
	for len(all) < max {
		want := min(max-len(all), maxRows)
		rows, err := p.list(ctx, op, drive, after, afterIndex, want)
		if err != nil {
			return nil, err
		}
		all = append(all, rows...)
		if len(rows) < want {
			break
		}
		after, afterIndex = rows[len(rows)-1].Blob, rows[len(rows)-1].Index
	}
	return all, nil
}

func (p *peer) list(ctx context.Context, op string, drive ident.Drive, after ident.ID, afterIndex uint8, want int) (rows []shard.Info, err error) {
	err = p.do(ctx, op, func(l *link) error {
		l.open()
		l.out = le.AppendUint32(l.out, uint32(drive))
		l.out = append(append(l.out, after[:]...), afterIndex)
		l.out = le.AppendUint16(l.out, uint16(want))
		rows, err = exchange(ctx, p, l, kindList, kindListed, func(d *dec) []shard.Info { return d.rows(want) })
		return err
	})
	return rows, err
}

func (d *dec) rows(want int) []shard.Info {
	n := int(d.u16())
	if n > want {
		d.fail("read %d rows, expected at most %d", n, want)
		return nil
	}
	rows := make([]shard.Info, 0, n)
	for i := 0; i < n && d.err == nil; i++ {
		rows = append(rows, d.row())
	}
	return rows
}
