package repair

import (
	"testing"
	"time"

	"objstore/internal/oerr"
)

func TestRetriesOfAStuckMoveHaveNoRate(t *testing.T) {
	inMoveRig(t, rigOptions{}, func(r *moveRig) {
		progress := refuseLastShard(r, oerr.DriveFull)
		pass(3 * rateWindow)
		for range 30 {
			pass(5 * time.Second)
			if p := progress(); p.BytesPerSecond > 0 {
				t.Fatalf("%d bytes per second, although %q", p.BytesPerSecond, p.Waiting)
			}
		}
	})
}
