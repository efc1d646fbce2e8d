package dc

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"time"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/shard"
)

func filling(b []byte) func(context.Context, []byte) error {
	return func(_ context.Context, dst []byte) error {
		copy(dst, b)
		return nil
	}
}

func TestPiecesOfARunGoToTheirPlaces(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 4<<20, everything)
	f := openFabric(t, Config{})
	body := pattern(slotSize, 7)
	want := make([]byte, 4<<20)
	var pieces []shard.Piece
	for i := range shard.MaxPieces { // as cells of 64 KiB of two data shards
		pieces = append(pieces, shard.Piece{At: uint32(i * shard.BlockSize), Len: shard.BlockSize - 3, Window: uint32(2 * i * shard.BlockSize)})
		copy(want[100+2*i*shard.BlockSize:], body[i*shard.BlockSize:][:shard.BlockSize-3])
	}
	ending, err := f.Place(context.Background(), m.spec(100, 3<<20), len(body), pieces, filling(body))
	if ending != Completed || err != nil || !bytes.Equal(m.mem.Bytes()[:len(want)], want) {
		t.Fatalf("%v, %v, or other bytes", ending, err)
	}
	if s := f.Stats(); s.WrittenBytes != int64(shard.MaxPieces*(shard.BlockSize-3)) || s.ProbeRight != 1 {
		t.Errorf("%+v", s)
	}
	pieces[3].Window = 3<<20 - 10
	if ending, err := f.Place(context.Background(), m.spec(100, 3<<20), len(body), pieces, filling(body)); ending != NonePosted || !errors.Is(err, ErrWindow) {
		t.Errorf("a piece past the window: %v, %v", ending, err)
	}
}

func TestARunThatCannotBeReadCostsNoInitiator(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	bad := errors.New("a block is wrong")
	for range 3 {
		ending, err := f.Place(context.Background(), m.spec(0, 5000), 5000, []shard.Piece{{Len: 5000}}, func(context.Context, []byte) error { return bad })
		if ending != NonePosted || !errors.Is(err, bad) {
			t.Fatalf("%v, %v", ending, err)
		}
	}
	if s := f.Stats(); s.Requests != 0 || s.Mended != 0 || !f.pooled() {
		t.Errorf("%+v", s)
	}
}

func TestABudgetEndsReadingAndWriting(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, everything)
	f := openFabric(t, Config{})
	s := m.spec(0, 5000)
	whileThereIsTime(t, func(left time.Duration) error {
		s.Began, s.Budget = time.Now(), left
		ending, err := f.Place(context.Background(), s, 5000, []shard.Piece{{Len: 5000}}, func(ctx context.Context, _ []byte) error {
			<-ctx.Done()
			return nil // what comes too late is not written
		})
		if ending != NonePosted || !errors.Is(err, ErrStopped) && !errors.Is(err, ErrLate) {
			t.Errorf("reading until it is over: %v, %v", ending, err)
		}
		return err
	})
	faults(t, "delay write 600000 -1")
	whileThereIsTime(t, func(left time.Duration) error {
		s.Began, s.Budget = time.Now(), left
		ending, err := f.Place(context.Background(), s, 5000, []shard.Piece{{Len: 5000}}, filling(pattern(5000, 1)))
		if !errors.Is(err, ErrLate) && (ending != Reset || !errors.Is(err, ErrStopped)) {
			t.Errorf("writing until it is over: %v, %v", ending, err)
		}
		return err
	})
	if len(bytes.TrimLeft(m.mem.Bytes(), "\x00")) > 0 {
		t.Error("something was written")
	}
	if ending, err := f.Place(context.Background(), s, 5000, []shard.Piece{{Len: 5000}}, filling(nil)); ending != NonePosted || !errors.Is(err, ErrLate) {
		t.Errorf("begun when it is over: %v, %v", ending, err)
	}
}

func TestManyPlacementsAskOnceForAReadBackThatIsRefused(t *testing.T) {
	m := clientMemory(t, "mlx5_1", 1<<20, verbs.AccessLocalWrite|verbs.AccessRemoteWrite)
	f := openFabric(t, Config{})
	for range 4 {
		if ending, err := f.Place(context.Background(), m.spec(0, 5000), 5000, []shard.Piece{{Len: 5000}}, filling(pattern(5000, 1))); ending != Completed {
			t.Fatalf("%v, %v", ending, err)
		}
	}
	if s := f.Stats(); s.ProbeRefused != 1 {
		t.Errorf("%d read-backs were refused, expected 1", s.ProbeRefused)
	}
	testwait.Until(t, "mending", f.pooled)
}
