package staged

import (
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard"
)

// WriteSpans sends the spans without staging them, and waits for their completion. The Link must
// accept requests with a Buf. A scattered stream treats small spans as Write does.
func (s *Stream) WriteSpans(spans []shard.Span) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.extents != nil && cheaperToStage(spans) {
		return s.stageSpans(spans)
	}
	s.flush()
	return s.transfer(verbs.OpWrite, spans, nil)
}

// WriteSpansAt sends each span to its own offset, as At counts them, in as few batches as WriteSpans.
func (s *Stream) WriteSpansAt(spans []shard.Span, at []int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flush()
	return s.transfer(verbs.OpWrite, spans, at)
}

// WriteFrom is WriteSpans for pieces of one buffer.
func (s *Stream) WriteFrom(buf *shard.Buf, pieces [][]byte) error {
	return s.WriteSpans(spansOf(buf, pieces))
}

func spansOf(buf *shard.Buf, pieces [][]byte) []shard.Span {
	spans := make([]shard.Span, len(pieces))
	for i, p := range pieces {
		spans[i] = shard.Span{Buf: buf, Data: p}
	}
	return spans
}

// ReadInto fills pieces of buf without staging them. Bytes that Read has fetched ahead are read again. Like Read, it fails
// at the end of the window unless the client is still waiting. The Link must accept requests with a Buf.
func (s *Stream) ReadInto(buf *shard.Buf, pieces [][]byte) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.transfer(verbs.OpRead, spansOf(buf, pieces), nil); err != nil || s.offset < s.cfg.Window {
		return err
	}
	if err := s.cfg.Guard.Confirm(s.ctx); err != nil {
		s.offset-- // a later Read must not report the end of the body
		return s.fail(err)
	}
	return nil
}

// transfer executes requests for the spans on the caller's goroutine. If at is nil, the spans follow
// each other.
func (s *Stream) transfer(op verbs.Opcode, spans []shard.Span, at []int64) error {
	s.dropPieces() // the Link takes one batch at a time
	if err := s.failure(); err != nil {
		return err
	}
	requests := make([]Request, 0, len(spans))
	end := s.offset
	for i, span := range spans {
		if at != nil {
			end = uint64(at[i])
		}
		if !(Request{Offset: end, Length: len(span.Data)}).Within(s.cfg.Window) {
			return s.fail(ErrWindow)
		}
		for p := span.Data; len(p) > 0; {
			n := min(len(p), s.cfg.Chunk)
			requests = append(requests, Request{Op: op, Buf: span.Buf, Data: p[:n], Length: n, Offset: end})
			p, end = p[n:], end+uint64(n)
		}
	}
	if op == verbs.OpWrite && s.cfg.Immediate && len(requests) > 0 {
		last := &requests[len(requests)-1]
		if end == s.cfg.Window {
			last.Op = verbs.OpWriteImm
			last.Total = uint32(end)
			s.last = nil
		} else { // more may follow, so Close sends the immediate data
			s.last = append(s.last[:0], last.Data[last.Length-1])
		}
	}
	requests = s.scatter(requests)
	for len(requests) > 0 {
		err := s.withPermit(accessOf(op), func(p clientwait.Permit) error {
			batch, bytes := s.nextBatch(requests, p.StopAt) // for each attempt: a stopped batch is repeated smaller
			began := time.Now()
			err := s.attempt(p, batch)
			s.recordPace(bytes, time.Since(began), err)
			if err == nil {
				requests = requests[len(batch):]
			}
			return err
		})
		if err != nil {
			return s.fail(err)
		}
	}
	s.offset = end
	return nil
}
