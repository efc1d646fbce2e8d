package readlease

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/ident"
	"objstore/internal/wire"
)

// loopback passes calls to a handler.
type loopback wire.Handler

func (l loopback) Call(ctx context.Context, _ ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	return l(ctx, wire.Peer{}, req)
}

func (loopback) Send(ident.Node, wire.Method, []byte) bool { return false }

func blobOf(key string) Blob { return Blob{ID: ident.New(), KeyHash: HashKey(key)} }

func expect(t *testing.T, table *Table, blobs []Blob, want ...bool) {
	t.Helper()
	got, err := Ask(t.Context(), loopback(table.Serve), 1, blobs)
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("in use: %v, %v; expected %v", got, err, want)
	}
}

func TestABlobIsInUseUntilItsLastReaderEnds(t *testing.T) {
	var table Table
	blobs, want := make([]Blob, 10), make([]bool, 10)
	for i := range blobs {
		blobs[i] = blobOf("key")
	}
	first, second := table.Acquire("key"), table.Acquire("key")
	first.Hold([]ident.ID{blobs[1].ID, blobs[9].ID})
	second.Hold([]ident.ID{blobs[9].ID})
	want[1], want[9] = true, true
	expect(t, &table, blobs, want...)
	first.Release()
	first.Release()
	want[1] = false
	expect(t, &table, blobs, want...)
	second.Release()
	want[9] = false
	expect(t, &table, blobs, want...)
}

func TestAStuckLookupHoldsEveryBlobOfItsKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		defer table.Acquire("key").Release()
		expect(t, &table, []Blob{blobOf("key"), blobOf("other")}, true, false)
	})
}

func TestAnAnswerWaitsOnlyForEarlierLookups(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var table Table
		older, old := blobOf("key"), blobOf("key")
		lease := table.Acquire("key")
		time.AfterFunc(time.Millisecond, func() {
			table.Acquire("key")
			lease.Hold([]ident.ID{old.ID})
		})
		expect(t, &table, []Blob{older, old}, false, true)
	})
}

func TestAShortReplyIsAnError(t *testing.T) {
	empty := loopback(func(context.Context, wire.Peer, []byte) ([]byte, error) { return nil, nil })
	if used, err := Ask(t.Context(), empty, 1, []Blob{blobOf("key")}); err == nil {
		t.Errorf("an empty reply was accepted as %v", used)
	}
}

func FuzzServe(f *testing.F) {
	f.Add(make([]byte, 9*blobBytes))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, req []byte) {
		reply, err := new(Table).Serve(t.Context(), wire.Peer{}, req)
		if err == nil && (len(req)%blobBytes != 0 || !slices.Equal(reply, make([]byte, (len(req)/blobBytes+7)/8))) {
			t.Errorf("an empty table answered %x to %d bytes", reply, len(req))
		}
	})
}

func TestLeasesAreFoundInEveryStripe(t *testing.T) {
	var table Table
	blobs := make([]Blob, 20*len(table.stripes))
	for i := range blobs {
		blobs[i] = Blob{ID: ident.New(), KeyHash: HashKey("key")}
		l := table.Acquire("key")
		l.Hold([]ident.ID{blobs[i].ID})
		if i%2 == 1 {
			l.Release()
		}
	}
	for i, used := range table.InUse(t.Context(), blobs) {
		if used != (i%2 == 0) {
			t.Fatalf("blob %d: in use is %v", i, used)
		}
	}
}

func TestAHeldBlobIsInUseWhateverKeyTheQuestionNames(t *testing.T) {
	var table Table
	blob := blobOf("")
	lease := table.Acquire("key")
	lease.Hold([]ident.ID{blob.ID})
	expect(t, &table, []Blob{blob}, true)
	lease.Release()
	expect(t, &table, []Blob{blob}, false)
}
