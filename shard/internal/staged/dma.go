package staged

import (
	"objstore/internal/verbs"
	"objstore/shard"
)

// MaxBatch is the most work requests in one batch.
const MaxBatch = 16

// WriteFrom sends pieces of buf without staging them, and waits for their completion. The Link must accept requests with
// a Buf. It is not for streams with Immediate.
func (s *Stream) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flush()
	return s.transfer(verbs.OpWrite, buf, pieces)
}

// ReadInto fills pieces of buf without staging them. Bytes that Read has fetched ahead are read again. Like Read, it fails
// at the end of the window unless the client is still waiting. The Link must accept requests with a Buf.
func (s *Stream) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.transfer(verbs.OpRead, buf, pieces); err != nil || s.offset < s.cfg.Window {
		return err
	}
	if err := s.cfg.Guard.Confirm(s.ctx); err != nil {
		s.offset-- // a later Read must not report the end of the body
		return s.fail(err)
	}
	return nil
}

// transfer executes requests for the pieces on the caller's goroutine. A batch carries no more bytes than a staged one,
// so it holds an initiator no longer.
func (s *Stream) transfer(op verbs.Opcode, buf *shard.Buf, pieces [][]byte) error {
	s.dropPieces() // the Link takes one batch at a time
	if err := s.failure(); err != nil {
		return err
	}
	var requests []Request
	end := s.offset
	for _, p := range pieces {
		for len(p) > 0 {
			n := min(len(p), s.cfg.Chunk)
			requests = append(requests, Request{Op: op, Buf: buf, Data: p[:n], Length: n, Offset: end})
			p, end = p[n:], end+uint64(n)
		}
	}
	if end > s.cfg.Window {
		return s.fail(ErrWindow)
	}
	for len(requests) > 0 {
		n := s.batchLength(requests)
		if err := s.execute(requests[:n]); err != nil {
			return s.fail(err)
		}
		requests = requests[n:]
	}
	s.offset = end
	return nil
}

// batchLength returns how many of the requests go into the next batch.
func (s *Stream) batchLength(requests []Request) int {
	bytes := 0
	for i, r := range requests {
		if bytes += r.Length; i == MaxBatch || bytes > Depth*s.cfg.Chunk {
			return i
		}
	}
	return len(requests)
}
