package metadata

import (
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"slices"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// Queries that need format level 3. Both are group-wide.
const (
	// QueryPGBlobs is QueryBlobs for the placement groups in PGs, with the same order and cursors.
	// A page may be empty although more follow. See BlobsQuery.
	QueryPGBlobs QueryOp = 20
	// QueryUnindexed returns, in Spans, up to Max spans that OpIndexBlobs has not finished, of the
	// buckets after the ID in After. It leaves out sealed spans.
	QueryUnindexed QueryOp = 21
)

// maxQueryPGs is the most placement groups that a cluster can have.
const maxQueryPGs = 1 << 16

// BlobsQuery returns the cheapest query for a page of the blobs in some of a cluster's total
// placement groups. pgs must be sorted, without repeats. The answer may have other blobs too.
// The cursor of any page is valid for every later query.
func BlobsQuery(pgs []ident.PG, total int, after string, rows int) *Query {
	q := &Query{Op: QueryBlobs, After: after, Max: rows}
	// For one page of wanted blobs, the index reads a further row for each wanted PG. A scan reads
	// two rows for each blob of any PG.
	if n := q.pageSize(); (n+len(pgs))*len(pgs) <= 2*n*total {
		q.Op, q.PGs = QueryPGBlobs, pgs
	}
	return q
}

func (q *Query) validatePGs() error {
	if len(q.PGs) > maxQueryPGs {
		return invalid("query %d: %d placement groups, expected at most %d", q.Op, len(q.PGs), maxQueryPGs)
	}
	for i := 1; i < len(q.PGs); i++ {
		if q.PGs[i] <= q.PGs[i-1] {
			return invalid("query %d: placement group %d follows %d, expected a higher one", q.Op, q.PGs[i], q.PGs[i-1])
		}
	}
	return nil
}

func appendPG(b []byte, pg *ident.PG) []byte { return binary.AppendUvarint(b, uint64(*pg)) }
func readPG(d *dec) ident.PG                 { return ident.PG(d.num(maxQueryPGs - 1)) }

// askOpenSpans returns one page of the wanted spans that are not sealed.
func askOpenSpans(r host.Reader, q *Query, a *Answer, wanted func(*spanState) (bool, error)) error {
	lower := []byte{groupSpan}
	if q.After != "" {
		lower = successor(append(lower, q.After...))
	}
	return scan(r, lower, []byte{groupSpan + 1}, func(_, value []byte) (bool, error) {
		sp, err := decodeSpanState(value)
		if err != nil || sp.Sealed {
			return true, err
		}
		if ok, err := wanted(sp); !ok || err != nil {
			return true, err
		}
		if n := len(a.Spans); n >= q.pageSize() && sp.Bucket != a.Spans[n-1].Bucket {
			a.Truncated, a.Next = true, string(a.Spans[n-1].Bucket[:])
			return false, nil
		}
		a.Spans = append(a.Spans, sp.Span)
		return true, nil
	})
}

// pgPage is one answer to QueryPGBlobs.
//
// It merges the index rows of the wanted PGs by blob ID. One PG after the other would be simpler,
// but a rebuild would then write to one drive at a time. The merge also gives a span the same
// order with and without its index, so a cursor stays valid when the index becomes complete.
type pgPage struct {
	reader
	it   host.Iterator
	q    *Query
	a    *Answer
	left int // rows that the page may still visit
}

func askPGBlobs(r host.Reader, q *Query, a *Answer) error {
	if len(q.PGs) == 0 {
		return nil
	}
	it, err := r.Iter([]byte{groupData}, []byte{groupData + 1})
	if err != nil {
		return err
	}
	p := &pgPage{reader: reader{r: r}, it: it, q: q, a: a, left: q.pageSize()}
	first := []byte{groupSpan}
	if bucket, start, _, err := splitSpanPrefix([]byte(q.After)); err == nil {
		first = spanKey(bucket, start)
	}
	err = scan(r, first, []byte{groupSpan + 1}, func(_, value []byte) (bool, error) {
		sp, err := decodeSpanState(value)
		if err == nil {
			err = p.addSpan(sp)
		}
		return !a.Truncated, err
	})
	return cmp.Or(err, it.Close())
}

func (p *pgPage) addSpan(sp *spanState) error {
	p.enter(sp)
	lower, upper := p.k.bounds(tagBlob)
	var from []byte // the least blob ID that is wanted, as a bound
	switch after := []byte(p.q.After); {
	case bytes.Compare(after, upper) >= 0:
		return nil
	case bytes.HasPrefix(after, lower):
		from = after[len(lower):]
		if len(from) > 0 {
			from = append(from, 0)
		}
	}
	if p.left <= 0 {
		p.a.Truncated, p.a.Next = true, string(lower)
		return nil
	}
	if sp.Index.Complete {
		return p.merge(from)
	}
	for ok := p.it.SeekGE(append(lower, from...)); ok && bytes.Compare(p.it.Key(), upper) < 0; ok = p.it.Next() {
		at, err := p.follow(p.it.Key(), p.it.Value())
		if err != nil {
			return err
		}
		if _, wanted := slices.BinarySearch(p.q.PGs, at.part.Blob.PG); wanted {
			p.a.Blobs = append(p.a.Blobs, at.ref.blobRef(*at.part.Blob, sp.Bucket))
		}
		if p.fullAfter(at.part.Blob.ID) {
			break
		}
	}
	return nil
}

// fullAfter counts a blob, and ends the page after it if that was the last one that fits.
func (p *pgPage) fullAfter(blob ident.ID) bool {
	p.left--
	if p.left <= 0 {
		p.a.Truncated, p.a.Next = true, string(p.k.byID(tagBlob, blob))
	}
	return p.a.Truncated
}

// merge adds a span's blobs from its index.
func (p *pgPage) merge(from []byte) error {
	var heads blobHeap
	misses := 0
	for pgs := p.q.PGs; len(pgs) > 0; {
		pg, ok, err := p.seek(pgs[0], from)
		if err != nil {
			return err
		}
		if !ok {
			break
		}
		if pg != pgs[0] { // the PGs in between have no rows, which keeps a small span cheap
			next, _ := slices.BinarySearch(pgs, pg)
			pgs, misses = pgs[next:], misses+1
			continue
		}
		b, err := decodeIndexRow(p.it.Value(), p.sp.Bucket)
		if err != nil {
			return err
		}
		heads, pgs = append(heads, &b), pgs[1:]
	}
	for heap.Init(&heads); len(heads) > 0; {
		b := heads[0]
		p.a.Blobs = append(p.a.Blobs, *b)
		if p.fullAfter(b.Blob.ID) {
			return nil
		}
		pg, ok, err := p.seek(b.Blob.PG, append(b.Blob.ID[:], 0))
		if err != nil {
			return err
		}
		if !ok || pg != b.Blob.PG {
			heap.Pop(&heads)
			continue
		}
		if *b, err = decodeIndexRow(p.it.Value(), p.sp.Bucket); err != nil {
			return err
		}
		heap.Fix(&heads, 0)
	}
	p.left -= 1 + misses // so that many spans without a wanted blob also end a page
	return nil
}

// seek moves to the span's first index row from a PG and blob ID on, and returns that row's PG.
func (p *pgPage) seek(pg ident.PG, from []byte) (found ident.PG, ok bool, err error) {
	p.k.buf = append(binary.BigEndian.AppendUint32(p.k.start(tagPGIndex), uint32(pg)), from...)
	if !p.it.SeekGE(p.k.buf) {
		return 0, false, nil // Close reports an error
	}
	rest, ok := bytes.CutPrefix(p.it.Key(), p.k.buf[:len(p.k.prefix)+1])
	if !ok {
		return 0, false, nil
	}
	if len(rest) != 4+len(ident.ID{}) {
		return 0, false, oerr.Errorf(askOp, oerr.Corrupt, "index row with a key of %d bytes, expected 20", len(rest))
	}
	return ident.PG(binary.BigEndian.Uint32(rest)), true, nil
}

// blobHeap holds the next blob of each PG, with the least ID first.
type blobHeap []*BlobRef

func (h blobHeap) Len() int           { return len(h) }
func (h blobHeap) Less(i, j int) bool { return h[i].Blob.ID.Compare(h[j].Blob.ID) < 0 }
func (h blobHeap) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *blobHeap) Push(x any)        { *h = append(*h, x.(*BlobRef)) }

func (h *blobHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}
