package md5batch

import (
	"crypto/md5"
	"encoding/binary"
	"time"
)

const (
	lanes = 8
	// stepBytes of each lane are hashed at a time, in about 80 µs. Writes join and leave between
	// steps, and the scheduler cannot preempt one.
	stepBytes = 64 << 10

	// The layout of crypto/md5's marshaled state. A test holds it in step with the library.
	wordsOffset  = 4
	lengthOffset = wordsOffset + md5.Size + md5.BlockSize
	savedSize    = lengthOffset + 8
)

// state holds the four chaining words of each lane.
type state [4][lanes]uint32

// kernel adds the first n bytes of each lane to s. n is a positive multiple of md5.BlockSize.
type kernel func(s *state, p *[lanes][]byte, n int)

// write is one call of WriteBuffers. Between steps the stream's whole state is in digest, so each
// step is free to use either crypto/md5 or a kernel.
type write struct {
	digest   digest
	head     []byte   // the unhashed part of the current buffer
	rest     [][]byte // the buffers after it
	saved    [savedSize]byte
	deadline time.Time     // from then on it runs however few lanes are filled
	done     chan struct{} // closed when all is hashed
}

// align hashes partial blocks until head starts with a whole block of the stream, and saves the
// digest's state. It returns false if the write has ended instead.
func (w *write) align() bool {
	for !w.finished() {
		if len(w.head) == 0 {
			w.head, w.rest = w.rest[0], w.rest[1:]
		}
		if b, err := w.digest.AppendBinary(w.saved[:0]); err != nil || len(b) != savedSize {
			panic("md5batch: crypto/md5 marshals its state in an unknown format")
		}
		held := int(w.savedLength() % md5.BlockSize)
		if held == 0 && len(w.head) >= md5.BlockSize {
			return true
		}
		w.hashAlone(min(md5.BlockSize-held, len(w.head)))
	}
	return false
}

func (w *write) finished() bool { return len(w.head) == 0 && len(w.rest) == 0 }

func (w *write) savedLength() uint64 { return binary.BigEndian.Uint64(w.saved[lengthOffset:]) }

func (w *write) hashAlone(n int) {
	w.digest.Write(w.head[:n])
	w.head = w.head[n:]
}

// batch is the working memory of one worker.
type batch struct {
	kernel kernel
	state  state
	data   [lanes][]byte
}

// step advances each of up to eight writes.
func (b *batch) step(writes []*write) {
	ready, n := make([]*write, 0, lanes), stepBytes
	for _, w := range writes {
		if w.align() {
			ready, n = append(ready, w), min(n, len(w.head)/md5.BlockSize*md5.BlockSize)
		}
	}
	if len(ready) == 1 {
		ready[0].hashAlone(n)
	} else if len(ready) > 1 {
		b.hashTogether(ready, n)
	}
}

func (b *batch) hashTogether(writes []*write, n int) {
	for lane := range lanes {
		w := writes[lane%len(writes)] // a spare lane repeats another, and its result is ignored
		b.data[lane] = w.head[:n]
		for i := range b.state {
			b.state[i][lane] = binary.BigEndian.Uint32(w.saved[wordsOffset+4*i:])
		}
	}
	b.kernel(&b.state, &b.data, n)
	for lane, w := range writes {
		for i := range b.state {
			binary.BigEndian.PutUint32(w.saved[wordsOffset+4*i:], b.state[i][lane])
		}
		binary.BigEndian.PutUint64(w.saved[lengthOffset:], w.savedLength()+uint64(n))
		if err := w.digest.UnmarshalBinary(w.saved[:]); err != nil {
			panic("md5batch: " + err.Error())
		}
		w.head = w.head[n:]
	}
}
