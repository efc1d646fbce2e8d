package clientport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/edge/clientwait"
	"objstore/internal/verbs"
	"objstore/shard/adapter"
)

const noAnswer = verbs.StatusRetryExceeded

func pathOf(port string, client int) Path {
	return Path{port, Client{GID: gid(fmt.Sprintf("10.50.%d.%d", client>>8, client&255))}}
}

// ends runs a batch with the given result.
func (h *Health) ends(path Path, number uint32, result error) {
	_ = h.Attempt(context.Background(), path, number, func() error { return result })
}

func (h *Health) expectGrade(t *testing.T, path Path, want int) {
	t.Helper()
	if got := h.standing(path).grade; got != want {
		t.Errorf("%v has the grade %d, expected %d", path, got, want)
	}
}

func TestOnlySilenceCountsAgainstAPath(t *testing.T) {
	stopped := fmt.Errorf("%w: %w", clientwait.ErrStopped, context.DeadlineExceeded)
	for _, c := range []struct {
		name           string
		result         error
		after          time.Duration
		hangUp         bool
		fails, answers bool
	}{
		{name: "no answer", result: noAnswer, fails: true},
		{name: "no answer until the deadline", result: stopped, after: stallTime, fails: true},
		{name: "this process was frozen", result: stopped, after: 3 * stallTime},
		{name: "a short permit", result: stopped, after: stallTime / 2},
		{name: "no answer from a client that has left", result: noAnswer, hangUp: true},
		{name: "a prompt hang-up", result: stopped, after: abandonTime - 1, hangUp: true},
		{name: "a placement that its gateway gave up", result: stopped, after: abandonTime, hangUp: true, fails: true},
		{name: "a failed self-test", result: DownBecause(noAnswer)},
		{name: "nothing was posted", result: clientwait.ErrLate},
		{name: "a wrong memory key", result: verbs.StatusRemoteAccess, answers: true},
		{name: "another MTU", result: verbs.StatusRemoteInvalid, answers: true},
		{name: "no receive", result: verbs.StatusRNRRetryExceeded, answers: true},
		{name: "success", answers: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			h := NewHealth(0, nil)
			healthy := pathOf("a", 1)
			failed := pathOf("a", 2)
			h.Failed(failed, 7, time.Now())
			for _, path := range []Path{healthy, failed} {
				ctx, hangUp := context.WithCancel(t.Context())
				if !c.hangUp {
					var cancel context.CancelFunc
					ctx, cancel = context.WithTimeout(ctx, stallTime)
					t.Cleanup(cancel)
				}
				err := h.Attempt(ctx, path, 7, func() error {
					<-time.After(c.after)
					if c.hangUp {
						hangUp()
					}
					return c.result
				})
				hangUp()
				if at, ok := errors.AsType[*PortError](err); !errors.Is(err, c.result) || (err != nil && (!ok || at.Port != "a")) {
					t.Errorf("%s: %v, expected %v with the port", c.name, err, c.result)
				}
			}
			if fails, answers := h.standing(healthy).grade == pathFailed, h.standing(failed).grade == pathHealthy; fails != c.fails || answers != c.answers {
				t.Errorf("%s: counted as a failure: %v, as an answer: %v", c.name, fails, answers)
			}
		})
	}
}

func TestADeadClientCondemnsNoPort(t *testing.T) {
	h := NewHealth(0, func(e PathEvent) { t.Errorf("event %+v", e) })
	for number := range uint32(10) {
		h.ends(pathOf("a", 1), number, noAnswer)
		h.ends(pathOf("b", 1), number, noAnswer)
	}
	h.expectGrade(t, pathOf("a", 2), pathHealthy)
	for range 2 { // it returns, and port a has not been tried yet
		h.ends(pathOf("b", 1), 9, nil)
	}
	h.ends(pathOf("a", 3), 7, noAnswer) // a process with a wrong DC key
	h.ends(pathOf("b", 3), 8, nil)      // and another on its host
	if r := h.Report("a"); r.Silent || r.Broken != 0 || r.NoAnswers != 11 {
		t.Errorf("%+v", r)
	}
}

func TestAPortIsSuspectAfterThreeClientsInARow(t *testing.T) {
	h, other := NewHealth(0, nil), pathOf("a", 99)
	h.ends(pathOf("a", 1), 7, noAnswer)
	h.ends(pathOf("a", 50), 7, nil)
	for client := 2; client <= 4; client++ {
		h.expectGrade(t, other, pathHealthy)
		h.ends(pathOf("a", client), 7, noAnswer)
	}
	h.expectGrade(t, other, portSuspect)
	h.expectGrade(t, pathOf("b", 99), pathHealthy)
	h.ends(other, 7, nil)
	h.expectGrade(t, pathOf("a", 100), pathHealthy)
	h.expectGrade(t, pathOf("a", 4), pathFailed)
}

func TestABrokenPathIsReportedUntilItAnswersOrItsClientHasLeft(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var events []PathEvent
		h, path := NewHealth(0, func(e PathEvent) { events = append(events, e) }), pathOf("a", 1)
		expect := func(silent bool, clients ...string) {
			t.Helper()
			if r := h.Report("a"); r.Silent != silent || r.Broken != len(clients) || !slices.Equal(r.Clients, clients) {
				t.Errorf("%+v, expected silent=%v and %v", r, silent, clients)
			}
		}
		h.ends(path, 7, nil)
		<-time.After(time.Second)
		h.ends(path, 7, noAnswer)
		expect(false)
		h.ends(pathOf("b", 1), 7, nil)
		h.ends(path, 7, noAnswer)
		expect(false)
		h.ends(pathOf("b", 1), 7, nil)
		expect(true, "10.50.0.1")
		h.ends(pathOf("a", 2), 7, nil)
		expect(false, "10.50.0.1")
		<-time.After(reportFor)
		h.ends(path, 7, noAnswer) // without an answer elsewhere, it renews nothing
		expect(false)
		h.expectGrade(t, path, pathFailed) // time alone proves nothing
		h.ends(path, 7, nil)
		if want := []PathEvent{{path, true}, {path, false}}; !slices.Equal(events, want) {
			t.Errorf("events %v, expected %v", events, want)
		}
	})
}

func TestRetriesOfAPathAreSpacedByTimeAndByTransfers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h, path := NewHealth(0, nil), pathOf("a", 1)
		if h.Spare(path, 0) || h.ClaimRetry(path, 0) {
			t.Error("a healthy path is due")
		}
		h.Failed(path, 7, time.Now())
		for pause := adapter.FirstPause; pause < 4*adapter.MaxPause; pause *= 2 {
			<-time.After(min(pause, adapter.MaxPause) - 1)
			early := h.ClaimRetry(path, 0)
			<-time.After(1)
			got := []bool{early, h.Spare(path, 2), h.ClaimRetry(path, 2), h.Spare(path, 2), h.ClaimRetry(path, 2), h.ClaimRetry(path, 0)}
			if want := []bool{false, false, false, true, true, false}; !slices.Equal(got, want) {
				t.Errorf("after %v: %v, expected %v", pause, got, want)
			}
		}
	})
}

func TestASilentTargetGetsOneBatchAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(0, nil)
		path := pathOf("a", 1)
		results := make(chan error)
		running, ended := make(chan struct{}, 100), make(chan error, 100)
		start := func(n int, path Path, number uint32) {
			for range n {
				go func() {
					ended <- h.Attempt(t.Context(), path, number, func() error {
						running <- struct{}{}
						return <-results
					})
				}()
			}
		}
		expect := func(when string, ran, failed int) {
			t.Helper()
			synctest.Wait()
			gotRan, gotFailed := len(running), 0
			for range gotRan {
				<-running
			}
			for range len(ended) {
				if errors.Is(<-ended, noAnswer) {
					gotFailed++
				}
			}
			if gotRan != ran || gotFailed != failed {
				t.Fatalf("%s: %d ran and %d failed, expected %d and %d", when, gotRan, gotFailed, ran, failed)
			}
		}
		h.Failed(path, 7, time.Now())
		start(5, path, 7)
		expect("at first", 1, 0)
		<-time.After(trialGrace)
		expect("after the grace", 0, 4)
		start(5, path, 7)
		expect("during the trial", 0, 5)
		start(2, path, 8)
		start(2, pathOf("b", 1), 7)
		expect("another process, and another port", 4, 0)
		for range 5 {
			results <- clientwait.ErrLate // says nothing about a path
		}
		expect("after all of them", 0, 0)

		start(5, path, 7)
		expect("the next trial", 1, 0)
		results <- nil
		expect("after an answer", 4, 0)
		close(results)
	})
}

// One process keeps using RC connections whose queue pairs are gone, while another on its host is healthy.
func TestADeadConnectionFailsNoOtherConnectionOfItsAddress(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(0, nil)
		path := pathOf("a", 1)
		retries := make(chan error)
		defer close(retries)
		h.ends(path, AnyConnection, noAnswer)
		h.expectGrade(t, path, pathFailed) // it still counts for the choice of a port
		go func() { _ = h.Attempt(t.Context(), path, AnyConnection, func() error { return <-retries }) }()
		synctest.Wait()
		if err := h.Attempt(t.Context(), path, AnyConnection, func() error { return nil }); err != nil {
			t.Errorf("the healthy connection: %v", err)
		}
	})
}

func TestHealthIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := NewHealth(0, nil)
		for client := range maxFailures + 2 {
			h.Failed(pathOf("a", client), 7, time.Now())
			<-time.After(time.Millisecond)
		}
		h.ends(pathOf("a", 60000), 7, nil)
		if paths, targets := len(h.mu.ports["a"].failures), len(h.mu.silent); paths != maxFailures || targets != maxFailures {
			t.Errorf("%d paths and %d targets are remembered", paths, targets)
		}
		h.expectGrade(t, pathOf("a", 1), pathHealthy)
		h.expectGrade(t, pathOf("a", 2), pathFailed)
	})
}
