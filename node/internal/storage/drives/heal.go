package drives

import (
	"context"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/node/internal/storage/replicas"
)

const (
	// A drive whose metadata store is corrupt again after maxErasures within erasureWindow is not sound, and is fenced.
	maxErasures   = 2
	erasureWindow = 24 * time.Hour

	// damagedReopenInterval is how long a corrupt store stays closed while groups still list its replicas. Those groups may
	// have no quorum without it, and the rest of the store is still valid.
	damagedReopenInterval = 10 * time.Second
)

// heal has the drive's damaged replicas removed from their groups. The controller then adds new ones. It removes a replica only
// if the group works without it, and nothing is deleted before that.
func (d *drive) heal(ctx context.Context, v *cluster.View) (pending bool, err error) {
	if d.damage != nil && d.Lock != nil && !d.untrusted() {
		return true, d.healStore(ctx)
	}
	if !d.metaOpen || len(d.m.cfg.Metadata.Damaged(v, d.Drive)) == 0 {
		return false, nil
	}
	if v, err = d.m.cfg.Source.Sync(ctx); err != nil {
		return true, err
	}
	damaged := d.m.cfg.Metadata.Damaged(v, d.Drive)
	if slices.ContainsFunc(damaged, func(r replicas.Damage) bool { return r.Cause == host.StopRolledBack }) {
		if err := d.requestInventory("its metadata lacks acknowledged writes"); err != nil {
			return true, err // the removal would destroy the evidence
		}
	}
	return false, d.retire(ctx, v, damaged)
}

// healStore retires every replica of a corrupt store, and replaces the store with an empty one when none is left.
func (d *drive) healStore(ctx context.Context) error {
	v, err := d.m.cfg.Source.Sync(ctx)
	if err == nil {
		recorded := replicas.Recorded(v, d.Folder)
		if len(recorded) == 0 {
			return d.eraseStore(v)
		}
		err = d.retire(ctx, v, recorded)
	}
	if oerr.IsCorrupt(d.metaErr) && time.Since(d.closedAt) >= damagedReopenInterval {
		d.openMetadata()
	}
	return err
}

func (d *drive) erasedTooOften() bool {
	d.erasures = slices.DeleteFunc(d.erasures, func(at time.Time) bool { return time.Since(at) > erasureWindow })
	return len(d.erasures) >= maxErasures
}

func (d *drive) eraseStore(v *cluster.View) error {
	if d.mustFence() != nil && !fencedIn(v, d.Folder) {
		return nil // the fence comes first, or the next step would not know of the damage
	}
	d.inventoried = false // the damage may be newer than the last inventory
	if err := d.requestInventory("its metadata was corrupt"); err != nil {
		return err
	}
	_ = d.closeMetadata(d.damage) // the store is about to be deleted
	if err := replicas.Erase(d.Folder); err != nil {
		d.damage = nil
		d.failMetadata(err)
		return err
	}
	d.m.cfg.Event("metadata_store_erased")
	d.m.cfg.Log.Warn("replaced a corrupt metadata store with an empty one; all its groups have a quorum elsewhere", "drive", d.Drive)
	d.damage = nil
	d.metaErr = nil
	d.erasures = append(d.erasures, time.Now())
	d.openMetadata()
	return nil
}

// retire marks replicas as lost in group 0. A group's only voter is not marked, because nothing could replace it.
func (d *drive) retire(ctx context.Context, v *cluster.View, damaged []replicas.Damage) error {
	var list []cluster.RetiredReplica
	for _, r := range damaged {
		replaceable := slices.ContainsFunc(v.Groups[r.Group].Replicas, func(o cluster.Replica) bool { return o.ID != r.Replica.ID && !o.Learner })
		if !r.Replica.Retired && replaceable {
			list = append(list, cluster.RetiredReplica{Group: r.Group, ID: r.Replica.ID})
		}
	}
	if len(list) == 0 {
		return nil
	}
	_, err := d.m.cfg.Source.Exec(ctx, &cluster.Command{Op: cluster.OpRetireReplicas, RequestID: ident.New(),
		Drive: &cluster.Drive{ID: d.Drive, Incarnation: d.Incarnation}, Retire: list})
	if err == nil {
		d.m.cfg.Event("replicas_retired")
		d.m.cfg.Log.Warn("damaged metadata replicas will be recreated from their groups", "drive", d.Drive, "replicas", len(list))
	}
	return err
}
