package repair

import (
	"context"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/metadata"
)

func TestIdleBucketsLoseTheirWriteIDsAndThenGetNoCommands(t *testing.T) {
	withLifecycleRig(t, func(t *testing.T, r *lifecycleRig) {
		commandsIn := func(d time.Duration) int64 {
			before := r.router.Commands.Load()
			ctx, cancel := context.WithTimeout(t.Context(), d)
			defer cancel()
			r.w.loop(ctx, nil, r.w.trimWritesRound)
			return r.router.Commands.Load() - before
		}
		r.createBuckets("one", "two")
		for _, bucket := range []string{"one", "two"} {
			c := putCommand("k", 1)
			c.WriteID = metadata.WriteID{ID: ident.New(), Deadline: time.Now().Unix() + metadata.MaxWriteLifetimeSeconds}
			r.do(bucket, c)
		}
		if trimming, idle := commandsIn(26*time.Minute), commandsIn(time.Hour); trimming == 0 || idle != 0 {
			t.Errorf("%d commands to trim, and %d afterwards", trimming, idle)
		}
	})
}
