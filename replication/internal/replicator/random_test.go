package replicator

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"objstore/copier"
	"objstore/internal/base/retry"
	"objstore/internal/oerr"
	"objstore/metadata"
)

//test:race-soak
func TestNoFaultMakesAVersionCompletedWithoutItsCopy(t *testing.T) {
	for seed := range uint64(8) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			test(t, func(r *rig) {
				r.injectFaults(seed)
				r.fill("key", 10)
				r.setRule("")
				random := rand.New(rand.NewPCG(seed, 0))
				for step := range uint64(150) {
					r.randomStep(random, step)
					r.Pass(time.Duration(random.IntN(3)) * 700 * time.Millisecond)
					r.checkCompleted()
				}
				r.fail("", nil)
				r.arrivesIn(10 * time.Minute)
			})
		})
	}
}

func (r *rig) injectFaults(seed uint64) {
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 1))
	oneIn := func(n int) bool {
		mu.Lock()
		defer mu.Unlock()
		return random.IntN(n) == 0
	}
	r.behave(func(ctx context.Context, _ string, send func(int) error) (err error) {
		if oneIn(4) {
			err = sendFor(ctx, 9, send)
		}
		switch {
		case oneIn(5):
			return copier.ErrUnavailable
		case oneIn(5):
			return errRefused
		}
		return err
	})
	disturb := func(c *metadata.Command) error {
		if c.Op != metadata.OpReplicationProgress {
			return nil
		}
		retry.Pause(r.Context(), 300*time.Millisecond)
		if oneIn(30) { // in simulated time
			return oerr.Errorf("test", oerr.OutcomeUnknown, "lost")
		}
		return nil
	}
	r.Router.OnCommand(disturb)
	r.Router.AfterCommand(disturb)
}

func (r *rig) randomStep(random *rand.Rand, step uint64) {
	versions := r.versions("")
	v := versions[random.IntN(len(versions))]
	switch n := random.IntN(100); {
	case n < 30:
		r.Put(v.Key)
	case n < 91:
		r.tag(v.Key, v.VersionID(), metadata.Origin{})
	case n < 95:
		r.dropLog()
	case n < 97:
		r.Lead(step + 2)
	case n < 98:
		r.control(metadata.ResyncReplication)
	case n < 99:
		r.control(metadata.PauseReplication)
		r.control(metadata.ResumeReplication)
	default:
		r.moveTarget()
	}
}
