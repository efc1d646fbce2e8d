package backup

import (
	"bufio"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"filippo.io/age"

	"objstore/internal/ident"
)

// VerifyOptions say how much Verify checks. Checksums, completeness and the signature are always checked.
type VerifyOptions struct {
	Key      *Key           // if set, the content is decrypted and checked too
	Origin   *Origin        // if nil, the file is checked only against the CA that it names itself
	Progress func(Progress) // if set, it is called after each frame
}

// Verify reads a whole backup and describes it.
func Verify(src io.Reader, opts VerifyOptions) (*Summary, error) {
	frames, err := newFrameReader(src, opts.Origin, opts.Progress)
	if err != nil {
		return nil, err
	}
	s := &Summary{Header: frames.header}
	if opts.Key == nil {
		_, err = io.Copy(io.Discard, frames)
	} else {
		s.Snapshots, err = countRows(frames, opts.Key)
	}
	if err != nil {
		return nil, err
	}
	s.Bytes = frames.at.Bytes
	return s, nil
}

func countRows(frames *frameReader, key *Key) ([]GroupSummary, error) {
	r, err := newReader(frames, key)
	if err != nil {
		return nil, err
	}
	var groups []GroupSummary
	for {
		var g GroupSummary
		if g.Snapshot, err = r.NextGroup(); errors.Is(err, io.EOF) {
			return groups, nil
		} else if err != nil {
			return nil, err
		}
		if err := r.Rows(func(_, _ []byte) error {
			g.Rows++
			return nil
		}); err != nil {
			return nil, err
		}
		groups = append(groups, g)
	}
}

// Open verifies the whole file, including that origin signed it, and only then returns a Reader at its start. The Reader
// repeats every check, in case the file changes: the rows are final once NextGroup has returned io.EOF. progress, which may be
// nil, follows the verification.
func Open(src io.ReadSeeker, key *Key, origin Origin, progress func(Progress)) (*Reader, *Summary, error) {
	if _, err := src.Seek(0, io.SeekStart); err != nil {
		return nil, nil, err
	}
	summary, err := Verify(src, VerifyOptions{Key: key, Origin: &origin, Progress: progress})
	if err != nil {
		return nil, nil, err
	}
	if _, err := src.Seek(0, io.SeekStart); err != nil {
		return nil, nil, err
	}
	frames, err := newFrameReader(src, &origin, nil)
	if err != nil {
		return nil, nil, err
	}
	r, err := newReader(frames, key)
	return r, summary, err
}

// Reader reads a backup's groups in file order.
type Reader struct {
	frames  *frameReader
	content *bufio.Reader
	keys    Keys
	todo    []ident.Group
	order   keyOrder

	// The next record, which has not been returned yet. err is io.EOF after the last one.
	kind       byte
	key, value []byte
	buf        []byte
	err        error
}

func newReader(frames *frameReader, key *Key) (*Reader, error) {
	r := &Reader{frames: frames, todo: frames.header.Groups}
	content, err := age.Decrypt(frames, key.identity)
	if errors.As(err, new(*age.NoIdentityMatchError)) {
		return nil, fmt.Errorf("%w: it needs key %.16q, and this is key %q", ErrWrongKey, frames.header.KeyID, key.public.ID())
	} else if err != nil {
		return nil, r.cause(err)
	}
	return r, r.start(content)
}

// start reads the keys, which are the first record.
func (r *Reader) start(content io.Reader) error {
	r.content = bufio.NewReader(content)
	r.advance()
	if r.err != nil || r.kind != recordKeys || json.Unmarshal(r.value, &r.keys) != nil {
		return r.fail("the keys are missing")
	}
	r.advance()
	if r.err != nil || r.kind != recordGroup {
		return r.fail("the first group is missing")
	}
	return nil
}

// Keys returns the cluster's keys.
func (r *Reader) Keys() Keys { return r.keys }

// NextGroup skips the rest of the current group and begins the next one. It returns io.EOF after the last group.
func (r *Reader) NextGroup() (Snapshot, error) {
	if err := r.Rows(func(_, _ []byte) error { return nil }); err != nil {
		return Snapshot{}, err
	}
	if r.err != nil && len(r.todo) == 0 {
		return Snapshot{}, io.EOF
	}
	b := r.value
	if r.err != nil || len(r.todo) == 0 || r.kind != recordGroup || len(b) != groupRecordBytes || ident.Group(binary.LittleEndian.Uint32(b)) != r.todo[0] {
		return Snapshot{}, r.fail("its groups differ from the header's")
	}
	s := Snapshot{
		Group: r.todo[0], Index: binary.LittleEndian.Uint64(b[4:]), Term: binary.LittleEndian.Uint64(b[12:]),
		Time: time.UnixMilli(int64(binary.LittleEndian.Uint64(b[20:]))).UTC(),
	}
	r.todo, r.order = r.todo[1:], keyOrder{}
	r.advance()
	return s, nil
}

// Rows calls f for each remaining row of the current group, in key order. The slices are valid during the call. Keys have no
// group prefix. An error from f ends the iteration and is returned.
func (r *Reader) Rows(f func(key, value []byte) error) error {
	for r.err == nil && r.kind == recordRow {
		if !r.order.next(r.key) {
			return r.fail("a row is out of order")
		}
		err := f(r.key, r.value)
		r.advance()
		if err != nil {
			return err
		}
	}
	if errors.Is(r.err, io.EOF) {
		return nil
	}
	return r.err
}

// advance reads the next record.
func (r *Reader) advance() {
	var err error
	if r.kind, err = r.content.ReadByte(); errors.Is(err, io.EOF) {
		r.err = io.EOF // age has read the frames to their end, so the signature is checked
		return
	}
	var keyLen, valueLen uint64
	if err == nil {
		keyLen, err = binary.ReadUvarint(r.content)
	}
	if err == nil {
		valueLen, err = binary.ReadUvarint(r.content)
	}
	if err == nil && (keyLen > MaxRowBytes || valueLen > MaxRowBytes-keyLen) {
		err = errors.New("a row is too large")
	}
	if err == nil {
		r.buf = slices.Grow(r.buf[:0], int(keyLen+valueLen))[:keyLen+valueLen]
		r.key, r.value = r.buf[:keyLen:keyLen], r.buf[keyLen:]
		_, err = io.ReadFull(r.content, r.buf)
	}
	if err != nil {
		r.err = r.cause(err)
	}
}

// cause explains an error of the content. The frames know best: age cannot tell truncation from damage.
func (r *Reader) cause(err error) error {
	if r.frames.err != nil && !errors.Is(r.frames.err, io.EOF) {
		return r.frames.err
	}
	return fmt.Errorf("%w: %s", ErrDamaged, err.Error()) // not wrapped: it may be io.EOF
}

// fail marks the content as damaged, unless reading has failed already.
func (r *Reader) fail(why string) error {
	if r.err == nil || errors.Is(r.err, io.EOF) {
		r.err = fmt.Errorf("%w: %s", ErrDamaged, why)
	}
	return r.err
}
