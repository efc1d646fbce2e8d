package tcp

import (
	"context"
	"errors"
	"slices"

	"objstore/internal/base/parallel"
	"objstore/shard"
)

// A batched GET reads hundreds of small shards from each node. Sent one by one, they cost more in
// system calls and wake-ups than in copying. So the client pipelines them: it sends a run of
// ordinary read frames in one write. A server that finds several in its buffer reads them
// concurrently, and answers in one write.
//
// Invariant: the frames and their order are those of single reads. A server may therefore
// answer them one by one.
const (
	readFrameSize = headerSize + 57
	// maxPipelined requests fit the server's read buffer, so sending them never waits for an answer.
	maxPipelined = readBuffer / readFrameSize
)

// ReadBatch implements shard.Endpoint on one connection.
func (p *peer) ReadBatch(ctx context.Context, reads []*shard.BatchRead) {
	invalid := func(r *shard.BatchRead) bool { return checkRead(&r.ReadRequest, r.Dst) != nil }
	if len(reads) < 2 || slices.ContainsFunc(reads, invalid) {
		shard.ReadEach(ctx, p, reads)
		return
	}
	p.c.n.reads.Add(uint64(len(reads)))
	err := p.do(ctx, "shard.tcp.read", func(l *link) error {
		for len(reads) > 0 {
			sent, err := l.sendReads(reads, remaining(ctx, p.c.cfg.OpTimeout))
			if err != nil {
				return err
			}
			for range sent {
				if err := p.receiveRead(l, reads[0]); err != nil {
					return err
				}
				reads = reads[1:]
			}
		}
		return nil
	})
	for _, unanswered := range reads {
		unanswered.Err = err
	}
}

// sendReads sends the first requests in one write, and returns their number.
func (l *link) sendReads(reads []*shard.BatchRead, deadlineMS uint32) (int, error) {
	reads = reads[:min(len(reads), maxPipelined)]
	l.out = l.out[:0]
	for _, r := range reads {
		at := len(l.out)
		l.out = appendRead(openFrame(l.out), &r.ReadRequest)
		sealFrame(l.out, at, kindRead, deadlineMS, 0)
	}
	_, err := l.conn.Write(l.out)
	return len(reads), err
}

// receiveRead takes the answer to r, and sets r.Err. It returns only errors of the connection.
func (p *peer) receiveRead(l *link, r *shard.BatchRead) error {
	crcs, err := l.receiveCells(r.Dst)
	if far, ok := errors.AsType[*farError](err); ok {
		r.Err = far.err
		return nil
	}
	if err == nil {
		p.c.n.bytesRead.Add(r.Length)
		r.Err = shard.CheckBlocks(r.Blob, r.Index, r.Offset/shard.BlockSize, r.Dst, crcs)
	}
	return err
}

// ReadBatch implements shard.Endpoint. It hides the peer's, which would send the cells by TCP.
func (m *moved) ReadBatch(ctx context.Context, reads []*shard.BatchRead) {
	shard.ReadEach(ctx, m, reads)
}

// serveReads answers a read, and those that have arrived behind it as far as they fit one buffer.
// All get the first one's deadline.
func (c *serverConn) serveReads(ctx context.Context, first shard.ReadRequest) error {
	reqs, total := []shard.ReadRequest{first}, first.Length
	for total < maxData {
		req, ok := c.l.takeBufferedRead(maxData - total)
		if !ok {
			break
		}
		c.s.n.reads.Add(1)
		reqs, total = append(reqs, req), total+req.Length
	}
	if len(reqs) == 1 {
		return c.cells(ctx, first)
	}
	reads := make([]servedRead, len(reqs))
	buf, err := c.s.pool.Get(ctx, int(total))
	if err != nil {
		for i := range reads {
			reads[i].err = err
		}
		return c.answerReads(reads)
	}
	defer buf.Release()
	rest := buf.B
	for i, req := range reqs {
		reads[i].req = req
		reads[i].data = rest[:req.Length:req.Length]
		rest = rest[req.Length:]
	}
	parallel.For(len(reads), shard.BatchDepth, func(i int) {
		r := &reads[i]
		r.crcs, r.err = c.s.ep.Read(ctx, r.req, nil, r.data)
	})
	return c.answerReads(reads)
}

type servedRead struct {
	req  shard.ReadRequest
	data []byte
	crcs []uint32
	err  error
}

// takeBufferedRead consumes the next frame if it has arrived, and is a valid read of at most limit
// bytes. Anything else is left for next.
func (l *link) takeBufferedRead(limit uint64) (req shard.ReadRequest, ok bool) {
	frame, err := l.br.Peek(min(l.br.Buffered(), readFrameSize))
	if err != nil || len(frame) < readFrameSize {
		return req, false
	}
	meta := frame[headerSize:]
	h, err := parseHeader(frame)
	if err != nil || h.kind != kindRead || int(h.meta) != len(meta) || checkMeta(frame, meta, h.crc) != nil {
		return req, false
	}
	if req, err = parseMeta(meta, (*dec).read); err != nil || req.Length > limit {
		return req, false
	}
	_, err = l.br.Discard(readFrameSize)
	return req, err == nil
}

// answerReads sends a frame for each read, in one write.
func (c *serverConn) answerReads(reads []servedRead) error {
	l := c.l
	l.out, l.iov = l.out[:0], l.iov[:0]
	for _, r := range reads { // if l.out moves, l.iov keeps the earlier frames in its old array
		at := len(l.out)
		if r.err != nil {
			l.out = appendError(openFrame(l.out), r.err)
			sealFrame(l.out, at, kindError, 0, 0)
			l.iov = append(l.iov, l.out[at:])
			continue
		}
		c.s.n.bytesRead.Add(r.req.Length)
		l.out = appendCRCs(openFrame(l.out), r.crcs)
		sealFrame(l.out, at, kindCells, 0, len(r.data))
		l.iov = append(l.iov, l.out[at:], r.data)
	}
	c.writeDeadline()
	return l.write(l.iov)
}
