package staged_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/shard"
	"objstore/shard/internal/staged"
)

type waitingClient struct{}

func (waitingClient) Check() error                { return nil }
func (waitingClient) Probe(context.Context) error { return nil }

func TestUnstagedBatchesFollowTheClientsSpeed(t *testing.T) {
	const fast, slow = time.Millisecond, 500 * time.Millisecond
	for name, c := range map[string]struct {
		first, later time.Duration // for one chunk
		chunks       int
		want         []int
	}{
		"fast":                       {fast, fast, 40, []int{4, 16, 16, 4}},
		"moderate":                   {25 * fast, 25 * fast, 24, []int{4, 10, 10}},
		"slow":                       {slow, slow, 12, []int{4, 4, 4}},
		"congested":                  {fast, 100 * fast, 28, []int{4, 16, 4, 4}},
		"too congested for a permit": {fast, slow, 20, []int{4, 16, 4, 4, 4, 4}},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got []int
			perChunk, next := c.first, uint64(0)
			link := func(ctx context.Context, _ time.Time, batch []staged.Request) error {
				got = append(got, len(batch))
				if batch[0].Offset != next {
					t.Errorf("%s: a batch at %d, expected %d", name, batch[0].Offset, next)
				}
				select {
				case <-time.After(time.Duration(len(batch)) * perChunk):
					perChunk, next = c.later, next+uint64(len(batch)*chunk)
					return nil
				case <-ctx.Done():
					return clientwait.Stopped(ctx)
				}
			}
			// The request is past its first pauses, so every permit is brief.
			guard := clientwait.New(clientwait.Config{Began: time.Now().Add(-33 * time.Second), Connection: waitingClient{}})
			guard.MarkDirect()
			s := staged.New(t.Context(), staged.Config{Link: link, Guard: guard, Window: 1 << 20, Chunk: chunk,
				Repeatable: true, BatchBytes: func() int64 { return 16 * chunk }})
			buf := &shard.Buf{B: make([]byte, c.chunks*chunk)}
			err := errors.Join(s.WriteSpans([]shard.Span{{Buf: buf, Data: buf.B}}), s.Close())
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%s: batches of %v, %v, expected %v", name, got, err, c.want)
			}
		})
	}
}

func TestBatchesThatCannotBeRepeatedStaySmallBeforeAPause(t *testing.T) {
	for age, want := range map[time.Duration][]int{0: {4, 8}, 6 * time.Second: {4, 4, 4}} {
		synctest.Test(t, func(t *testing.T) {
			var got []int
			link := func(_ context.Context, _ time.Time, batch []staged.Request) error {
				got = append(got, len(batch))
				return nil
			}
			guard := clientwait.New(clientwait.Config{Began: time.Now().Add(-age), Connection: waitingClient{}})
			guard.MarkDirect()
			s := staged.New(t.Context(), staged.Config{Link: link, Guard: guard, Window: 1 << 20, Chunk: chunk,
				BatchBytes: func() int64 { return 16 * chunk }})
			buf := &shard.Buf{B: make([]byte, 12*chunk)}
			if err := errors.Join(s.WriteFrom(buf, [][]byte{buf.B}), s.Close()); err != nil || !slices.Equal(got, want) {
				t.Errorf("after %v: batches of %v, %v, expected %v", age, got, err, want)
			}
		})
	}
}
