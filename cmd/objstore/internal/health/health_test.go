package health

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cmd/objstore/internal/viewtest"
	"objstore/internal/ident"
)

func TestManyAskersCostOneCheckWhateverItFinds(t *testing.T) {
	for _, want := range []error{nil, errors.New("no quorum")} {
		synctest.Test(t, func(t *testing.T) {
			var p probed
			var checks atomic.Int32
			check := func(context.Context) error {
				checks.Add(1)
				<-time.After(2 * time.Second)
				return want
			}
			ask := func(n int) {
				var wg sync.WaitGroup
				for range n {
					wg.Go(func() {
						if err := p.ask(t.Context(), t.Context(), probeTimeout, check); !errors.Is(err, want) {
							t.Errorf("%v, expected %v", err, want)
						}
					})
				}
				wg.Wait()
			}
			ask(100)
			ask(100)
			if n := checks.Load(); n != 1 {
				t.Errorf("200 askers within %s cost %d checks", probeEvery, n)
			}
			<-time.After(probeEvery)
			ask(1)
			if n := checks.Load(); n != 2 {
				t.Errorf("%d checks, expected a second after %s", n, probeEvery)
			}
		})
	}
}

func TestAnAskerThatGoesAwayEndsNobodysCheck(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p probed
		check := func(ctx context.Context) error {
			select {
			case <-time.After(2 * time.Second):
				return nil
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		gone, leave := context.WithCancel(t.Context())
		answers := make(chan error, 2)
		for _, ctx := range []context.Context{gone, t.Context()} {
			go func() { answers <- p.ask(ctx, t.Context(), probeTimeout, check) }()
			synctest.Wait()
		}
		leave()
		began := time.Now()
		short, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if err := p.ask(short, t.Context(), probeTimeout, check); !errors.Is(err, context.DeadlineExceeded) || time.Since(began) != time.Second {
			t.Errorf("%v after %s, expected an asker to wait no longer than it wants", err, time.Since(began))
		}
		for range 2 {
			if err := <-answers; err != nil {
				t.Error(err)
			}
		}
		life, stop := context.WithCancel(t.Context())
		stop()
		<-time.After(probeEvery)
		if err := p.ask(t.Context(), life, probeTimeout, check); !errors.Is(err, context.Canceled) {
			t.Errorf("%v, expected a check to end with the node", err)
		}
	})
}

func TestOnlyWorkingDrivesOfTheDefaultProfileMakeAClusterWritable(t *testing.T) {
	c := New(t.Context(), Deps{Alive: func(ident.Node) bool { return true }})
	out, older := viewtest.New(2, 2), viewtest.New(2, 2)
	out.Drives[1].Out = true
	if err := c.writable(out); err != nil {
		t.Error(err)
	}
	out.Drives[2].Out, older.Profile.K = true, 4
	if c.writable(out) == nil || c.writable(older) == nil {
		t.Errorf("with two drives out: %v; with only an older profile: %v", c.writable(out), c.writable(older))
	}
}
