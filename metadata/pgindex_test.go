package metadata

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

// allBlobs pages through a query, and returns the blobs and the number of pages.
func allBlobs(t testing.TB, r host.Reader, q Query) (blobs []BlobRef, pages int) {
	t.Helper()
	for more := true; more; pages++ {
		a, err := Ask(r, &q)
		if err != nil {
			t.Fatal(err)
		}
		if a.Truncated && a.Next <= q.After {
			t.Fatalf("the cursor went from %q to %q", q.After, a.Next)
		}
		blobs = append(blobs, a.Blobs...)
		more = a.Truncated
		q.After = a.Next
	}
	return blobs, pages
}

// checkIndex checks the invariant of pgIndex, and returns the number of index rows.
func checkIndex(t *testing.T, r host.Reader) int {
	t.Helper()
	states := map[ident.ID]pgIndex{}
	err := scanSpans(r, []byte{groupSpan}, func(sp *spanState) bool {
		states[sp.Bucket] = sp.Index
		return true
	})
	if err != nil {
		t.Fatal(err)
	}
	got, want := map[string]BlobRef{}, map[string]BlobRef{}
	blobs, _ := allBlobs(t, r, Query{Op: QueryBlobs})
	for _, b := range blobs {
		if s := states[b.Bucket]; s.Complete || b.Blob.ID.Compare(s.Through) <= 0 {
			k := keys{prefix: spanPrefix(b.Bucket, "")}
			want[string(k.indexed(b.Blob.PG, b.Blob.ID))] = b
		}
	}
	err = scan(r, []byte{groupData}, []byte{groupData + 1}, func(key, value []byte) (bool, error) {
		bucket, _, rest, err := splitSpanPrefix(key)
		if err == nil && rest[0] == tagPGIndex {
			got[string(key)], err = decodeIndexRow(value, bucket)
		}
		return true, err
	})
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("index rows %+v, %v; want %+v", got, err, want)
	}
	return len(got)
}

func inPGs(blobs []BlobRef, pgs []ident.PG) (found []BlobRef) {
	for _, b := range blobs {
		if slices.Contains(pgs, b.Blob.PG) {
			found = append(found, b)
		}
	}
	return found
}

// checkPGQuery compares QueryPGBlobs with a full scan, from a cursor of that scan on.
func checkPGQuery(t *testing.T, r host.Reader, rng *rand.Rand) {
	t.Helper()
	var pgs []ident.PG
	for pg, percent := ident.PG(0), rng.IntN(101); pg < 100; pg++ {
		if rng.IntN(100) < percent {
			pgs = append(pgs, pg)
		}
	}
	after := ""
	if rng.IntN(2) == 0 {
		after = both(t, r, &Query{Op: QueryBlobs, Max: 1 + rng.IntN(20)}).Next
	}
	all, _ := allBlobs(t, r, Query{Op: QueryBlobs, After: after})
	q := Query{Op: QueryPGBlobs, PGs: pgs, After: after, Max: 1 + rng.IntN(9)}
	if got, _ := allBlobs(t, r, q); !reflect.DeepEqual(got, inPGs(all, pgs)) {
		t.Fatalf("query %+v returns %+v, want %+v", q, got, inPGs(all, pgs))
	}
	if a := both(t, r, &q); a.Truncated { // and the full scan accepts this query's cursor
		rest, _ := allBlobs(t, r, Query{Op: QueryBlobs, After: a.Next})
		if got := append(a.Blobs, inPGs(rest, pgs)...); !reflect.DeepEqual(got, inPGs(all, pgs)) {
			t.Fatalf("after query %+v a scan gives %+v, want %+v", q, got, inPGs(all, pgs))
		}
	}
}

// withoutIndex returns the rows that a group would have if it had never indexed anything.
func withoutIndex(t *testing.T, rows *hosttest.Rows) map[string]string {
	dump := rows.Dump()
	for key, value := range dump {
		switch _, _, rest, err := splitSpanPrefix([]byte(key)); {
		case key[0] == groupDedup, err == nil && rest[0] == tagPGIndex:
			delete(dump, key)
		case key[0] == groupSpan:
			sp, err := decodeSpanState([]byte(value))
			if err != nil {
				t.Fatal(err)
			}
			sp.Index, sp.TrimEpoch = pgIndex{}, 0
			dump[key] = string(sp.append(nil))
		}
	}
	return dump
}

// Random commands of every kind run while the index grows. A second group gets the same commands
// without the index, and must give the same results and other rows.
//
//test:norace
func TestTheIndexEqualsTheBlobs(t *testing.T) {
	partial, complete := 0, 0
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			w, rng := newWorld(seed), rand.New(rand.NewPCG(seed, 2))
			indexed := hosttest.NewRows()
			plain := hosttest.NewRows()
			m := NewMachine()
			for i := range 900 {
				c := w.next()
				got, want := mustApply(t, m, indexed, w.index, c.Append(nil)), mustApply(t, m, plain, w.index, c.Append(nil))
				w.m.apply(c, w.index)
				if !reflect.DeepEqual(got, want) {
					t.Fatalf("command %d: result %+v, without the index %+v", i, got, want)
				}
				open := both(t, indexed, &Query{Op: QueryUnindexed}).Spans
				if len(open) > 0 && i > 200 && rng.IntN(10) == 0 {
					step := &Command{Op: OpIndexBlobs, RequestID: testID('I', i), Generation: 7,
						Bucket: open[rng.IntN(len(open))].Bucket, Count: rng.IntN(12)}
					if r := mustApply(t, m, indexed, w.index, step.Append(nil)); r.Code != 0 {
						t.Fatalf("indexing was refused: %s", r.Detail)
					}
				}
				if i%10 != 0 {
					continue
				}
				if rows := checkIndex(t, indexed); rows > 0 && len(open) > 0 {
					partial++
				} else if rows > 0 {
					complete++
				}
				checkPGQuery(t, indexed, rng)
			}
			if !maps.Equal(withoutIndex(t, indexed), withoutIndex(t, plain)) {
				t.Error("indexing changed other rows")
			}
		})
	}
	if partial < 20 || complete < 20 {
		t.Errorf("checked %d partial and %d complete indexes, want 20 of each", partial, complete)
	}
}

// finishIndex indexes the rest of a span.
func (g *group) finishIndex(bucket ident.ID) {
	for slices.ContainsFunc(g.ask(&Query{Op: QueryUnindexed}).Spans, func(s Span) bool { return s.Bucket == bucket }) {
		g.must(&Command{Op: OpIndexBlobs, Bucket: bucket, Count: MaxListKeys})
	}
}

func (g *group) blobIn(pg ident.PG) *Blob {
	x := g.blob(0)
	x.PG = pg
	return x
}

func TestEachSpanOfABucketHasItsOwnIndex(t *testing.T) {
	g := &group{t: t, m: NewMachine(), store: hosttest.NewRows()}
	g.must(&Command{Op: OpCreateSpan, Span: &Span{Bucket: bucketA, End: "m", Generation: 7}})
	g.must(&Command{Op: OpCreateSpan, Key: "m", Span: &Span{Bucket: bucketA, Start: "m", Generation: 7}})
	g.must(&Command{Op: OpCreateSpan, Bucket: bucketB, Span: &Span{Bucket: bucketB, Generation: 7}})
	g.must(g.big("a", g.blobIn(1)))
	g.must(g.big("z", g.blobIn(1)))
	first := g.ask(&Query{Op: QueryUnindexed, Max: 1})
	if rest := g.ask(&Query{Op: QueryUnindexed, After: first.Next}); len(first.Spans) != 2 || len(rest.Spans) != 1 {
		t.Fatalf("pages %+v and %+v, want one bucket in each", first.Spans, rest.Spans)
	}
	g.must(&Command{Op: OpIndexBlobs, Key: "m", Count: 1})
	if open := g.ask(&Query{Op: QueryUnindexed}).Spans; len(open) != 2 || open[0].End != "m" {
		t.Errorf("unindexed spans %+v, want the first of each bucket", open)
	}
	if blobs, _ := allBlobs(t, g.store, Query{Op: QueryPGBlobs, PGs: []ident.PG{1}, Max: 1}); len(blobs) != 2 {
		t.Errorf("found %+v, want the blob of each span", blobs)
	}
}

func TestManySpansWithoutAWantedBlobEndAPage(t *testing.T) {
	g := newGroup(t, hosttest.NewRows())
	for i := range 30 {
		bucket := testID('b', 10+i)
		g.must(&Command{Op: OpCreateSpan, Bucket: bucket, Span: &Span{Bucket: bucket, Generation: 7}})
		g.finishIndex(bucket)
	}
	if _, pages := allBlobs(t, g.store, Query{Op: QueryPGBlobs, PGs: []ident.PG{1}, Max: 10}); pages != 3 {
		t.Errorf("30 spans took %d pages of 10 rows", pages)
	}
}

func TestBlobsQueryUsesTheIndexWhereItIsCheaper(t *testing.T) {
	for _, c := range []struct {
		pgs, total int
		want       QueryOp
	}{
		{0, 4096, QueryPGBlobs},
		{200, 4096, QueryPGBlobs},
		{128, 128, QueryPGBlobs},
		{4096, 4096, QueryBlobs},
	} {
		if q := BlobsQuery(make([]ident.PG, c.pgs), c.total, "", 256); q.Op != c.want {
			t.Errorf("%+v: query %d", c, q.Op)
		}
	}
}

func pgQuery() *Query {
	return &Query{Op: QueryPGBlobs, After: "x", Max: 5, PGs: []ident.PG{0, 7, 300}}
}

func TestAPGQueryComesBackFromItsEncodingAndMustBeSorted(t *testing.T) {
	if got, err := DecodeQuery(pgQuery().Append(nil)); err != nil || !reflect.DeepEqual(got, pgQuery()) {
		t.Errorf("query %+v, %v", got, err)
	}
	for _, pgs := range [][]ident.PG{{2, 1}, {1, 1}, {maxQueryPGs}} {
		if _, err := DecodeQuery((&Query{Op: QueryPGBlobs, PGs: pgs}).Append(nil)); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("PGs %v: %v", pgs, err)
		}
	}
}

// indexRows returns an i/ row, and the rows of a span with a partial and a complete index.
func indexRows() [3][]byte {
	ref := refRow{Key: "k", Version: testID('V', 1), Seq: 3}
	partial := spanState{Index: pgIndex{Through: testID('B', 1)}}
	complete := spanState{spanSettings: spanSettings{QuotaBytes: 9}, Index: pgIndex{Complete: true}}
	return [3][]byte{appendBlob(ref.append(nil), (&group{}).blobIn(300)), partial.append(nil), complete.append(nil)}
}

// indexEncodings returns their lines of the golden file.
func indexEncodings() string {
	rows, k := indexRows(), keys{}
	return fmt.Sprintf("query 20 %x\ni-key %x\ni %x\ns-indexing %x\ns-indexed %x\n",
		pgQuery().Append(nil), k.indexed(300, testID('B', 1)), rows[0], rows[1], rows[2])
}

// countingReader counts every row that a lookup or a move of an iterator reaches or looks for.
type countingReader struct {
	host.Reader
	rows int
}

func (c *countingReader) Get(key []byte) ([]byte, bool, error) {
	c.rows++
	return c.Reader.Get(key)
}

func (c *countingReader) Iter(lower, upper []byte) (host.Iterator, error) {
	it, err := c.Reader.Iter(lower, upper)
	return countingIterator{it, c}, err
}

type countingIterator struct {
	host.Iterator
	c *countingReader
}

func (it countingIterator) Next() bool {
	it.c.rows++
	return it.Iterator.Next()
}

func (it countingIterator) SeekGE(key []byte) bool {
	it.c.rows++
	return it.Iterator.SeekGE(key)
}

// storeWithBlobs returns a group whose blobs were written at level 2 and indexed afterwards.
func storeWithBlobs(tb testing.TB, blobs, pgs int) host.Reader {
	store := newPebbleStore(tb)
	g, rng := newGroup(tb, store), rand.New(rand.NewPCG(1, 1))
	for i := range blobs {
		g.must(g.big(fmt.Sprintf("some/folder/%08x", rng.Uint64()), g.blobIn(ident.PG(rng.IntN(pgs)))))
		if i%100 == 99 {
			store.commit(tb)
		}
	}
	for len(g.ask(&Query{Op: QueryUnindexed}).Spans) > 0 {
		g.must(&Command{Op: OpIndexBlobs, Count: MaxListKeys})
		store.commit(tb)
	}
	if err := store.db.Flush(); err != nil {
		tb.Fatal(err)
	}
	return pebbleView{store.db}
}

// rowsPerBlob returns how many rows a query reads for each blob of some PGs.
func rowsPerBlob(tb testing.TB, r host.Reader, op QueryOp, pgs ...ident.PG) float64 {
	counter := &countingReader{Reader: r}
	blobs, _ := allBlobs(tb, counter, Query{Op: op, PGs: pgs})
	return float64(counter.rows) / float64(len(inPGs(blobs, pgs)))
}

//test:race-soak
func TestFindingTheBlobsOfAPGReadsAtMostTwiceAsManyRows(t *testing.T) {
	r := storeWithBlobs(t, 3000, 64)
	for _, pgs := range [][]ident.PG{{0}, {63}, {3, 4, 20, 50}} {
		if got := rowsPerBlob(t, r, QueryPGBlobs, pgs...); got > 2 {
			t.Errorf("PGs %v: read %.2f rows for each blob, want at most 2", pgs, got)
		}
	}
	if got := rowsPerBlob(t, r, QueryBlobs, 0); got < 64 {
		t.Errorf("a full scan read only %.2f rows for each blob, so the count misses some", got)
	}
}

// BenchmarkFindOnePG finds the blobs of one of 1,024 PGs among a million, or 10,000 with -short.
func BenchmarkFindOnePG(b *testing.B) {
	const pgs = 1024
	blobs := 1_000_000
	if testing.Short() {
		blobs = 10_000
	}
	r := storeWithBlobs(b, blobs, pgs)
	for _, way := range []struct {
		name string
		op   QueryOp
	}{{"index", QueryPGBlobs}, {"scan", QueryBlobs}} {
		b.Run(way.name, func(b *testing.B) {
			worst := 0.0
			for pg := ident.PG(0); b.Loop(); pg++ {
				worst = max(worst, rowsPerBlob(b, r, way.op, pg%pgs))
			}
			b.ReportMetric(worst, "rows/blob")
			if way.op == QueryPGBlobs && worst > 2 {
				b.Errorf("read %.2f rows for each blob, want at most 2", worst)
			}
		})
	}
}
