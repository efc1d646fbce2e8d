package staged_test

import (
	"context"
	"errors"
	"io"
	"slices"
	"testing"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/shard"
	"objstore/shard/internal/staged"
)

func TestUnstagedBatchesAreBounded(t *testing.T) {
	for piece, want := range map[int][]int{1: {staged.MaxBatch, 4}, 5 * chunk / 4: {6, 6, 6, 6, 6, 6, 4}} {
		var got []int
		link := func(_ context.Context, _ time.Time, batch []staged.Request) error {
			got = append(got, len(batch))
			return nil
		}
		buf := &shard.Buf{B: make([]byte, max(20*piece, staged.MaxBatch+4))}
		s := staged.New(t.Context(), staged.Config{Link: link, Guard: clientwait.New(clientwait.Config{Began: time.Now(), Timeout: time.Hour}), Window: 1 << 20, Chunk: chunk})
		if err := errors.Join(s.WriteFrom(buf, slices.Collect(slices.Chunk(buf.B, piece))), s.Close()); err != nil || !slices.Equal(got, want) {
			t.Errorf("pieces of %d bytes: batches of %v, %v, expected %v", piece, got, err, want)
		}
	}
}

func TestAnUnstagedBodyIsNotCompleteAfterTheClientHungUp(t *testing.T) {
	link := func(context.Context, time.Time, []staged.Request) error { return nil }
	guard := clientwait.New(clientwait.Config{Began: time.Now(), Timeout: time.Hour, Connection: closedConnection{}})
	s := staged.New(t.Context(), staged.Config{Link: link, Guard: guard, Window: chunk, Chunk: chunk})
	defer s.Close()
	buf := &shard.Buf{B: make([]byte, chunk)}
	err := s.ReadInto(buf, [][]byte{buf.B})
	if _, end := s.Read(make([]byte, 1)); !errors.Is(err, clientwait.ErrStopped) || errors.Is(end, io.EOF) {
		t.Errorf("%v, then %v; expected that both fail", err, end)
	}
}
