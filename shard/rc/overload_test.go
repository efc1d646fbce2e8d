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

func TestConnectionsLeaveHalfOfTheAdaptersQueues(t *testing.T) {
	w := newWorld(t)
	defer w.end()
	if got, want := w.MaxConnections(), w.a.Limits().MaxCQ/2; got != want {
		t.Errorf("%d connections, expected %d", got, want)
	}
}
