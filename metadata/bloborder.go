package metadata

import (
	"bytes"
	"cmp"
	"slices"

	"objstore/internal/ident"
	"objstore/metadata/host"
)

// blobRow names a b/, g/ or a/ row.
type blobRow struct {
	id   ident.ID
	tag  byte
	span *spanState
}

// askBlobOrder answers QueryBlobOrder. Each span keeps its rows in blob order, so it merges the start of every span's.
func askBlobOrder(r host.Reader, q *Query, a *Answer) error {
	rows, err := firstBlobRows(r, q.After, q.pageSize()+1)
	if err != nil {
		return err
	}
	if len(rows) > q.pageSize() {
		rows = rows[:q.pageSize()]
		a.Truncated, a.Next = true, string(rows[len(rows)-1].id[:])
	}
	x := &reader{r: r}
	for _, row := range rows {
		if row.tag == tagAbandoned {
			a.Garbage = append(a.Garbage, GarbageRow{Blob: Blob{ID: row.id}, Bucket: row.span.Bucket})
			continue
		}
		x.enter(row.span)
		key := bytes.Clone(x.k.byID(row.tag, row.id))
		value, _, err := r.Get(key)
		if err == nil {
			err = x.addRow(a, row.tag, key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// firstBlobRows returns one row for each of the first n blobs whose IDs are above after.
func firstBlobRows(r host.Reader, after string, n int) ([]blobRow, error) {
	it, err := r.Iter([]byte{groupData}, []byte{groupData + 1})
	if err != nil {
		return nil, err
	}
	var rows []blobRow
	var rowErr error
	x := &reader{r: r}
	err = scanSpans(r, []byte{groupSpan}, func(sp *spanState) bool {
		x.enter(sp)
		for _, tag := range []byte{tagBlob, tagGarbage, tagAbandoned} { // an abandoned blob's g/ row says more than its a/ row
			lower, upper := x.k.bounds(tag)
			for ok := it.SeekGE(append(append(lower, after...), 0)); ok && bytes.Compare(it.Key(), upper) < 0; ok = it.Next() {
				var id ident.ID
				if id, rowErr = trailingID(it.Key(), 0); rowErr != nil {
					return false
				}
				at, seen := slices.BinarySearchFunc(rows, id, func(row blobRow, id ident.ID) int { return row.id.Compare(id) })
				if at == n {
					break
				}
				if !seen {
					rows = slices.Insert(rows[:min(len(rows), n-1)], at, blobRow{id, tag, sp})
				}
			}
		}
		return true
	})
	return rows, cmp.Or(err, it.Close(), rowErr)
}
