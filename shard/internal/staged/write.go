package staged

import (
	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
)

// Write copies src into slots and sends those that are full. Only Close says that the bytes have arrived.
func (s *Stream) Write(src []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.active = true
	return s.write(src)
}

func (s *Stream) write(src []byte) (done int, err error) {
	if uint64(len(src)) > s.cfg.Window-s.offset {
		return 0, s.fail(ErrWindow)
	}
	for done < len(src) {
		if err := s.makeRoom(); err != nil {
			return done, err
		}
		n := copy(s.cfg.Pool.Slot(s.filling.Slot)[s.filling.Length:s.cfg.Chunk], src[done:])
		s.filling.Length += n
		s.offset += uint64(n)
		done += n
		s.last = append(s.last[:0], src[done-1])
		// With Immediate, a full slot waits for the next byte: it may be the last WRITE.
		if s.filling.Length == s.cfg.Chunk && !s.cfg.Immediate {
			s.flush()
		}
	}
	return done, nil
}

// makeRoom ensures that filling has room for another byte.
func (s *Stream) makeRoom() error {
	if err := s.failure(); err != nil || (s.filling != nil && s.filling.Length < s.cfg.Chunk) {
		return err
	}
	s.flush()
	if len(s.pieces) == Depth {
		s.dropOldest()
	}
	slot, err := s.borrow(clientwait.Stage)
	if err == nil {
		s.filling = &Request{Op: verbs.OpWrite, Slot: slot, Offset: s.offset}
	}
	return err
}

// flush submits the WRITE being filled, if there is one.
func (s *Stream) flush() {
	if s.filling != nil {
		s.submit(*s.filling)
		s.filling = nil
	}
}

// At sets the window offset of the next byte written. After Scatter, it counts the bytes of the
// body instead. It is not for streams with Immediate.
func (s *Stream) At(offset uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.failure(); err != nil || offset == s.offset {
		return err
	}
	if offset > s.cfg.Window {
		return s.fail(ErrWindow)
	}
	s.flush()
	s.offset = offset
	return nil
}

// SetLength shrinks the window to a body of n bytes, so that the last unstaged WRITE is known as such.
func (s *Stream) SetLength(n uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cfg.Window = min(s.cfg.Window, max(n, s.offset))
}

// finishWriting sends the rest and waits for every WRITE.
func (s *Stream) finishWriting() error {
	if err := s.failure(); err != nil || len(s.last) == 0 {
		return err
	}
	if s.cfg.Immediate {
		if s.filling == nil { // reclaimed or unstaged: repeat the last byte to carry the immediate data
			s.offset--
			if _, err := s.write(s.last); err != nil {
				return err
			}
		}
		s.filling.Op, s.filling.Total = verbs.OpWriteImm, uint32(s.offset)
	}
	s.flush()
	s.dropPieces()
	return s.failure()
}
