package node

import (
	"context"
	"errors"
	"sync"

	"objstore/cluster"
	"objstore/internal/ident"
)

// errMapFence is the cause of a fence that the store only copies from the cluster map. The node never reports such a fence
// to group 0, because the report could arrive after the fence was lifted.
var errMapFence = errors.New("marked as fenced in the cluster map")

// mapFences tracks which fences of the store follow the cluster map.
type mapFences struct {
	permanent map[ident.Drive]string // drives with a metadata failure, and its cause; read-only after startDrives
	mu        struct {
		sync.Mutex
		applied map[ident.Drive]bool
	}
}

// followFence fences or unfences d in the store to match the newest cluster map. Both directions are needed: after a crash,
// group 0 replays its log, and the node sees fences that were lifted since.
func (n *node) followFence(ctx context.Context, d *drive) error {
	f := &n.mapFences
	if _, ok := f.permanent[d.Drive]; ok {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	v := n.group0.View() // read under the lock, so that an older map never overrides a newer one
	if fencedIn(v, d) {
		f.mu.applied[d.Drive] = true
		return n.store.Fence(d.Drive, errMapFence)
	}
	cd := v.Drives[d.Drive]
	if !f.mu.applied[d.Drive] || cd == nil || cd.State != cluster.DriveActive || cd.Incarnation != d.Incarnation {
		return nil
	}
	delete(f.mu.applied, d.Drive)
	if err := n.store.Unfence(d.Drive); err != nil {
		n.driveFenced(ctx, d.Drive, err) // the store does not report the failure of a drive that was already fenced
		return err
	}
	n.cfg.Log.Info("drive fence was lifted: it accepts writes again", "drive", d.Drive)
	return nil
}
