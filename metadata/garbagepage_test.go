package metadata

import (
	"encoding/binary"
	"strings"
	"testing"

	"objstore/internal/ident"
	"objstore/metadata/host/hosttest"
)

func TestAPageOfGarbageIsLongOnlyOnRequest(t *testing.T) {
	for _, c := range []struct{ keyLen, rows, max, atLeast int }{
		{keyLen: 60, rows: 2000, atLeast: MaxListKeys},
		{keyLen: 60, rows: 17_000, max: MaxGarbageRows, atLeast: 16_000},
		{keyLen: MaxKeyLen, rows: 5000, max: MaxGarbageRows, atLeast: 3000},
	} {
		g := newGroup(t, hosttest.NewRows())
		for first := 0; first < c.rows; first += MaxBatch {
			ids := make([]ident.ID, MaxBatch)
			for i := range ids {
				binary.BigEndian.PutUint32(ids[i][:], uint32(first+i+1))
			}
			g.must(&Command{Op: OpAbandon, Key: strings.Repeat("k", c.keyLen), Blobs: ids})
		}
		encoded := g.ask(&Query{Op: QueryGarbage, Max: c.max}).Append(nil)
		a, err := DecodeAnswer(encoded)
		if err != nil {
			t.Fatal(err)
		}
		if !a.Truncated || len(a.Garbage) < c.atLeast || len(encoded) > longPageBytes+2*MaxKeyLen {
			t.Errorf("%+v: the first page has %d rows in %d bytes", c, len(a.Garbage), len(encoded))
		}
		rest := g.ask(&Query{Op: QueryGarbage, After: a.Next, Max: c.max})
		if n := len(a.Garbage) + len(rest.Garbage); n != c.rows || rest.Truncated {
			t.Errorf("%+v: two pages have %d rows", c, n)
		}
	}
}
