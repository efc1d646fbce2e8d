package cluster

import (
	"math"
	"slices"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// A replica that lost its state may have forgotten a vote, so its ID must never return to its group. From level
// format.FreshReplicaIDs on, new replicas take the ID of their drive's current generation, and the generation rises
// whenever that ID is retired or leaves any group. Replicas of older generations in other groups are not affected.

// RetiredReplica names a replica whose state is lost or cannot be trusted.
type RetiredReplica struct {
	Group ident.Group `json:"group"`
	ID    uint64      `json:"id"`
}

// Fit reports whether a replica may stay in its group: it is not retired, its node is a member, and its drive is active
// and still the incarnation on which it was created. r is an element of Group.Replicas.
func (v *View) Fit(r Replica) bool {
	d := v.driveOf(r)
	return d != nil && d.State == DriveActive
}

// driveOf returns the drive of a replica that still exists, or nil.
func (v *View) driveOf(r Replica) *Drive {
	d, n := v.Drives[r.Drive], v.Nodes[r.Node]
	if r.Retired || d == nil || n == nil || n.Removed || !d.created(r.ID) {
		return nil
	}
	return d
}

// nextReplicaID returns the ID that a new replica on the drive gets.
func (d *Drive) nextReplicaID() uint64 { return host.ReplicaIDAt(d.ID, d.Incarnation, d.Generation) }

// created reports whether a replica ID belongs to the drive's current incarnation, at any generation.
func (d *Drive) created(id uint64) bool {
	return host.ReplicaDrive(id) == d.ID && host.ReplicaIncarnation(id) == d.Incarnation
}

// issued reports whether the drive has ever handed out a replica ID. The generations of earlier incarnations are not
// recorded, so any is accepted for them.
func (d *Drive) issued(id uint64, level uint32) bool {
	if level < format.FreshReplicaIDs {
		return id >= host.ReplicaID(d.ID, 1) && id <= host.ReplicaID(d.ID, d.Incarnation)
	}
	if d.created(id) {
		return host.ReplicaGeneration(id) <= d.Generation
	}
	incarnation := host.ReplicaIncarnation(id)
	return host.ReplicaDrive(id) == d.ID && incarnation >= 1 && incarnation < d.Incarnation
}

// nextGeneration stores d with a new generation. A drive that has used them all takes no more replicas.
func (s *State) nextGeneration(d Drive) {
	if d.Generation == math.MaxUint16 {
		d.NoMeta = true
	} else {
		d.Generation++
	}
	s.putDrive(&d)
}

// applyRetireReplicas marks recorded replicas of one drive as retired and raises the drive's generation. An ID that is
// not recorded marks nothing. If it is the ID that the drive would hand out next, the generation still rises: the
// replica was created and then lost before it was recorded, and its node refuses to create it again.
func (s *State) applyRetireReplicas(cmd *Command) CommandResult {
	if s.head.Format < format.FreshReplicaIDs {
		return refuse(oerr.NotImplemented, "retire replicas: needs format level %d", format.FreshReplicaIDs)
	}
	if cmd.Drive == nil || s.view.Drives[cmd.Drive.ID] == nil {
		return refuse(oerr.InvalidArgument, "retire replicas: unknown drive")
	}
	d := s.view.Drives[cmd.Drive.ID]
	if cmd.Drive.Incarnation != d.Incarnation {
		return refuse(oerr.WrongIncarnation, "retire replicas: drive %d is at incarnation %d", d.ID, d.Incarnation)
	}
	raise := false
	for _, lost := range cmd.Retire {
		g := s.view.Groups[lost.Group]
		if g == nil || !d.created(lost.ID) {
			continue
		}
		raise = raise || lost.ID == d.nextReplicaID()
		if i := indexOf(g.Replicas, lost.ID); i >= 0 && !g.Replicas[i].Retired {
			next := *g
			next.Replicas = slices.Clone(g.Replicas)
			next.Replicas[i].Retired = true
			s.putGroup(&next)
			raise = true
		}
	}
	if raise {
		s.nextGeneration(*d)
	}
	return CommandResult{Drive: d.ID}
}

// replaceReplicas returns the record that follows old when a group's members have become members. Retired marks come
// from old alone. A drive whose current replica ID has left gets a new generation.
func (s *State) replaceReplicas(old, members []Replica) []Replica {
	next := slices.Clone(members)
	for i := range next {
		j := indexOf(old, next[i].ID)
		next[i].Retired = j >= 0 && old[j].Retired
	}
	for _, r := range old {
		if d := s.view.Drives[r.Drive]; r.ID == d.nextReplicaID() && indexOf(next, r.ID) < 0 {
			s.nextGeneration(*d)
		}
	}
	return next
}

func indexOf(replicas []Replica, id uint64) int {
	return slices.IndexFunc(replicas, func(r Replica) bool { return r.ID == id })
}
