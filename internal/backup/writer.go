package backup

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"

	"filippo.io/age"

	"objstore/internal/ident"
)

// Writer writes a backup: BeginGroup and Row for each group of the header in order, and then Close. It refuses whatever a
// Reader would refuse. After an error every call fails, so a file with a gap is never signed.
type Writer struct {
	frames  frameWriter
	content io.WriteCloser
	ca      *ecdsa.PrivateKey
	todo    []ident.Group
	inGroup bool
	order   keyOrder
	buf     []byte
	err     error
}

// NewWriter begins a backup that only the holder of to's secret key can read. ca is the key of h.CACert.
func NewWriter(w io.Writer, h Header, keys Keys, to *PublicKey, ca *ecdsa.PrivateKey) (*Writer, error) {
	if err := h.validate(); err != nil {
		return nil, err
	}
	if public, err := h.signer(); err != nil || !public.Equal(ca.Public()) {
		return nil, errors.Join(errors.New("the signing key does not belong to the CA certificate"), err)
	}
	h.KeyID = to.ID()
	header, err := json.Marshal(h)
	if err != nil {
		return nil, err
	}
	secrets, err := json.Marshal(keys)
	if err != nil {
		return nil, err
	}
	bw := &Writer{frames: frameWriter{w: w, hash: sha256.New()}, ca: ca, todo: h.Groups}
	if err := bw.frames.preamble(version); err != nil {
		return nil, err
	}
	if err := bw.frames.frame(frameHeader, header); err != nil {
		return nil, err
	}
	if bw.content, err = age.Encrypt(&bw.frames, to.recipient); err != nil {
		return nil, err
	}
	if err := bw.record(recordKeys, nil, secrets); err != nil {
		return nil, err
	}
	return bw, nil
}

// BeginGroup ends the current group and begins the next one.
func (w *Writer) BeginGroup(s Snapshot) error {
	if len(w.todo) == 0 || w.todo[0] != s.Group {
		return w.fail(fmt.Errorf("group %d is not the next one of the header", s.Group))
	}
	if err := w.endGroup(); err != nil {
		return err
	}
	w.todo = w.todo[1:]
	w.inGroup = true
	w.order = keyOrder{}
	b := binary.LittleEndian.AppendUint32(nil, uint32(s.Group))
	for _, n := range []uint64{s.Index, s.Term, uint64(s.Time.UnixMilli())} {
		b = binary.LittleEndian.AppendUint64(b, n)
	}
	return w.record(recordGroup, nil, b)
}

// Row adds a row to the current group. Keys must ascend. The caller keeps both slices.
func (w *Writer) Row(key, value []byte) error {
	switch {
	case !w.inGroup || !w.order.next(key):
		return w.fail(errors.New("a row is out of order"))
	case len(key)+len(value) > MaxRowBytes:
		return w.fail(fmt.Errorf("a row of %d bytes exceeds the limit of %d", len(key)+len(value), MaxRowBytes))
	}
	return w.record(recordRow, key, value)
}

// Close signs the file. It fails if a group is missing, and does not close the underlying writer.
func (w *Writer) Close() error {
	if len(w.todo) > 0 {
		return w.fail(fmt.Errorf("group %d is missing", w.todo[0]))
	}
	if err := w.endGroup(); err != nil {
		return err
	}
	if err := w.content.Close(); err != nil {
		return w.fail(err)
	}
	signature, err := ecdsa.SignASN1(rand.Reader, w.ca, w.frames.hash.Sum(nil))
	if err == nil {
		err = w.frames.frame(frameSignature, signature)
	}
	w.err = errors.New("the backup is closed")
	return err
}

// Abort ends the stream without a signature, and tells the reader why. The reason is not encrypted.
func (w *Writer) Abort(reason string) error {
	w.err = errors.New("the backup was aborted")
	return w.frames.frame(frameAbort, []byte(reason))
}

func (w *Writer) endGroup() error {
	if w.err == nil && w.inGroup {
		w.err = w.frames.frame(frameGroupDone, nil)
	}
	return w.err
}

func (w *Writer) record(kind byte, key, value []byte) error {
	w.buf = binary.AppendUvarint(binary.AppendUvarint(append(w.buf[:0], kind), uint64(len(key))), uint64(len(value)))
	for _, b := range [][]byte{w.buf, key, value} {
		if w.err == nil {
			_, w.err = w.content.Write(b)
		}
	}
	return w.err
}

// fail records the first error and returns it.
func (w *Writer) fail(err error) error {
	if w.err == nil {
		w.err = err
	}
	return w.err
}

// keyOrder checks that keys ascend strictly.
type keyOrder struct {
	last []byte
	any  bool
}

func (o *keyOrder) next(key []byte) bool {
	if o.any && bytes.Compare(key, o.last) <= 0 {
		return false
	}
	o.last, o.any = append(o.last[:0], key...), true
	return true
}
