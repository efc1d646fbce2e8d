package drives

import (
	"context"
	"errors"

	"objstore/cmd/objstore/internal/retry"
	"objstore/repair"
)

// RestartInventories gives every usable drive an inventory from the beginning, also if it has had one or is having one.
// It fails while a drive has another task.
func (t *Tasks) RestartInventories(ctx context.Context, reason string) error {
	defer retry.Signal(t.m.changed)
	return t.m.each(func(d *drive) error {
		id := d.snapshot().Drive
		if t.Last(id).Op == opInventory {
			t.stop(ctx, id)
		}
		// The request is the drive's task, so that no earlier inventory can finish after it and clear it.
		requested := make(chan error, 1)
		err := t.begin(id, opInventory, func(task context.Context, _ func(repair.Tally)) error {
			err := d.do(ctx, func() error {
				d.inventoried = false
				return d.requestInventory(reason)
			})
			requested <- err
			return errors.Join(err, task.Err())
		})
		if err != nil {
			return err
		}
		return <-requested
	})
}
