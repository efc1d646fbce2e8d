package backup

import (
	"encoding/binary"
	"io"
)

// maxSignatureBytes is the length of an ECDSA signature in ASN.1, for the largest curve.
const maxSignatureBytes = 139

// ReadHeader returns what a backup says about itself. It does not check the signature, which is at the end.
func ReadHeader(src io.Reader) (Header, error) {
	frames, err := newFrameReader(src, nil, nil)
	if err != nil {
		return Header{}, err
	}
	return frames.header, nil
}

// EndsWithSignature reports whether a file of the given size ends as a complete backup does. It reads
// only the last frame, so it finds a file that was cut short, but no other damage.
func EndsWithSignature(src io.ReaderAt, size int64) bool {
	const overhead = frameHeadBytes + 4
	tail := make([]byte, min(max(size, 0), overhead+maxSignatureBytes))
	if n, _ := src.ReadAt(tail, size-int64(len(tail))); n < len(tail) {
		return false
	}
	for frame := tail; len(frame) > overhead; frame = frame[1:] {
		isLast := frame[0] == frameSignature && int(binary.LittleEndian.Uint32(frame[1:])) == len(frame)-overhead
		if isLast && checked(frame[:frameHeadBytes]) && checked(frame[frameHeadBytes:]) {
			return true
		}
	}
	return false
}
