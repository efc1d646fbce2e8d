package replicas

import (
	"context"
	"maps"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
	"objstore/node/internal/storage/folder"
)

// replicaTimeout limits the creation or deletion of replicas.
const replicaTimeout = 10 * time.Second

// FoundConfig creates the first replica of a new cluster's group 0. By convention it is on drive 1.
func (h *Hosts) FoundConfig(ctx context.Context) error {
	d := h.drive(1)
	if d == nil {
		return oerr.Errorf("replicas.found", oerr.InvalidArgument, "the first data folder is not usable, and the cluster has not been created yet")
	}
	first := cluster.Replica{ID: host.ReplicaID(1, 1), Node: h.cfg.Self, Drive: 1}
	return d.create(ctx, 0, first.ID, []cluster.Replica{first})
}

// held returns the status of the drive's replica of g.
func (d *driveHost) held(g ident.Group) (host.GroupStatus, bool) {
	for _, s := range d.Status() {
		if s.Group == g {
			return s, true
		}
	}
	return host.GroupStatus{}, false
}

// used reports whether this replica ID, or a later one, was ever created on the drive.
func (d *driveHost) used(g ident.Group, id uint64) bool {
	return (*d.created.Load())[g] >= id
}

// create makes a replica unless the drive has it. With founders, the replica starts the group's log. Otherwise it starts empty.
// An ID is never created twice, because a replica that has forgotten its votes could vote again.
func (d *driveHost) create(ctx context.Context, g ident.Group, id uint64, founders []cluster.Replica) error {
	const op = "replicas.create"
	f := d.folder
	if host.ReplicaDrive(id) != f.Drive || host.ReplicaIncarnation(id) != f.Incarnation {
		return oerr.Errorf(op, oerr.WrongIncarnation, "replica %#x of group %d: drive %d is at incarnation %d here", id, g, f.Drive, f.Incarnation)
	}
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	select {
	case d.creating <- struct{}{}:
		defer func() { <-d.creating }()
	case <-ctx.Done():
		return oerr.Errorf(op, oerr.Busy, "drive %d is still creating another replica", f.Drive)
	}
	if s, ok := d.held(g); ok && s.Replica == id {
		return d.rememberLocked(g, id)
	}
	if d.damaged {
		return oerr.Errorf(op, oerr.Unavailable, "the metadata store of drive %d is corrupt", f.Drive)
	}
	if d.used(g, id) {
		return oerr.Errorf(op, oerr.DriveFenced, "drive %d at %s has already had replica %#x of group %d", f.Drive, f.Dir, id, g)
	}
	if len(founders) == 0 {
		if err := d.CreateReplica(ctx, g, id); err != nil {
			return err
		}
		return d.rememberLocked(g, id)
	}
	var members []host.Member
	for _, r := range founders {
		members = append(members, host.Member{Replica: r.ID, Node: r.Node, Learner: r.Learner})
	}
	if err := d.Bootstrap(ctx, g, id, members); err != nil {
		return err
	}
	if founders[0].ID == id {
		_ = d.Campaign(ctx, g) // it only spreads the first leaders
	}
	return d.rememberLocked(g, id)
}

func (d *driveHost) rememberLocked(g ident.Group, id uint64) error {
	if (*d.created.Load())[g] == id {
		return nil
	}
	next := map[ident.Group]uint64{}
	maps.Copy(next, *d.created.Load())
	next[g] = id
	if err := folder.WriteState(d.folder.Dir, folder.ReplicasFile, next); err != nil {
		return err
	}
	d.created.Store(&next)
	return nil
}

func hasReplica(list []cluster.Replica, id uint64) bool {
	return slices.ContainsFunc(list, func(r cluster.Replica) bool { return r.ID == id })
}

// Damage is a replica that its group lists, but that cannot work any more.
type Damage struct {
	Group   ident.Group
	Replica cluster.Replica
	Cause   host.StopCause
	Gone    bool // the drive does not have it; Cause is StopRolledBack
}

// Recorded returns every replica that v lists on the incarnation of the drive in f.
func Recorded(v *cluster.View, f folder.Folder) []Damage {
	var out []Damage
	for _, g := range slices.Sorted(maps.Keys(v.Groups)) {
		for _, r := range v.Groups[g].Replicas {
			if r.Drive == f.Drive && host.ReplicaIncarnation(r.ID) == f.Incarnation {
				out = append(out, Damage{Group: g, Replica: r, Cause: host.StopStoreFailed})
			}
		}
	}
	return out
}

// Damaged returns the replicas that v lists on an open drive and that are damaged, rolled back or gone. With an outdated v, it
// may include replicas that have since left their groups.
func (h *Hosts) Damaged(v *cluster.View, id ident.Drive) []Damage {
	d := h.drive(id)
	if d == nil {
		return nil
	}
	var out []Damage
	for _, r := range Recorded(v, d.folder) {
		// Only a founder of a metadata group is listed before it is created. Read used first: create sets it last.
		pending := r.Group != 0 && hasReplica(v.Groups[r.Group].Founders, r.Replica.ID) && !d.used(r.Group, r.Replica.ID)
		s, ok := d.held(r.Group)
		switch {
		case ok && s.Replica == r.Replica.ID && (s.Cause == host.StopDamaged || s.Cause == host.StopRolledBack):
			r.Cause = s.Cause
		case (!ok || s.Replica < r.Replica.ID) && !pending:
			r.Cause, r.Gone = host.StopRolledBack, true
		default:
			continue
		}
		out = append(out, r)
	}
	return out
}
