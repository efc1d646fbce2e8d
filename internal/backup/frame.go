package backup

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/sha256"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"slices"

	"objstore/internal/format"
)

// A file is a preamble and then frames. The checksums tell damage from truncation and from a wrong key; they are not a
// defence against forgery. The signature is. No certificate begins with the magic, so the CA's signature of a backup is
// valid for nothing else.
const (
	magic   = "objstore backup\n"
	version = 1

	preambleBytes  = len(magic) + 8
	frameHeadBytes = 9
	maxFrameBytes  = 1 << 20

	frameHeader    = 1 // Header as JSON
	frameData      = 2 // the next bytes of the age file
	frameGroupDone = 3 // empty; for progress
	frameSignature = 4 // of everything before this frame
	frameAbort     = 5 // why the writer gave up
)

func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

// appendChecksum appends the checksum of b[from:].
func appendChecksum(b []byte, from int) []byte {
	return binary.LittleEndian.AppendUint32(b, checksum(b[from:]))
}

// checked reports whether b ends with the checksum of what precedes it.
func checked(b []byte) bool {
	n := len(b) - 4
	return binary.LittleEndian.Uint32(b[n:]) == checksum(b[:n])
}

// frameWriter writes frames and hashes them for the signature.
type frameWriter struct {
	w    io.Writer
	hash hash.Hash
	buf  []byte
}

func (f *frameWriter) preamble(version uint32) error {
	return f.emit(appendChecksum(binary.LittleEndian.AppendUint32([]byte(magic), version), 0))
}

func (f *frameWriter) frame(kind byte, payload []byte) error {
	if len(payload) > maxFrameBytes {
		return fmt.Errorf("a frame of %d bytes exceeds the limit of %d", len(payload), maxFrameBytes)
	}
	f.buf = appendChecksum(binary.LittleEndian.AppendUint32(append(f.buf[:0], kind), uint32(len(payload))), 0)
	f.buf = appendChecksum(append(f.buf, payload...), frameHeadBytes)
	return f.emit(f.buf)
}

func (f *frameWriter) emit(b []byte) error {
	f.hash.Write(b)
	_, err := f.w.Write(b)
	return err
}

// Write writes p as a data frame. age writes at most one chunk of 64 KiB at a time.
func (f *frameWriter) Write(p []byte) (int, error) {
	if err := f.frame(frameData, p); err != nil {
		return 0, err
	}
	return len(p), nil
}

// frameReader reads the data frames as one stream. It returns io.EOF only after a valid signature at the end of the file.
type frameReader struct {
	r        io.Reader
	hash     hash.Hash
	header   Header
	signer   *ecdsa.PublicKey
	at       Progress
	progress func(Progress) // may be nil
	buf      []byte
	data     []byte // the unread part of the current frame
	err      error
}

// newFrameReader reads the preamble and the header. A nil origin accepts any cluster.
func newFrameReader(r io.Reader, origin *Origin, progress func(Progress)) (*frameReader, error) {
	f := &frameReader{r: r, hash: sha256.New(), progress: progress}
	if err := f.readPreamble(); err != nil {
		return nil, err
	}
	if err := f.readHeader(); err != nil {
		return nil, err
	}
	switch h := &f.header; {
	case origin == nil:
	case h.Cluster != origin.Cluster:
		return nil, fmt.Errorf("%w: it is from cluster %s, and this is cluster %s", ErrOtherCluster, h.Cluster, origin.Cluster)
	case !bytes.Equal(h.CACert, origin.CACert) && !slices.ContainsFunc(origin.OtherCAs, func(ca []byte) bool { return bytes.Equal(h.CACert, ca) }):
		return nil, fmt.Errorf("%w: it has this cluster's ID, but is not signed by its CA", ErrOtherCluster)
	}
	return f, nil
}

// read returns the next n bytes, or as many as there are. They are valid until the next call.
func (f *frameReader) read(n int) ([]byte, error) {
	f.buf = slices.Grow(f.buf[:0], n)[:n]
	n, err := io.ReadFull(f.r, f.buf)
	f.hash.Write(f.buf[:n])
	f.at.Bytes += int64(n)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		err = fmt.Errorf("%w: it ends after %d bytes", ErrTruncated, f.at.Bytes)
	}
	return f.buf[:n], err
}

func (f *frameReader) readPreamble() error {
	b, err := f.read(preambleBytes)
	if n := min(len(b), len(magic)); string(b[:n]) != magic[:n] {
		if err == nil && checked(append([]byte(magic), b[n:]...)) {
			return fmt.Errorf("%w: its first bytes were changed", ErrDamaged)
		}
		return ErrNotBackup
	}
	if err != nil {
		return err
	}
	switch v := binary.LittleEndian.Uint32(b[len(magic):]); {
	case !checked(b) || v == 0:
		return fmt.Errorf("%w: its first bytes were changed", ErrDamaged)
	case v > version:
		return fmt.Errorf("%w: it has file version %d, and this binary reads version %d", ErrNewerFormat, v, version)
	}
	return nil
}

func (f *frameReader) readHeader() error {
	kind, payload, err := f.frame()
	if err != nil {
		return err
	}
	h := &f.header
	if kind != frameHeader || json.Unmarshal(payload, h) != nil {
		return fmt.Errorf("%w: it has no header", ErrDamaged)
	}
	if h.Format > format.Newest {
		return fmt.Errorf("%w: it has format level %d, and this binary supports level %d", ErrNewerFormat, h.Format, format.Newest)
	}
	if err := h.validate(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	if f.signer, err = h.signer(); err != nil {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	f.at.Groups = len(h.Groups)
	return nil
}

// signer returns the public key of the CA. The certificate's dates do not matter.
func (o Origin) signer() (*ecdsa.PublicKey, error) {
	cert, err := x509.ParseCertificate(o.CACert)
	if err != nil {
		return nil, fmt.Errorf("the CA certificate: %w", err)
	}
	key, ok := cert.PublicKey.(*ecdsa.PublicKey)
	if !ok {
		return nil, errors.New("the CA certificate has no ECDSA key")
	}
	return key, nil
}

// frame returns the next frame. The payload is valid until the next read.
func (f *frameReader) frame() (kind byte, payload []byte, err error) {
	start := f.at.Bytes
	head, err := f.read(frameHeadBytes)
	if err != nil {
		return 0, nil, err
	}
	kind, n := head[0], binary.LittleEndian.Uint32(head[1:])
	if !checked(head) || n > maxFrameBytes {
		return 0, nil, fmt.Errorf("%w: invalid frame at byte %d", ErrDamaged, start)
	}
	if payload, err = f.read(int(n) + 4); err != nil {
		return 0, nil, err
	}
	if !checked(payload) {
		return 0, nil, fmt.Errorf("%w: wrong checksum between bytes %d and %d", ErrDamaged, start, f.at.Bytes)
	}
	return kind, payload[:n], nil
}

func (f *frameReader) Read(p []byte) (int, error) {
	for len(f.data) == 0 && f.err == nil {
		f.err = f.advance()
		if f.progress != nil {
			f.progress(f.at)
		}
	}
	if len(f.data) == 0 {
		return 0, f.err
	}
	n := copy(p, f.data)
	f.data = f.data[n:]
	return n, nil
}

// advance handles one frame.
func (f *frameReader) advance() error {
	digest := f.hash.Sum(nil)
	kind, payload, err := f.frame()
	if err != nil {
		return err
	}
	switch kind {
	case frameData:
		f.data = payload
	case frameGroupDone:
		f.at.GroupsDone++
	case frameAbort:
		return fmt.Errorf("%w: the node reported: %.1000q", ErrTruncated, payload)
	case frameSignature:
		if !ecdsa.VerifyASN1(f.signer, digest, payload) {
			return fmt.Errorf("%w: the signature is wrong, so the file was altered or forged", ErrDamaged)
		}
		if _, err := io.ReadFull(f.r, make([]byte, 1)); err != nil {
			return err // io.EOF if the file ends here
		}
		return fmt.Errorf("%w: it has extra bytes after byte %d", ErrDamaged, f.at.Bytes)
	default:
		return fmt.Errorf("%w: unexpected frame of type %d before byte %d", ErrDamaged, kind, f.at.Bytes)
	}
	return nil
}
