package tcp_test

import (
	"errors"
	"math/rand/v2"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/shardtest"
)

func TestTheLastCellsAreOfferedByTheCommitAndLetGoByAnAbort(t *testing.T) {
	mover := shardtest.NewMemory()
	n := start(t, shardtest.NewMem(3), options{mover: mover})
	pool := shard.NewPool(16 << 20)
	defer pool.Close()
	for _, commit := range []bool{true, false} {
		s, data, crcs := randomSpec(rand.New(rand.NewPCG(1, 1)), 6<<20)
		if !commit {
			s.Blob[0]++
			crcs = shard.AppendCRCs(nil, s.Blob, s.Index, 0, data)
		}
		_, before, _ := mover.Moved()
		offers := func() int { _, n, _ := mover.Moved(); return n - before }
		b, err := pool.Get(within(t, patience), len(data))
		if err != nil {
			t.Fatal(err)
		}
		copy(b.B, data)
		w, err := n.ep.Create(within(t, patience), s)
		if err != nil {
			t.Fatal(err)
		}
		if err := w.Append(within(t, patience), b, b.B, crcs); err != nil {
			t.Fatal(err)
		}
		b.Release()
		if got := offers(); got != 4 {
			t.Errorf("%d MiB were offered before the commit, expected 4 of 6", got)
		}
		if commit {
			if _, err := w.Commit(within(t, patience)); err != nil {
				t.Fatal(err)
			}
			if got := offers(); got != 6 {
				t.Errorf("%d MiB were offered, expected 6", got)
			}
		} else {
			w.Abort(errors.New("given up"))
			if got := offers(); got != 4 {
				t.Errorf("%d MiB were offered, expected 4: the rest was let go", got)
			}
		}
		testwait.Until(t, "all memory is back", func() bool { return pool.InUse()+n.pool.InUse() == 0 && mover.Open() == 0 })
	}
	if moved, _, abandoned := mover.Moved(); abandoned != 0 {
		t.Errorf("%d offers were abandoned, %d bytes moved; expected none", abandoned, moved)
	}
}
