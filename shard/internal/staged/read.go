package staged

import (
	"io"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
)

// Read returns the window's next bytes. It withholds the last of them unless the client is confirmed to be still
// waiting, so a complete body is never a mix of this request's bytes and the next one's.
func (s *Stream) Read(dst []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = true
	if s.offset == s.cfg.Window {
		return 0, io.EOF
	}
	if err := s.failure(); err != nil || len(dst) == 0 {
		return 0, err
	}
	if err := s.readAhead(); err != nil {
		return 0, err
	}
	p := s.pieces[0]
	<-p.done
	if !p.held {
		return 0, s.failure()
	}
	n := copy(dst, s.cfg.Pool.Slot(p.Slot)[s.offset-p.Offset:p.Length])
	end := s.offset + uint64(n)
	if end == p.Offset+uint64(p.Length) {
		s.dropOldest()
	}
	if end == s.cfg.Window {
		if err := s.cfg.Guard.Confirm(s.ctx); err != nil {
			return 0, s.fail(err)
		}
	}
	s.offset = end
	return n, nil
}

// readAhead submits the READ that is needed now, and further ones while slots are plentiful. It never waits for a slot
// while it holds one.
func (s *Stream) readAhead() error {
	if len(s.pieces) == 0 {
		slot, err := s.borrow(clientwait.Read)
		if err != nil {
			return err
		}
		s.submitRead(slot, s.offset)
	}
	for len(s.pieces) < Depth {
		newest := s.pieces[len(s.pieces)-1]
		next := newest.Offset + uint64(newest.Length)
		if next == s.cfg.Window {
			break
		}
		slot, ok := s.cfg.Pool.TakeSpare()
		if !ok {
			break
		}
		s.submitRead(slot, next)
	}
	return nil
}

func (s *Stream) submitRead(slot int, offset uint64) {
	s.submit(Request{Op: verbs.OpRead, Slot: slot, Offset: offset, Length: int(min(uint64(s.cfg.Chunk), s.cfg.Window-offset))})
}
