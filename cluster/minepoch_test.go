package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/metadata"
)

const proposalLatency = 5 * time.Millisecond

// slowSpans is the span tables of all groups. Each call takes proposalLatency, and the hung group never answers.
type slowSpans struct {
	sync.Mutex
	view   *View
	epochs map[ident.ID]uint64
	hung   ident.Group
	calls  int
}

func (s *slowSpans) View() *View {
	s.Lock()
	defer s.Unlock()
	return s.view
}
func (s *slowSpans) Sync(context.Context) (*View, error) { return s.View(), nil }
func (s *slowSpans) Exec(context.Context, *Command) (CommandResult, error) {
	return CommandResult{}, context.Canceled
}

func (s *slowSpans) call(ctx context.Context, g ident.Group, f func()) error {
	if g == s.hung {
		<-ctx.Done()
		return ctx.Err()
	}
	<-time.After(proposalLatency)
	s.Lock()
	defer s.Unlock()
	s.calls++
	f()
	return nil
}

func (s *slowSpans) Spans(ctx context.Context, g ident.Group) (spans []metadata.Span, err error) {
	err = s.call(ctx, g, func() {
		for _, b := range s.view.ByID {
			if b.Spans[0].Group == g {
				spans = append(spans, metadata.Span{Bucket: b.ID, MinEpoch: s.epochs[b.ID]})
			}
		}
	})
	slices.SortFunc(spans, func(a, b metadata.Span) int { return slices.Compare(a.Bucket[:], b.Bucket[:]) })
	return spans, err
}

func (s *slowSpans) SpanCommand(ctx context.Context, g ident.Group, cmd *metadata.Command) (metadata.Result, error) {
	return metadata.Result{}, s.call(ctx, g, func() { s.epochs[cmd.Bucket] = max(s.epochs[cmd.Bucket], cmd.MinEpoch) })
}

func (s *slowSpans) behind(epoch uint64) (n int) {
	for id, b := range s.view.ByID {
		n += btoi(b.Spans[0].Group != s.hung && s.epochs[id] < epoch)
	}
	return n
}

func manyBuckets(t *testing.T, buckets int) (*slowSpans, *Controller) {
	v := &View{Format: format.Serving, Epoch: 2, ByID: map[ident.ID]*Bucket{}}
	for i := range buckets {
		v.ByID[testID(i)] = &Bucket{ID: testID(i), Name: fmt.Sprint(i), State: BucketActive, Spans: []SpanRef{{Group: ident.Group(1 + i%DefaultGroupCount)}}}
	}
	s := &slowSpans{view: v, epochs: map[ident.ID]uint64{}}
	c, err := NewController(ControllerConfig{BucketDeps: BucketDeps{Source: s, Spans: s}, Lister: s, Replicas: noChanges{}, Leading: func() bool { return true }})
	if err != nil {
		t.Fatal(err)
	}
	return s, c
}

func TestTenThousandBucketsGetANewEpochInThreePasses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := manyBuckets(t, 10_000)
		began := time.Now()
		for range 3 {
			c.minEpochs(t.Context(), s.view)
		}
		if n, took := s.behind(2), time.Since(began); n > 0 || took > 50*proposalLatency {
			t.Fatalf("%d spans are behind after %d round trips", n, took/proposalLatency)
		}
		calls := s.calls
		c.minEpochs(t.Context(), s.view)
		if s.calls != calls {
			t.Errorf("%d calls with nothing to do", s.calls-calls)
		}
	})
}

func TestNoSpanStarvesWhileTheEpochRisesAndAGroupHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, c := manyBuckets(t, 5000)
		s.hung = 1
		for range 6 {
			s.view.Epoch++
			c.minEpochs(t.Context(), s.view)
			if n := s.behind(s.view.Epoch - 1); n > 0 && s.view.Epoch > 3 {
				t.Fatalf("at epoch %d, %d spans are more than one pass behind", s.view.Epoch, n)
			}
		}
	})
}
