package staged

import (
	"errors"
	"sort"

	"objstore/internal/verbs"
	"objstore/shard"
)

// A batched GET has up to a thousand small bodies, each with its own destination. Giving each a slot
// would allow only Depth of them per round trip. So a scattered stream fills its slots as if the
// bodies were one, and its offsets count the bytes of that body. Just before a request goes to the
// Link, it is cut into one WRITE for each destination that it covers.
//
// Invariant: every WRITE lies inside one extent, and every extent inside the client's window.

// extent maps the body's bytes [start, end) to the window, beginning at offset.
type extent struct{ start, end, offset uint64 }

// An unstaged transfer costs a round trip, and a work request for each span. A scattered stream
// copies spans to its slots instead if they are smaller than this.
const (
	minUnstagedBytes = 256 << 10 // in total
	minUnstagedSpan  = 8 << 10   // on average
)

var errScatterLate = errors.New("destinations must be set once, before the first write")

// Scatter implements shard.Scatterer. Adjacent destinations share their WRITEs.
func (s *Stream) Scatter(destinations []shard.Destination) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.offset != 0 || s.extents != nil {
		return s.fail(errScatterLate)
	}
	extents := make([]extent, 0, len(destinations))
	var total, next uint64
	for _, d := range destinations {
		switch {
		case d.Offset > s.cfg.Window || d.Length > s.cfg.Window-d.Offset:
			return s.fail(ErrWindow)
		case d.Length == 0:
			continue
		case total > 0 && d.Offset == next:
			extents[len(extents)-1].end += d.Length
		default:
			extents = append(extents, extent{total, total + d.Length, d.Offset})
		}
		total, next = total+d.Length, d.Offset+d.Length
	}
	s.extents, s.cfg.Window = extents, total
	return nil
}

// Locate returns the window offset of the body's byte at, and how many of the n bytes from there on
// are adjacent. They must lie in the body. After Scatter has returned, any goroutine may call it.
func (s *Stream) Locate(at, n int64) (offset, adjacent int64) {
	if s.extents == nil {
		return at, n
	}
	e := s.extents[s.extentOf(uint64(at))]
	return int64(e.offset) + at - int64(e.start), min(n, int64(e.end)-at)
}

// extentOf returns the index of the extent that holds a byte of the body.
func (s *Stream) extentOf(at uint64) int {
	return sort.Search(len(s.extents), func(i int) bool { return s.extents[i].end > at })
}

// scatter turns requests for runs of the body into requests for the window. Only the last part of
// a request keeps its immediate data.
func (s *Stream) scatter(requests []Request) []Request {
	if s.extents == nil {
		return requests
	}
	parts := make([]Request, 0, len(requests))
	for _, r := range requests {
		i := s.extentOf(r.Offset)
		for done := 0; done < r.Length; i++ {
			e := s.extents[i]
			at := r.Offset + uint64(done)
			part := r
			part.Offset = e.offset + (at - e.start)
			part.Length = int(min(uint64(r.Length-done), e.end-at))
			if r.Buf == nil {
				part.Start += done
			} else {
				part.Data = r.Data[done:][:part.Length]
			}
			done += part.Length
			if done < r.Length {
				part.Op = verbs.OpWrite
			}
			parts = append(parts, part)
		}
	}
	return parts
}

// cheaperToStage reports whether the spans of a scattered stream should be copied to its slots.
func cheaperToStage(spans []shard.Span) bool {
	total := 0
	for _, span := range spans {
		total += len(span.Data)
	}
	return total < max(minUnstagedBytes, len(spans)*minUnstagedSpan)
}

func (s *Stream) stageSpans(spans []shard.Span) error {
	s.active = true
	for _, span := range spans {
		if _, err := s.write(span.Data); err != nil {
			return err
		}
	}
	return nil
}
