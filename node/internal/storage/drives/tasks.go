package drives

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/retrylog"
	"objstore/node/internal/storage/folder"
	"objstore/repair"
)

const (
	opInventory       = "inventory"
	inventoryRetry    = 10 * time.Second
	inventorySaveTime = 10 * time.Second // between two saves of an inventory's position
)

// Repairer finds and rebuilds missing shards; *repair.Worker implements it.
type Repairer interface {
	Inventory(ctx context.Context, drive ident.Drive, note func(repair.Tally)) (repair.Tally, error)
	Refill(ctx context.Context, drive ident.Drive, i ident.Incarnation, from repair.Place, note func(repair.Tally, repair.Place)) (repair.Tally, error)
	ResumeInventory(ctx context.Context, drive ident.Drive, from repair.Place, note func(repair.Tally, repair.Place)) (repair.Tally, error)
	Kick()
}

// Tasks runs long operations on the node's drives, at most one on each.
type Tasks struct {
	m           *Manager
	repairer    Repairer
	name        string // of the node
	credentials func() *pki.Credentials
	formatting  sync.Mutex // held by Add and Replace, so that two drives cannot claim one folder

	mu struct {
		sync.Mutex
		last    map[ident.Drive]*task
		stopped bool
	}
}

// task is the last operation on a drive. Tasks.mu guards status.
type task struct {
	status admin.DriveTask
	cancel context.CancelFunc
	done   chan struct{}
}

// NewTasks returns the tasks of m's drives. A new folder gets the node's name and its current credentials.
func NewTasks(m *Manager, repairer Repairer, name string, credentials func() *pki.Credentials) *Tasks {
	t := &Tasks{m: m, repairer: repairer, name: name, credentials: credentials}
	t.mu.last = map[ident.Drive]*task{}
	return t
}

// Run starts the inventories that drives need. When ctx ends, it stops all tasks and waits for them.
func (t *Tasks) Run(ctx context.Context) {
	for next := time.Duration(0); retry.Wait(ctx, t.m.changed, next); {
		next = idleInterval
		for _, d := range t.m.all() {
			s := d.snapshot()
			if !s.refilling {
				continue
			}
			next = time.Second
			if t.m.registered.Load() && t.m.cfg.Source.View().Formed && s.broken() == nil {
				_ = t.begin(s.Drive, opInventory, func(ctx context.Context, note func(repair.Tally)) error { return t.refill(ctx, d, s.Folder, note) }) // it may be running
			}
		}
	}
	t.mu.Lock()
	t.mu.stopped = true
	ids := slices.Collect(maps.Keys(t.mu.last))
	t.mu.Unlock()
	for _, id := range ids {
		t.stop(context.WithoutCancel(ctx), id)
	}
}

// Last returns the drive's running or most recent task. An inventory that is about to start counts as running.
func (t *Tasks) Last(id ident.Drive) admin.DriveTask {
	var status admin.DriveTask
	t.mu.Lock()
	if last := t.mu.last[id]; last != nil {
		status = last.status
	}
	t.mu.Unlock()
	if d := t.m.find(id); d != nil && !status.Running && d.snapshot().refilling && d.snapshot().broken() == nil {
		status = admin.DriveTask{Op: opInventory, Running: true}
	}
	return status
}

// begin runs f in the background as the drive's task, unless another task is running. A lift ends an inventory instead,
// because Run may start one at any moment. The inventory resumes afterwards.
func (t *Tasks) begin(id ident.Drive, op string, f func(ctx context.Context, note func(repair.Tally)) error) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.mu.stopped {
		return oerr.Errorf("drives.task", oerr.Unavailable, "the node is stopping")
	}
	var previous *task
	if last := t.mu.last[id]; last != nil && last.status.Running {
		if op != admin.DriveLift || last.status.Op != opInventory {
			return oerr.Errorf("drives.task", oerr.Busy, "a task on drive %d is running: %s", id, last.status.Op)
		}
		previous = last
	}
	ctx, cancel := context.WithCancel(t.m.ctx)
	run := &task{status: admin.DriveTask{Op: op, Began: time.Now(), Running: true}, cancel: cancel, done: make(chan struct{})}
	t.mu.last[id] = run
	go func() {
		defer close(run.done)
		defer cancel()
		if previous != nil {
			previous.cancel()
			<-previous.done
		}
		err := f(ctx, func(s repair.Tally) {
			t.mu.Lock()
			defer t.mu.Unlock()
			run.status.Checked = s.Checked
			run.status.Bad = s.Bad
			run.status.Unknown = s.Unknown
		})
		t.m.cfg.Log.Info("drive task finished", "drive", id, "task", op, "error", err)
		t.mu.Lock()
		defer t.mu.Unlock()
		run.status.Running, run.status.Error = false, message(err)
	}()
	return nil
}

// stop cancels the drive's task and waits for it until ctx ends.
func (t *Tasks) stop(ctx context.Context, id ident.Drive) {
	t.mu.Lock()
	run := t.mu.last[id]
	t.mu.Unlock()
	if run == nil {
		return
	}
	run.cancel()
	select {
	case <-run.done:
	case <-ctx.Done():
	}
}

func (t *Tasks) errFormatting(op string) error {
	return oerr.Errorf(op, oerr.Busy, "another drive of node %s is being added or replaced; try again in a moment", t.name)
}

func errNotInUse(id ident.Drive) error {
	return oerr.Errorf("drives.task", oerr.Unavailable, "drive %d is not in use: its node was started without its folder", id)
}

// Check starts to verify every shard that belongs on a drive.
func (t *Tasks) Check(id ident.Drive) error {
	if t.m.find(id) == nil {
		return errNotInUse(id)
	}
	return t.begin(id, admin.DriveCheck, func(ctx context.Context, note func(repair.Tally)) error { return t.check(ctx, id, note) })
}

func (t *Tasks) check(ctx context.Context, id ident.Drive, note func(repair.Tally)) error {
	sum, err := t.repairer.Inventory(ctx, id, note)
	note(sum)
	return allKnown(sum, err)
}

func allKnown(sum repair.Tally, err error) error {
	if err == nil && sum.Unknown > 0 {
		err = oerr.Errorf("drives.check", oerr.Unavailable, "could not determine the state of %d shards", sum.Unknown)
	}
	return err
}

// Lift opens a fenced drive again if it has failed, and starts the check that ends its fence. If fences are
// stopping writes, the check follows the lift instead, because it can take hours.
func (t *Tasks) Lift(ctx context.Context, mapped *cluster.Drive) error {
	const op = "drives.lift"
	id := mapped.ID
	if mapped.State != cluster.DriveFenced {
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d is %s, not fenced", id, mapped.State)
	}
	d := t.m.find(id)
	if d == nil {
		return oerr.Errorf(op, oerr.InvalidArgument, "drive %d is not in use: restart its node with its folder", id)
	}
	if t.Last(id).Op == opInventory { // it would use the drive that is opened again below
		t.stop(ctx, id)
	}
	sound := func() error {
		d.noticeFailures()
		if f := d.failure(); f != nil {
			return oerr.Errorf(op, oerr.InvalidArgument, "drive %d failed a write (%s). It can return only after a remount, "+
				"and with new metadata replicas: follow objstore admin info, or replace the drive", id, f.Cause)
		}
		if err := d.fault(); err != nil || d.Drive != id {
			return oerr.Errorf(op, oerr.InvalidArgument, "drive %d cannot be read or written: %s", id, message(err))
		}
		return nil
	}
	err := d.do(ctx, func() error {
		if sound() != nil && d.failure() == nil {
			d.erasures = nil
			d.reopen()
		}
		return sound()
	})
	if err != nil {
		return err
	}
	return t.begin(id, admin.DriveLift, func(ctx context.Context, note func(repair.Tally)) error {
		var err error
		if FencesStopWrites(t.m.cfg.Source.View(), id) {
			err = d.do(ctx, func() error {
				d.rechecked = false
				return d.recheck("its fence is being lifted")
			})
		} else {
			err = t.check(ctx, id, note)
		}
		if err := errors.Join(err, d.do(ctx, sound)); err != nil {
			return err
		}
		active := FenceCommand(mapped)
		active.Drive.State = cluster.DriveActive
		if err := retrylog.Command(ctx, t.m.cfg.Source, t.m.cfg.Log, active); err != nil {
			return err
		}
		// If the drive has just failed, it fences itself again.
		if err := d.do(ctx, func() error { return errors.Join(sound(), d.applyMap(t.m.cfg.Source.View())) }); err != nil {
			return err
		}
		t.m.cfg.Event("drive_fence_lifted")
		t.repairer.Kick()
		return nil
	})
}

// FencesStopWrites reports whether fences keep one of the drive's placement groups below its write quorum.
func FencesStopWrites(v *cluster.View, id ident.Drive) bool {
	return slices.ContainsFunc(v.PGs, func(p cluster.PG) bool {
		active := slices.DeleteFunc(slices.Clone(p.Drives), func(d ident.Drive) bool { return v.Drives[d].State != cluster.DriveActive })
		return p.Profile == v.Profile && slices.Contains(p.Drives, id) && len(active) < p.Profile.WriteQuorum()
	})
}

// refill runs a drive's inventory until every shard that belongs on it is there or is queued for repair.
func (t *Tasks) refill(ctx context.Context, d *drive, f folder.Folder, note func(repair.Tally)) error {
	if !d.snapshot().refilling { // the previous task has just finished it
		return nil
	}
	request := d.inventories.Load()
	outdated := func() bool { return d.inventories.Load() != request }
	scan, cancel := context.WithCancel(ctx)
	defer cancel()
	progress := f.NewRefill()
	if folder.ReadState(f.Dir, folder.RefillFile, &progress) != nil || progress.Incarnation != f.Incarnation {
		progress = f.NewRefill() // starting over is always safe
	}
	// A resumed inventory may have begun before the drive lost writes.
	whole := progress.From.Group == 0 && len(progress.From.After) == 0
	saved := time.Now()
	sum, err := t.inventory(scan, progress, func(s repair.Tally, at repair.Place) {
		note(s)
		if outdated() {
			cancel()
		} else if s.Unknown == 0 && time.Since(saved) >= inventorySaveTime {
			next := progress
			next.From, saved = at, time.Now()
			_ = d.writeFile(ctx, func() error { // after an error, the old position stays valid
				if outdated() {
					return nil
				}
				return folder.WriteState(f.Dir, folder.RefillFile, next)
			})
		}
	})
	note(sum)
	t.repairer.Kick()
	if err = allKnown(sum, err); err == nil {
		err = d.do(ctx, func() error {
			if outdated() {
				return nil
			}
			err := d.writeFile(ctx, func() error { return folder.RemoveState(f.Dir, folder.RefillFile) })
			d.verifying = d.verifying && err != nil
			d.refilling, d.inventoried = d.refilling && err != nil, d.inventoried || whole
			return err
		})
	}
	if outdated() {
		return nil // Run starts the next one
	}
	if err != nil && ctx.Err() == nil {
		t.m.cfg.Log.Warn("the inventory of a drive failed; retrying", "drive", f.Drive, "error", err)
		retry.Pause(ctx, inventoryRetry)
	}
	return err
}

// inventory runs the passes that r asks for. A drive that is known to lack shards gets the quick pass
// before the slow one; r.From is then a position in the slow one.
func (t *Tasks) inventory(ctx context.Context, r folder.Refill, note func(repair.Tally, repair.Place)) (repair.Tally, error) {
	if !r.Verify {
		return t.repairer.Refill(ctx, r.Drive, r.Incarnation, r.From, note)
	}
	if !r.Precaution {
		sum, err := t.repairer.Refill(ctx, r.Drive, r.Incarnation, r.From, func(s repair.Tally, _ repair.Place) { note(s, r.From) })
		if err != nil {
			return sum, err
		}
	}
	return t.repairer.ResumeInventory(ctx, r.Drive, r.From, note)
}
