package object

import (
	"hash"
	"slices"
	"sync"

	"objstore/internal/sse"
)

// encrypter fills the slabs of one blob with ciphertext.
//
// Reading each segment to its final place would take a system call or work request for every 16 KiB.
// A second buffer would double the memory. So the plaintext is read into the slab without gaps, but
// shifted towards its end and one segment into the parity, which is not computed yet:
//
//	read:    |    free    | plain 0 | plain 1 | plain 2 |
//	sealed:  | 0 + tag | 1 + tag | 2 + tag |   parity   |
//
// The invariant: a sealed segment overwrites only plaintext that has been hashed and sealed. A stripe
// holds whole segments, so none lies in two slabs.
type encrypter struct {
	cipher  *sse.Body
	sum     CRC // or nil
	digests []hash.Hash
	scratch [sse.StoredSegment]byte // for a segment that lies in several pieces
}

func newEncrypter(cipher *sse.Body, digests []hash.Hash) *encrypter {
	x := &encrypter{cipher: cipher}
	x.sum, x.digests = splitDigests(digests)
	return x
}

// fill reads, hashes and encrypts the plaintext of a slab.
func (x *encrypter) fill(s *slab, in *intake) error {
	segments := (s.body + sse.StoredSegment - 1) / sse.StoredSegment
	stored := pieceList(slices.Collect(s.pieces()))
	var spill []byte
	if s.g.M > 0 && s.per >= sse.StoredSegment && segments > 2 {
		spill = s.region(int(s.g.K))[:sse.StoredSegment]
	}
	plain := slices.Clone(stored)
	plain.skip(int(segments)*sse.TagSize + len(spill))
	inMain := len(plain) // pieces in s.buf
	if spill != nil {
		if plain = append(plain, spill); s.parity == nil {
			inMain++
		}
	}
	err := in.readPieces(s.buf, slices.Values(plain[:inMain]))
	if err == nil && inMain < len(plain) {
		err = in.readPieces(s.parity, slices.Values(plain[inMain:]))
	}
	if err != nil {
		return err
	}
	x.digest(plain, s.body)
	for i := range segments {
		x.seal(&stored, &plain, s.bodyOff/sse.StoredSegment+i, spill == nil)
	}
	return nil
}

// digest feeds plaintext to all hashes but the CRC, and waits for them.
func (x *encrypter) digest(plain pieceList, size int64) {
	var wg sync.WaitGroup
	for i, h := range x.digests {
		if i == len(x.digests)-1 || size <= inlineDigest {
			digestPieces(h, slices.Values(plain))
		} else {
			wg.Go(func() { digestPieces(h, slices.Values(plain)) })
		}
	}
	wg.Wait()
}

// seal moves one segment from the front of plain to the front of stored.
func (x *encrypter) seal(stored, plain *pieceList, segment int64, overlap bool) {
	n := x.cipher.PlainLen(segment)
	src := x.scratch[:n]
	if overlap || len((*plain)[0]) < n {
		plain.read(src)
	} else {
		src = plain.next(n)
	}
	whole := len((*stored)[0]) >= n+sse.TagSize
	if whole { // before the CRC, because the cipher is slow enough to hide the reads from memory
		x.cipher.Seal(stored.next(n + sse.TagSize)[:0], src, segment)
	}
	if x.sum != nil {
		x.sum.Write(src)
	}
	if !whole {
		stored.write(x.cipher.Seal(x.scratch[:0], src, segment))
	}
}

// pieceList is a run of bytes in several slices. Its methods consume it from the front.
type pieceList [][]byte

// next returns at most n bytes of the first piece.
func (l *pieceList) next(n int) []byte {
	p := (*l)[0]
	if len(p) > n {
		(*l)[0] = p[n:]
		return p[:n]
	}
	*l = (*l)[1:]
	return p
}

func (l *pieceList) skip(n int) {
	for n > 0 {
		n -= len(l.next(n))
	}
}

func (l *pieceList) read(dst []byte) {
	for len(dst) > 0 {
		dst = dst[copy(dst, l.next(len(dst))):]
	}
}

func (l *pieceList) write(src []byte) {
	for len(src) > 0 {
		src = src[copy(l.next(len(src)), src):]
	}
}
