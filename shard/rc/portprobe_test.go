package rc

import (
	"errors"
	"testing"
	"testing/synctest"

	"objstore/internal/edge/portprobe"
	"objstore/shard/dc"
)

func TestAProbeOfAnEndedConnectionDoesNotRepeatTheEarlierVerdict(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		c, _, err := w.Connect(t.Context(), clientSide())
		if err != nil {
			t.Fatal(err)
		}
		c.Retire(portprobe.ErrNoAnswer)
		if err := c.Probe(t.Context(), dc.Window{}); !errors.Is(err, ErrGone) || errors.Is(err, portprobe.ErrNoAnswer) {
			t.Errorf("%v, expected only that the connection is gone", err)
		}
		synctest.Wait()
		w.end()
	})
}
