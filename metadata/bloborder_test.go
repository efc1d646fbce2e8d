package metadata

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"objstore/internal/ident"
)

func TestBlobOrderMergesEverySpansReferencesAndGarbage(t *testing.T) {
	store := newPebbleStore(t)
	g := newGroup(t, store)
	g.must(&Command{Op: OpCreateSpan, Bucket: testID('b', 2), Span: &Span{Bucket: testID('b', 2), Generation: 7}})
	random := rand.NewChaCha8([32]byte{1})
	want := map[ident.ID]string{} // the key, or "" for garbage
	for i := range 60 {
		x := g.blob(0)
		_, _ = random.Read(x.ID[:])
		key := fmt.Sprint("key", i)
		do := func(c *Command) {
			if i%2 == 1 {
				c.Bucket = testID('b', 2)
			}
			g.must(c)
		}
		switch want[x.ID] = ""; i % 5 {
		case 0:
			do(g.big(key, x))
			do(&Command{Op: OpDelete, Key: key})
		case 1:
			do(&Command{Op: OpAbandon, Key: key, Blobs: []ident.ID{x.ID}})
		case 2: // only the a/ row is left
			do(&Command{Op: OpAbandon, Key: key, Blobs: []ident.ID{x.ID}})
			do(&Command{Op: OpGarbageDone, Blobs: []ident.ID{x.ID}})
		default:
			do(g.big(key, x))
			want[x.ID] = key
		}
	}
	for _, size := range []int{1, 7, 60, 0} {
		left := slices.SortedFunc(maps.Keys(want), ident.ID.Compare)
		for q := (Query{Op: QueryBlobOrder, Max: size}); len(left) > 0; {
			asked, err := Ask(store, &q)
			if err != nil {
				t.Fatal(err)
			}
			a, err := DecodeAnswer(asked.Append(nil))
			if err != nil {
				t.Fatal(err)
			}
			got, page := map[ident.ID]string{}, map[ident.ID]string{}
			for _, ref := range a.Blobs {
				got[ref.Blob.ID] = ref.Key
			}
			for _, row := range a.Garbage {
				got[row.Blob.ID] = ""
			}
			for _, id := range left[:min(len(left), q.pageSize())] {
				page[id] = want[id]
			}
			left, q.After = left[len(page):], a.Next
			if !maps.Equal(got, page) || len(a.Blobs)+len(a.Garbage) != len(page) || a.Truncated != (len(left) > 0) {
				t.Fatalf("pages of %d: got %v (truncated %t), want %v", size, got, a.Truncated, page)
			}
		}
	}
}
