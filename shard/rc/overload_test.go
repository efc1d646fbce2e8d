package rc

import (
	"errors"
	"testing"
	"testing/synctest"

	"objstore/shard/dc"
)

func TestAConnectionOutlivesAShortageOfStagingMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.end()
		c := w.connect()
		for w.Stats().StagingFree > 0 {
			taken, _ := w.staging.Take(t.Context(), 1)
			defer w.staging.Put(taken)
		}
		tr := w.begin(c, 1)
		_, _ = tr.Write([]byte{1}) // Close repeats the error
		if err := tr.Close(); !errors.Is(err, dc.ErrStaging) || c.retiredWhy() != nil {
			t.Errorf("closed with %v; the connection ended with %v", err, c.retiredWhy())
		}
	})
}

func TestAClientThatCannotBeResolvedLeavesBuildersToOthers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		defer w.end()
		resolve := func(wait chan struct{}) {
			w.a.mu.Lock()
			defer w.a.mu.Unlock()
			w.a.mu.rtr = wait
		}
		stalled, silent := make(chan struct{}), clientSide()
		silent.GID[15]++
		resolve(stalled)
		for range 3 * builders {
			go func() { _, _, _ = w.Connect(t.Context(), silent) }()
		}
		synctest.Wait()
		resolve(nil)
		if _, _, err := w.Connect(t.Context(), clientSide()); err != nil {
			t.Errorf("another client: %v", err)
		}
		close(stalled)
		synctest.Wait()
		if made := w.Stats().Made; made != 3*builders+1 {
			t.Errorf("%d connections were made in the end, expected all", made)
		}
	})
}

func TestConnectionsLeaveHalfOfTheAdaptersQueues(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	if got, want := w.MaxConnections(), w.a.Limits().MaxCQ/2; got != want {
		t.Errorf("%d connections, expected %d", got, want)
	}
}
