package replicas

import (
	"bytes"
	"encoding/binary"
	"slices"

	"objstore/internal/oerr"
	"objstore/metadata/host"
)

type row struct{ key, value []byte }

// rowList is a group's rows in memory, in key order. It implements host.Reader.
type rowList []row

// encodeRows writes each key and value of r with its length as a varint.
func encodeRows(w *bytes.Buffer, r host.Reader) error {
	it, err := r.Iter(nil, nil)
	if err != nil {
		return err
	}
	for it.Next() {
		for _, field := range [][]byte{it.Key(), it.Value()} {
			w.Write(binary.AppendUvarint(w.AvailableBuffer(), uint64(len(field))))
			w.Write(field)
		}
	}
	return it.Close()
}

// decodeRows reads what encodeRows wrote. The rows point into data.
func decodeRows(data []byte) (rowList, error) {
	const op = "replicas.decode_rows"
	var rows rowList
	for len(data) > 0 {
		var r row
		for _, field := range []*[]byte{&r.key, &r.value} {
			size, n := binary.Uvarint(data)
			if n <= 0 || size > uint64(len(data)-n) {
				return nil, oerr.Errorf(op, oerr.Corrupt, "row %d is truncated", len(rows))
			}
			*field, data = data[n:n+int(size)], data[n+int(size):]
		}
		if len(rows) > 0 && bytes.Compare(rows[len(rows)-1].key, r.key) >= 0 {
			return nil, oerr.Errorf(op, oerr.Corrupt, "row %d is out of order", len(rows))
		}
		rows = append(rows, r)
	}
	return rows, nil
}

func (l rowList) search(key []byte) (int, bool) {
	return slices.BinarySearchFunc(l, key, func(r row, key []byte) int { return bytes.Compare(r.key, key) })
}

func (l rowList) Get(key []byte) ([]byte, bool, error) {
	if i, ok := l.search(key); ok {
		return l[i].value, true, nil
	}
	return nil, false, nil
}

func (l rowList) Iter(lower, upper []byte) (host.Iterator, error) {
	if upper != nil {
		end, _ := l.search(upper)
		l = l[:end]
	}
	start, _ := l.search(lower)
	return &rowIterator{rows: l[start:], at: -1}, nil
}

type rowIterator struct {
	rows rowList
	at   int
}

func (it *rowIterator) Next() bool {
	it.at++
	return it.at < len(it.rows)
}

func (it *rowIterator) SeekGE(key []byte) bool {
	it.at, _ = it.rows.search(key)
	return it.at < len(it.rows)
}

func (it *rowIterator) Key() []byte   { return it.rows[it.at].key }
func (it *rowIterator) Value() []byte { return it.rows[it.at].value }
func (it *rowIterator) Close() error  { return nil }

// AppendRow appends a row in the encoding that ReadRows reads. Rows must be appended in key order.
func AppendRow(dst, key, value []byte) []byte {
	for _, field := range [][]byte{key, value} {
		dst = append(binary.AppendUvarint(dst, uint64(len(field))), field...)
	}
	return dst
}

// EncodeRows returns all rows of r in the encoding that ReadRows reads.
func EncodeRows(r host.Reader) ([]byte, error) {
	var b bytes.Buffer
	err := encodeRows(&b, r)
	return b.Bytes(), err
}

// ReadRows returns a reader of encoded rows. It keeps data.
func ReadRows(data []byte) (host.Reader, error) { return decodeRows(data) }
