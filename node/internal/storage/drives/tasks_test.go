package drives

import (
	"context"
	"sync/atomic"
	"testing"

	"objstore/admin"
	"objstore/internal/oerr"
	"objstore/repair"
)

// Run may start an inventory at any moment, also while Lift opens the drive.
func TestALiftTakesThePlaceOfAnInventory(t *testing.T) {
	r := newRig(t)
	r.start()
	tasks, id := NewTasks(r.Manager, nil, "n1", nil), r.folder.Drive
	var running atomic.Int32
	started := make(chan int32, 2)
	untilStopped := func(ctx context.Context, _ func(repair.Tally)) error {
		started <- running.Add(1)
		defer running.Add(-1)
		<-ctx.Done()
		return ctx.Err()
	}
	defer tasks.stop(t.Context(), id)
	for _, op := range []string{opInventory, admin.DriveLift} {
		r.must(tasks.begin(id, op, untilStopped))
		if n := <-started; n != 1 {
			t.Errorf("%s started as one of %d tasks", op, n)
		}
		for _, refused := range []string{opInventory, admin.DriveCheck, op} {
			if err := tasks.begin(id, refused, untilStopped); !oerr.Is(err, oerr.Busy) {
				t.Fatalf("%s during %s: %v, want Busy", refused, op, err)
			}
		}
		if last := tasks.Last(id); last.Op != op || !last.Running {
			t.Errorf("the last task is %+v, want a running %s", last, op)
		}
	}
}
