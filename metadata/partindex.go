package metadata

import (
	"encoding/binary"
	"slices"

	"objstore/internal/oerr"
)

// SelectBy says how a PartSelection picks parts. Values are part of the wire format.
type SelectBy uint8

// The ways to select parts.
const (
	SelectAll       SelectBy = 0
	SelectNone      SelectBy = 1
	SelectBytes     SelectBy = 2 // the parts that hold Count bytes from offset Start
	SelectSuffix    SelectBy = 3 // the parts that hold the last Count bytes
	SelectPositions SelectBy = 4 // Count parts from position Start; the first part is at 0, whatever its number
)

// PartSelection names the parts of a multipart object that a reader needs. The zero value selects all. A selection may
// reach past the object's end. An object that was put in one piece is always returned whole.
type PartSelection struct {
	By           SelectBy
	Start, Count int64
}

// OmittedParts describes the parts that a query left out of Version.Parts. It is zero if the list is complete.
type OmittedParts struct {
	Before, After int   // numbers of parts
	BytesBefore   int64 // the offset of Parts[0] in the body
}

// GetQuery returns the query for a key's current version. The answer has at least the selected parts.
func GetQuery(key string, withBody bool, parts PartSelection) *Query {
	if parts.By == SelectAll {
		return &Query{Op: QueryGet, Key: key, WithBody: withBody}
	}
	return &Query{Op: QueryGetSelected, Key: key, WithBody: withBody, Select: parts}
}

// PartCount returns the number of the object's parts, including omitted ones.
func (v *Version) PartCount() int { return v.Omitted.Before + len(v.Parts) + v.Omitted.After }

// PartAt returns the part at a position, counted from 0. It returns nil if that part was omitted or does not exist.
func (v *Version) PartAt(position int) *Part {
	if i := position - v.Omitted.Before; i >= 0 && i < len(v.Parts) {
		return &v.Parts[i]
	}
	return nil
}

// PartOffset returns where the part at a position starts in the body. PartAt(position) must not be nil.
func (v *Version) PartOffset(position int) int64 {
	return v.Omitted.BytesBefore + totalSize(v.Parts[:position-v.Omitted.Before])
}

// HasPartsFor reports whether none of the n body bytes from offset off is in an omitted part.
func (v *Version) HasPartsFor(off, n int64) bool {
	start := v.Omitted.BytesBefore
	return v.Omitted == OmittedParts{} || (off >= start && off+n <= start+totalSize(v.Parts))
}

func totalSize(parts []Part) (size int64) {
	for i := range parts {
		size += parts[i].Size
	}
	return size
}

// chunkIndex is what a v/ row records about the version's m/ rows, its chunks. It is zero if the parts are in the v/ row.
type chunkIndex struct {
	parts int
	sizes []int64 // body bytes in each chunk; nil if the upload was completed without Command.IndexParts
}

func chunkCount(parts int) int { return (parts + chunkParts - 1) / chunkParts }

// chunkSizes returns the body bytes in each chunk of a part list.
func chunkSizes(parts []Part) []int64 {
	sizes := make([]int64, 0, chunkCount(len(parts)))
	for chunk := range slices.Chunk(parts, chunkParts) {
		sizes = append(sizes, totalSize(chunk))
	}
	return sizes
}

// appendChunkedRow writes the v/ row of a version whose parts are in m/ rows.
func appendChunkedRow(b []byte, v *Version, index chunkIndex) []byte {
	bare, flags := *v, byte(versionChunked)
	bare.Key = ""
	if index.sizes != nil {
		flags |= versionIndexed
	}
	b = appendVersionHead(append(b, rowVersion), &bare, flags)
	b = binary.AppendUvarint(b, uint64(index.parts))
	for _, size := range index.sizes {
		b = appendInt(b, size)
	}
	return b
}

// readChunkIndex reads what follows the version head in a row of appendChunkedRow.
func readChunkIndex(d *dec, flags byte, bodySize int64) chunkIndex {
	index := chunkIndex{parts: int(d.num(MaxParts))}
	if flags&versionChunked == 0 || index.parts <= chunkParts {
		d.failf("read flags %#x with %d parts, expected a chunked version with more than %d", flags, index.parts, chunkParts)
	}
	if flags&versionIndexed == 0 || d.err != nil {
		return index
	}
	index.sizes = make([]int64, chunkCount(index.parts))
	var total int64
	for i := range index.sizes {
		index.sizes[i] = d.int()
		total += index.sizes[i]
	}
	if total != bodySize {
		d.failf("read chunks of %d bytes in all, expected %d", total, bodySize)
	}
	return index
}

// partRange is a selection cut to one object: [from, to) in body offsets or in part positions.
type partRange struct {
	bytes    bool
	from, to int64
}

func (s PartSelection) resolve(size int64, parts int) partRange {
	switch s.By {
	case SelectAll:
		return partRange{to: int64(parts)}
	case SelectBytes:
		return partRange{true, s.Start, s.Start + min(s.Count, size-s.Start)}
	case SelectSuffix:
		return partRange{true, size - min(s.Count, size), size}
	case SelectPositions:
		return partRange{false, s.Start, s.Start + min(s.Count, int64(parts)-s.Start)}
	}
	return partRange{}
}

// boundary is a place between two parts: the position and body offset of the second.
type boundary struct {
	position int
	offset   int64
}

func (b boundary) advance(parts int, size int64) boundary {
	return boundary{b.position + parts, b.offset + size}
}

// measure returns b in the unit of r.
func (r partRange) measure(b boundary) int64 {
	if r.bytes {
		return b.offset
	}
	return int64(b.position)
}

// partWalk passes over a version's parts in order, and finds those in a range.
type partWalk struct {
	want        partRange
	at          boundary // before the next part
	first       boundary // before the first selected part
	anySelected bool
}

// more reports whether a later part may be in the range.
func (w *partWalk) more() bool { return w.want.from < w.want.to && w.want.measure(w.at) < w.want.to }

// skip passes a run of parts if all of it is before the range.
func (w *partWalk) skip(parts int, size int64) bool {
	next := w.at.advance(parts, size)
	if w.want.measure(next) > w.want.from {
		return false
	}
	w.at = next
	return true
}

// selects passes one part and reports whether it is in the range.
func (w *partWalk) selects(size int64) bool {
	next := w.at.advance(1, size)
	selected := w.more() && w.want.measure(next) > w.want.from
	if selected && !w.anySelected {
		w.first, w.anySelected = w.at, true
	}
	w.at = next
	return selected
}

// selectedVersion reads a version with the selected parts. With chunk sizes it reads only the chunks that hold them.
// Without, it reads from the first chunk up to the last one needed.
func (x *reader) selectedVersion(key string, seq uint64, selection PartSelection) (*Version, error) {
	v, index, err := x.head(key, seq)
	if err != nil || (index.parts == 0 && !v.Multipart()) {
		return &v, err
	}
	inRow, count := v.Parts, max(index.parts, len(v.Parts))
	walk := partWalk{want: selection.resolve(v.Size, count)}
	v.Parts = nil
	for _, p := range inRow {
		if walk.selects(p.Size) {
			v.Parts = append(v.Parts, p)
		}
	}
	for _, size := range index.sizes {
		if !walk.more() || !walk.skip(chunkParts, size) {
			break
		}
	}
	for walk.more() && walk.at.position < count {
		if err := x.selectFromChunk(&v, index, &walk); err != nil {
			return nil, err
		}
	}
	if walk.at.position >= count && walk.at.offset != v.Size {
		return nil, oerr.Errorf(askOp, oerr.Corrupt, "version %s: its parts hold %d bytes, expected %d", v.ID, walk.at.offset, v.Size)
	}
	v.Omitted = OmittedParts{Before: walk.first.position, After: count - walk.first.position - len(v.Parts), BytesBefore: walk.first.offset}
	return &v, nil
}

// selectFromChunk walks the next m/ row, checks it against the index, and adds its selected parts to v. It only skims
// the other parts, because decoding all 32 is a large share of a small GET.
func (x *reader) selectFromChunk(v *Version, index chunkIndex, walk *partWalk) error {
	start, n := walk.at, walk.at.position/chunkParts
	row, ok, err := x.r.Get(x.k.numbered(tagParts, v.ID, uint16(n)))
	if err != nil {
		return err
	}
	if !ok {
		return oerr.Errorf(askOp, oerr.Corrupt, "version %s: chunk %d of its part list is missing", v.ID, n)
	}
	d := &dec{op: rowOp, kind: oerr.Corrupt, b: row, skim: true}
	d.version(rowVersion)
	parts := d.count(minPart)
	for range parts {
		from := d.pos
		if p := readPart(d); walk.selects(p.Size) && d.err == nil {
			v.Parts = append(v.Parts, readPart(newDec(rowOp, oerr.Corrupt, row[from:d.pos])))
		}
	}
	if err := d.end(); err != nil {
		return err
	}
	if size := walk.at.offset - start.offset; parts != min(chunkParts, index.parts-start.position) || (index.sizes != nil && size != index.sizes[n]) {
		return oerr.Errorf(askOp, oerr.Corrupt, "version %s: chunk %d has %d parts of %d bytes, which contradicts the version's row", v.ID, n, parts, size)
	}
	return nil
}

func (s PartSelection) validate() error {
	if s.By > SelectPositions || s.Start < 0 || s.Count < 0 {
		return invalid("part selection %d with start %d and count %d, expected 0 to %d and no negative number", s.By, s.Start, s.Count, SelectPositions)
	}
	return nil
}

func (s PartSelection) append(b []byte) []byte {
	return appendInt(appendInt(append(b, byte(s.By)), s.Start), s.Count)
}

func readSelection(d *dec) PartSelection {
	return PartSelection{By: SelectBy(d.u8()), Start: d.int(), Count: d.int()}
}

func (o OmittedParts) append(b []byte) []byte {
	return appendInt(appendInt(appendInt(b, int64(o.Before)), int64(o.After)), o.BytesBefore)
}

func readOmitted(d *dec) OmittedParts {
	return OmittedParts{Before: int(d.num(MaxParts)), After: int(d.num(MaxParts)), BytesBefore: d.int()}
}
