// Package md5sha256 computes the MD5 and the SHA-256 of the same bytes in the time that MD5 alone takes.
//
// An upload with a signed payload needs both: MD5 for the ETag and SHA-256 for the signature. MD5 is one long chain of
// dependent integer instructions, which leaves the vector units idle. Interleaving the SHA instructions with it fills them.
// The technique is known as function stitching. It needs an x86-64 processor with the SHA extensions.
package md5sha256

import (
	"crypto/sha256"
	"encoding/binary"
	"hash"
)

const (
	blockSize = 64 // bytes, in both hashes
	md5Size   = 16 // bytes
	// maxRun limits the bytes hashed in one call, because the scheduler cannot preempt assembly code.
	maxRun = 64 << 10
)

// state is the chaining value of both hashes. The assembly code depends on its layout.
type state struct {
	md5 [4]uint32
	sha [8]uint32 // the words f, e, b, a, h, g, d, c of FIPS 180-4, as the SHA instructions order them
}

// digest is a message in progress.
type digest struct {
	state
	tail   [blockSize]byte // the first length%blockSize bytes are not hashed yet
	length uint64          // bytes written
}

// New returns two views of one hash. Writing to either feeds both, so the caller writes each byte to only one of them.
// New requires Supported.
func New() (md5Hash, sha256Hash hash.Hash) {
	d := new(digest)
	d.Reset()
	return md5View{d}, sha256View{d}
}

func (d *digest) Reset() {
	*d = digest{state: state{
		md5: [4]uint32{0x67452301, 0xefcdab89, 0x98badcfe, 0x10325476},
		sha: [8]uint32{0x9b05688c, 0x510e527f, 0xbb67ae85, 0x6a09e667, 0x5be0cd19, 0x1f83d9ab, 0xa54ff53a, 0x3c6ef372},
	}}
}

func (d *digest) BlockSize() int { return blockSize }

func (d *digest) Write(p []byte) (int, error) {
	written := len(p)
	held := int(d.length % blockSize)
	d.length += uint64(written)
	if held > 0 {
		n := copy(d.tail[held:], p)
		if held+n < blockSize {
			return written, nil
		}
		blocks(&d.state, d.tail[:])
		p = p[n:]
	}
	for len(p) >= blockSize {
		n := min(len(p), maxRun) / blockSize * blockSize
		blocks(&d.state, p[:n])
		p = p[n:]
	}
	copy(d.tail[:], p)
	return written, nil
}

// padded returns the state after the final padding, and leaves d unchanged. The padding of the two hashes differs only in the
// byte order of the length, so only the half of the state that belongs to order is meaningful.
func (d *digest) padded(order binary.ByteOrder) state {
	const lengthSize = 8
	var last [2 * blockSize]byte
	held := copy(last[:], d.tail[:d.length%blockSize])
	last[held] = 0x80
	end := blockSize
	if held >= blockSize-lengthSize {
		end += blockSize
	}
	var length [lengthSize]byte
	order.PutUint64(length[:], d.length*8)
	copy(last[end-lengthSize:], length[:])
	s := d.state
	blocks(&s, last[:end])
	return s
}

type md5View struct{ *digest }

func (md5View) Size() int { return md5Size }

func (v md5View) Sum(b []byte) []byte {
	for _, word := range v.padded(binary.LittleEndian).md5 {
		b = binary.LittleEndian.AppendUint32(b, word)
	}
	return b
}

type sha256View struct{ *digest }

func (sha256View) Size() int { return sha256.Size }

func (v sha256View) Sum(b []byte) []byte {
	s := v.padded(binary.BigEndian).sha
	for _, i := range [...]int{3, 2, 7, 6, 1, 0, 5, 4} { // a to h
		b = binary.BigEndian.AppendUint32(b, s[i])
	}
	return b
}
