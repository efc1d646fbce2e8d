package metadata

import (
	"bytes"
	"math"
	"math/rand/v2"
	"reflect"
	"testing"

	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

// modelSelection applies a selection to a whole version by testing each part on its own.
func modelSelection(whole *Version, s PartSelection) *Version {
	if len(whole.Parts) == 0 || whole.Parts[0].Number == 0 {
		return whole
	}
	if s.By == SelectSuffix {
		s.By, s.Start = SelectBytes, max(0, whole.Size-s.Count)
	}
	v, offset := *whole, int64(0)
	v.Parts = nil
	for i, p := range whole.Parts {
		wanted := s.By == SelectAll ||
			(s.By == SelectPositions && int64(i) >= s.Start && int64(i)-s.Start < s.Count) ||
			(s.By == SelectBytes && s.Count > 0 && offset < whole.Size && offset+p.Size > s.Start && offset-s.Start < s.Count)
		if wanted {
			if v.Parts == nil {
				v.Omitted = OmittedParts{Before: i, BytesBefore: offset}
			}
			v.Parts = append(v.Parts, p)
		}
		offset += p.Size
	}
	v.Omitted.After = len(whole.Parts) - v.Omitted.Before - len(v.Parts)
	return &v
}

// randomSelection favours the edges of v's parts.
func randomSelection(r *rand.Rand, v *Version) PartSelection {
	edge := func() int64 { return max(0, totalSize(v.Parts[:r.IntN(len(v.Parts)+1)])+r.Int64N(3)-1) }
	s := PartSelection{By: SelectBy(r.IntN(int(SelectPositions) + 1)), Start: edge()}
	s.Count = max(r.Int64N(2), edge()-s.Start)
	switch s.By {
	case SelectSuffix:
		s.Count = max(0, v.Size-edge())
	case SelectPositions:
		s.Start, s.Count = r.Int64N(int64(len(v.Parts))+2), r.Int64N(40)
	}
	if r.IntN(10) == 0 {
		s.Count = math.MaxInt64
	}
	return s
}

func compareSelection(t *testing.T, r host.Reader, span *Span, whole *Version, s PartSelection) {
	t.Helper()
	got := both(t, r, &Query{Op: QueryGetSelected, Bucket: span.Bucket, Generation: span.Generation, Key: whole.Key, Select: s}).Version
	want := modelSelection(whole, s)
	if !reflect.DeepEqual(got, want) || got.PartCount() != len(whole.Parts) || got.Multipart() != whole.Multipart() {
		t.Fatalf("%+v of %d parts: got %d parts without %+v, want %d without %+v", s, len(whole.Parts), len(got.Parts), got.Omitted, len(want.Parts), want.Omitted)
	}
}

// multipart completes an upload of key "k" and returns the version. A part has a blob of 10,000 bytes unless it is empty.
func (g *group) multipart(parts int, indexed bool, empty func(position int) bool) *Version {
	g.t.Helper()
	g.ids++
	c := &Command{Op: OpCompleteUpload, Key: "k", UploadID: testID('U', g.ids), Version: &Version{ID: testID('V', g.ids)}, IndexParts: indexed}
	g.must(&Command{Op: OpCreateUpload, Key: "k", Upload: &Upload{ID: c.UploadID}})
	for i := range parts {
		p := &Part{Number: uint16(i + 1)}
		if empty == nil || !empty(i) {
			p.Blob = g.blob(0)
			p.Size = p.Blob.Size
		}
		g.must(&Command{Op: OpPutPart, Key: "k", UploadID: c.UploadID, Part: p})
		c.Complete = append(c.Complete, CompletePart{Number: p.Number})
	}
	g.must(c)
	a, err := Ask(g.store, &Query{Op: QueryGet, Bucket: bucketA, Generation: 7, Key: "k"})
	if err != nil || len(a.Version.Parts) != parts {
		g.t.Fatalf("reading the new version: %v", err)
	}
	return a.Version
}

//test:norace
func TestSelectionsMatchTheModel(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 1))
	for _, parts := range []int{1, chunkParts, chunkParts + 1, 3 * chunkParts, 4*chunkParts + 5} {
		for _, empty := range []func(int) bool{
			nil,
			func(int) bool { return true },
			func(int) bool { return r.IntN(2) == 0 },
			func(i int) bool { return i/chunkParts%2 == 0 }, // whole chunks, at both ends too
		} {
			for _, indexed := range []bool{false, true} {
				g := newGroup(t, hosttest.NewRows())
				v := g.multipart(parts, indexed, empty)
				for range 100 {
					compareSelection(t, g.store, &Span{Bucket: bucketA, Generation: 7}, v, randomSelection(r, v))
				}
			}
		}
	}
}

// chunkCounter counts the m/ rows that are read. It allows no scans.
type chunkCounter struct {
	host.Reader
	chunks int
}

func (c *chunkCounter) Get(key []byte) ([]byte, bool, error) {
	if bytes.HasPrefix(key, append(spanPrefix(bucketA, ""), tagParts)) {
		c.chunks++
	}
	return c.Reader.Get(key)
}

func (c *chunkCounter) Iter(_, _ []byte) (host.Iterator, error) { return nil, errStore }

func selectQuery(s PartSelection) *Query {
	q := GetQuery("k", true, s)
	q.Bucket, q.Generation = bucketA, 7
	return q
}

//test:norace
func TestASelectionReadsOnlyItsChunks(t *testing.T) {
	for _, indexed := range []bool{false, true} {
		g := newGroup(t, newPebbleStore(t))
		v := g.multipart(MaxParts, indexed, nil)
		last := v.Parts[MaxParts-1].Blob // repair rewrites its chunk, which must leave the index valid
		g.must(&Command{Op: OpReportBad, Reports: []Report{{Key: "k", Blob: last.ID}}})
		for _, c := range []struct {
			selection                      PartSelection
			parts, chunks, unindexedChunks int
		}{
			{PartSelection{By: SelectNone}, 0, 0, 0},
			{PartSelection{SelectBytes, 0, 4096}, 1, 1, 1},
			{PartSelection{SelectBytes, 10*chunkParts*last.Size - 1, 2}, 2, 2, 11},
			{PartSelection{SelectBytes, v.Size, 1}, 0, 0, 0},
			{PartSelection{SelectPositions, 5 * chunkParts, chunkParts}, chunkParts, 1, 6},
			{PartSelection{By: SelectSuffix, Count: 1}, 1, 1, chunkCount(MaxParts)},
		} {
			rows := &chunkCounter{Reader: g.store}
			a, err := Ask(rows, selectQuery(c.selection))
			if err != nil {
				t.Fatal(err)
			}
			if !indexed {
				c.chunks = c.unindexedChunks
			}
			if len(a.Version.Parts) != c.parts || rows.chunks != c.chunks {
				t.Errorf("indexed %t, %+v: %d parts from %d chunks, want %d from %d", indexed, c.selection, len(a.Version.Parts), rows.chunks, c.parts, c.chunks)
			}
			if c.selection.By == SelectSuffix && a.Version.PartAt(MaxParts-1).Blob.Missing != 1 {
				t.Error("the reported shard is not marked missing")
			}
		}
	}
}

func TestAChunkThatContradictsItsVersionIsCorrupt(t *testing.T) {
	for _, indexed := range []bool{false, true} {
		store := hosttest.NewRows()
		v := newGroup(t, store).multipart(2*chunkParts, indexed, nil)
		key := (&keys{prefix: spanPrefix(bucketA, "")}).numbered(tagParts, v.ID, 1)
		for name, damage := range map[string]func(*hosttest.Rows) error{
			"missing":     func(r *hosttest.Rows) error { return r.Delete(key) },
			"short":       func(r *hosttest.Rows) error { return r.Set(key, appendPartsRow(nil, v.Parts[:1])) },
			"other sizes": func(r *hosttest.Rows) error { return r.Set(key, appendPartsRow(nil, make([]Part, chunkParts))) },
			"newer":       func(r *hosttest.Rows) error { return r.Set(key, []byte{rowVersion + 1}) },
		} {
			rows := store.Clone()
			if err := damage(rows); err != nil {
				t.Fatal(err)
			}
			if _, err := Ask(rows, selectQuery(PartSelection{By: SelectSuffix, Count: 1})); !oerr.IsCorrupt(err) {
				t.Errorf("indexed %t, %s chunk: got %v, want Corrupt", indexed, name, err)
			}
		}
	}
}

func TestAnIndexedCompleteStoresNoRefusalText(t *testing.T) {
	for _, indexed := range []bool{false, true} {
		g := newGroup(t, hosttest.NewRows())
		c := &Command{Op: OpCompleteUpload, Key: "k", UploadID: testID('U', 1), Version: &Version{ID: testID('V', 1)},
			Complete: []CompletePart{{Number: 1}}, IndexParts: indexed}
		first, retry := g.do(c), g.do(c)
		if first.Code != 1+uint8(oerr.NoSuchUpload) || first.Detail == "" || retry.Code != first.Code || (retry.Detail == "") != indexed {
			t.Errorf("indexed %t: first %+v, retry %+v", indexed, first, retry)
		}
	}
}

// FuzzSelectParts reads arbitrary selections through arbitrary v/ rows, over the chunks of a real version.
func FuzzSelectParts(f *testing.F) {
	store := hosttest.NewRows()
	v := newGroup(f, store).multipart(2*chunkParts+1, true, func(i int) bool { return i%3 == 0 })
	key := (&keys{prefix: spanPrefix(bucketA, "")}).version("k", v.Seq)
	indexed, unindexed := []byte(store.Dump()[string(key)]), appendVersionRow(nil, v)
	for by := range byte(SelectPositions + 1) {
		f.Add(indexed, by, int64(40), int64(math.MaxInt64))
		f.Add(unindexed, by, int64(math.MaxInt64), int64(1))
	}
	f.Fuzz(func(t *testing.T, row []byte, by byte, start, count int64) {
		s := PartSelection{SelectBy(by), start, count}
		if err := store.Set(key, row); err != nil {
			t.Fatal(err)
		}
		if s.validate() == nil && (bytes.Equal(row, indexed) || bytes.Equal(row, unindexed)) {
			compareSelection(t, store, &Span{Bucket: bucketA, Generation: 7}, v, s)
		} else if _, err := Ask(store, selectQuery(s)); err != nil && !oerr.IsCorrupt(err) && !oerr.Is(err, oerr.InvalidArgument) {
			t.Fatalf("got %v, want Corrupt or InvalidArgument", err)
		}
	})
}
