package mover

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	"objstore/s3/rdma/rc"
	"objstore/shard/dc"
)

func TestPenaltiesDoubleUpToALimitAndReset(t *testing.T) {
	p := newPenalties()
	now := time.Unix(1_000_000, 0)
	client := rc.Owner{AccessKey: "key"}
	offend := func(every time.Duration) (penalty time.Duration) {
		for range penaltyErrors {
			now = now.Add(every)
			penalty += p.record(client, now, now)
		}
		return penalty
	}
	for _, seconds := range []int{2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600} {
		want := time.Duration(seconds) * time.Second
		if got := offend(time.Second); got != want || p.remaining(client, now) != want {
			t.Fatalf("penalty %s, expected %s", got, want)
		}
		if now = now.Add(want); p.remaining(client, now) != 0 {
			t.Fatalf("the penalty of %s has not ended", want)
		}
	}
	if got := offend(31 * time.Second); got != 0 {
		t.Errorf("occasional errors gave a penalty of %s", got)
	}
	now = now.Add(penaltyReset)
	if got := offend(time.Second); got != firstPenalty {
		t.Errorf("after a quiet time: %s", got)
	}
	for i := range maxOffenders + 10 {
		p.record(rc.Owner{AccessKey: strconv.Itoa(i)}, now, now)
	}
	if len(p.mu.by) != maxOffenders || p.remaining(client, now) == 0 {
		t.Errorf("a full table has %d clients, and %s remain of the running penalty", len(p.mu.by), p.remaining(client, now))
	}
}

// failTogether accepts n transfers and then ends each with a remote access error.
func failTogether(t *testing.T, s *Server, n int, hangUp bool) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var movers []rdma.Mover
	for range n {
		m, err := s.Accept(ctx, connectionTransfer())
		if err != nil {
			t.Fatal(err)
		}
		movers = append(movers, m)
	}
	<-time.After(time.Millisecond)
	if hangUp {
		cancel()
	}
	for _, m := range movers {
		if err := m.Close(); !errors.Is(err, verbs.StatusRemoteAccess) {
			t.Fatal(err)
		}
	}
}

func TestOnlySuccessiveErrorsOfAWaitingClientArePenalized(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := connectionServer(&fakeKeeper{order: brokenOrder{verbs.StatusRemoteAccess}})
		for range 2 * penaltyErrors {
			failTogether(t, s, 1, true)
		}
		for range penaltyErrors {
			failTogether(t, s, 10, false)
		}
		for _, c := range []struct {
			key, remote string
			declined    bool
		}{{"key", "10.0.0.7:2", true}, {"key", "10.0.0.8:2", false}, {"other", clientAt, false}} {
			if no := s.checkPenalty(&rdma.Transfer{AccessKey: c.key, Remote: c.remote}); (no != nil) != c.declined {
				t.Errorf("%+v: %v", c, no)
			}
		}
	})
}

// failOnce runs one transfer that ends with err after took. It returns the refusal or the failure.
func failOnce(t *testing.T, s *Server, err error, took time.Duration) error {
	s.keeper = &fakeKeeper{order: brokenOrder{err}}
	m, err := s.Accept(t.Context(), connectionTransfer())
	if err != nil {
		return err
	}
	<-time.After(took)
	return m.Close()
}

func TestRetriesAfterTheNodesOwnFailureAreNotPenalized(t *testing.T) {
	for _, c := range []struct {
		err  error
		took time.Duration
		want Cause
	}{
		{verbs.StatusRetryExceeded, time.Second, CauseNoAnswer},
		{dc.ErrNotDelivered, time.Second, CauseMTU},
		{dc.ErrStopped, time.Second, CauseStopped},
		{errors.Join(clientwait.ErrPaused, dc.ErrStopped), time.Second, CauseLate},
		{verbs.StatusFlushed, time.Second, CausePortDown},
		{errors.New("posting failed"), time.Second, CauseOther},
		{fmt.Errorf("%w: %w: %w", dc.ErrDown, dc.ErrSelfTest, verbs.StatusRemoteAccess), time.Second, CausePortDown},
		{verbs.StatusRemoteAccess, rdma.MinTimeout, CauseAccess}, // the client timed out and deregistered
	} {
		synctest.Test(t, func(t *testing.T) {
			s, _ := connectionServer(nil)
			for try := range 2 * penaltyErrors {
				err := failOnce(t, s, c.err, c.took)
				if f, ok := errors.AsType[*rdma.Failure](err); !ok || f.Reason != string(c.want) {
					t.Fatalf("try %d after %q: %v, expected a failure for %s", try, c.err, err, c.want)
				}
			}
		})
	}
}

func TestOtherFailuresDoNotHideDeadTokens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, _ := connectionServer(nil)
		for range penaltyErrors {
			_ = failOnce(t, s, verbs.StatusRetryExceeded, time.Second)
			_ = failOnce(t, s, verbs.StatusRemoteAccess, time.Second)
		}
		if no := refusalOf(t, failOnce(t, s, nil, 0)); no.Reason != ReasonPenalty {
			t.Errorf("declined for %s", no.Reason)
		}
	})
}
