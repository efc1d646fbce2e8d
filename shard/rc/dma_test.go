package rc

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/dc"
	"objstore/shard/internal/staged"
)

// worldWithBuffer returns a buffer of n bytes from a pool that the fabric has registered.
func worldWithBuffer(t *testing.T, n int) (*world, *shard.Pool, *shard.Buf) {
	t.Helper()
	mem, err := verbs.NewMemory(verbs.MemoryConfig{Size: 16 << 20, NUMANode: -1})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = mem.Close() })
	a, pool := newAdapter(t), shard.NewPoolIn(mem.Bytes(), int64(mem.Len()))
	a.buffers = mem
	buf, err := pool.Get(t.Context(), n)
	if err != nil {
		t.Fatal(err)
	}
	return newWorldOf(t, a, Config{Buffers: mem}), pool, buf
}

// A second immediate would find no receive, and the client would wait for a missing one.
func TestOnlyTheLastWriteCountsTheBodyHoweverStagedAndUnstagedWritesMix(t *testing.T) {
	const n = 3 * staged.MaxBatch
	w, _, buf := worldWithBuffer(t, n)
	defer w.end()
	c := w.connect()
	q := w.a.pair(0)
	for _, steps := range []string{"u", "uu", "su", "us", "sus", "usu"} { // unstaged or staged
		for spare := range 2 { // bytes of the window
			body := randomBytes(t, n*len(steps))
			q.set(func(p *fakePair) { p.mu.posted = nil })
			tr := w.begin(c, len(body)+spare)
			for i, step := range steps { // Close reports any error
				copy(buf.B, body[i*n:])
				if step == 's' {
					_, _ = tr.Write(buf.B)
				} else {
					_ = tr.WriteFrom(buf, slices.Collect(slices.Chunk(buf.B, 2)))
				}
				clear(buf.B)
			}
			if err := tr.Close(); err != nil || !bytes.Equal(w.a.client[:len(body)], body) {
				t.Fatalf("%s+%d: %v, or wrong bytes", steps, spare, err)
			}
			first := slices.IndexFunc(q.mu.posted, func(wr verbs.SendWR) bool { return wr.Op == verbs.OpWriteImm })
			if first != len(q.mu.posted)-1 || int(q.mu.posted[first].Imm) != len(body) {
				t.Errorf("%s+%d: request %d of %d has the count, or it is wrong", steps, spare, first+1, len(q.mu.posted))
			}
		}
	}
}

func TestAnUnstagedReadFillsTheBuffer(t *testing.T) {
	const n = 6<<20 + 5
	w, _, buf := worldWithBuffer(t, n)
	defer w.end()
	copy(w.a.client, randomBytes(t, n))
	tr := w.begin(w.connect(), n)
	err := tr.ReadInto(buf, [][]byte{buf.B})
	if _, end := tr.Read(make([]byte, 1)); err != nil || !errors.Is(end, io.EOF) || !bytes.Equal(buf.B, w.a.client[:n]) {
		t.Errorf("%v, then %v, or wrong bytes", err, end)
	}
	if got := w.Stats().UnstagedBytes; got != n {
		t.Errorf("%d unstaged bytes, expected %d", got, n)
	}
}

func TestAStuckQueuePairKeepsItsBufferUntilItIsDestroyed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w, pool, buf := worldWithBuffer(t, 10)
		defer w.end()
		tr := w.begin(w.connect(), 10)
		q := w.a.pair(0)
		q.set(func(p *fakePair) {
			p.mu.hold = true
			p.mu.lost = true
			p.mu.stuck = verbs.ErrStuck
		})
		q.cq.done <- verbs.Completion{ID: 0, Status: verbs.StatusRetryExceeded} // the second request never ends
		if err := errors.Join(tr.ReadInto(buf, [][]byte{buf.B[:5], buf.B[5:]}), tr.Close()); !errors.Is(err, verbs.StatusRetryExceeded) {
			t.Errorf("%v, expected the first request's error", err)
		}
		buf.Release()
		if pool.InUse() == 0 {
			t.Error("the buffer is free while the adapter may write to it")
		}
		q.set(func(p *fakePair) { p.mu.stuck = nil })
		time.Sleep(2 * maxPause)
		if pool.InUse() != 0 {
			t.Error("the buffer outlived the queue pair")
		}
	})
}

func TestAPortThatCannotRegisterTheBuffersStages(t *testing.T) {
	other, _, buf := worldWithBuffer(t, dc.SlotSize)
	defer other.end()
	w := newWorldOf(t, newAdapter(t), other.cfg)
	tr := w.begin(w.connect(), len(buf.B))
	if _, err := tr.Write(buf.B); errors.Join(err, tr.Close()) != nil || tr.Reaches(buf) {
		t.Errorf("%v, or the buffer counts as registered", tr.Close())
	}
	w.end()
	if !slices.ContainsFunc(w.events, func(e dc.Event) bool { return e.Kind == dc.EventBuffers }) {
		t.Errorf("events %+v, expected one about the buffers", w.events)
	}
}
