package condition

import (
	"cmp"
	"maps"
	"math/bits"
	"slices"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

// Values of admin.DriveInfo.State, besides admin.StateMissing and admin.StateUnknown.
const (
	stateActive  = "active"
	stateFenced  = "fenced"
	stateFailed  = "failed"
	stateFull    = "full"
	stateRemoved = "removed"
)

// Drive says what a drive is good for. The zero value is good for nothing.
type Drive struct {
	Readable bool // its node answered, and its shard store is open
	Complete bool // it is readable, and has each of its shards that has no repair row
	// Trusted is Complete, and not fenced, out or unverified. Such drives still serve reads, but no
	// step that destroys another copy may depend on them.
	Trusted  bool
	Writable bool // it accepts new shards
	Metadata bool // its replicas can vote
	Room     bool // they can also store new objects

	inService bool // it is Trusted, or will be once it is verified
}

func stateOf(mapped *cluster.Drive, d *admin.DriveInfo) Drive {
	if d.AwaitsRestart || d.State == admin.StateMissing || d.State == admin.StateUnknown || d.State == stateRemoved {
		return Drive{}
	}
	s := Drive{Metadata: d.MetadataFault == ""}
	s.Readable = !d.Unreadable && (d.State == stateActive || d.State == stateFull || d.State == stateFenced)
	s.Complete = s.Readable && !d.Refilling
	s.inService = s.Complete && !mapped.Failed() && d.State != stateFenced
	s.Trusted = s.inService && !d.Unverified
	s.Writable = s.Readable && d.State == stateActive
	s.Room = s.Metadata && !usesReserve(d)
	return s
}

// Cluster is the condition of a cluster, as one node sees it.
type Cluster struct {
	in      Input
	v       *cluster.View
	drives  map[ident.Drive]admin.DriveInfo // every drive in the map
	states  map[ident.Drive]Drive
	groups  map[ident.Group]admin.GroupInfo // every group in the map
	stopped []admin.StoppedReplica
}

// New judges the input, which must not be changed afterwards.
func New(in Input) *Cluster {
	c := &Cluster{in: in, v: in.View, drives: map[ident.Drive]admin.DriveInfo{}, states: map[ident.Drive]Drive{},
		groups: map[ident.Group]admin.GroupInfo{}}
	loads := c.v.Loads()
	for id, mapped := range c.v.Drives {
		d := c.describeDrive(mapped)
		d.Unplaced = loads[id] == cluster.DriveLoad{}
		c.drives[id], c.states[id] = d, stateOf(mapped, &d)
	}
	for id, mapped := range c.v.Groups {
		g := admin.GroupInfo{ID: uint32(id)}
		for _, r := range mapped.Replicas {
			g.Members = append(g.Members, admin.MemberInfo{Node: uint32(r.Node), Drive: uint32(r.Drive), Learner: r.Learner})
		}
		c.groups[id] = g
	}
	for _, node := range sortedKeys(in.Reports) {
		for _, g := range in.Reports[node].Groups {
			if known, ok := c.groups[ident.Group(g.ID)]; ok && g.Leader == uint32(node) && g.Term >= known.Term {
				c.groups[ident.Group(g.ID)] = g
			}
			if g.Stopped != "" {
				c.stopped = append(c.stopped, admin.StoppedReplica{Node: uint32(node), Drive: g.Drive, Group: g.ID,
					Reason: g.Stopped, NeedsUpgrade: g.NeedsUpgrade})
			}
		}
	}
	return c
}

// Recovered returns the best condition that a cluster can have after a disaster recovery, when no
// node runs: every drive that the recovery has not given up is readable.
func Recovered(v *cluster.View) *Cluster {
	c := New(Input{View: v})
	for id, d := range v.Drives {
		kept := !v.GivenUp(d) && d.State != cluster.DriveRemoved
		c.states[id] = Drive{Readable: kept, Complete: kept}
	}
	return c
}

// describeDrive combines a drive's row in the map with the report of its node.
func (c *Cluster) describeDrive(mapped *cluster.Drive) admin.DriveInfo {
	report, answered := c.in.Reports[mapped.Node]
	var d admin.DriveInfo
	at := slices.IndexFunc(report.Drives, func(o admin.DriveInfo) bool { return o.ID == uint32(mapped.ID) })
	if at >= 0 {
		d = report.Drives[at]
	}
	switch {
	case mapped.State == cluster.DriveRemoved:
		d = admin.DriveInfo{State: stateRemoved}
	case at >= 0 && d.Incarnation < uint32(mapped.Incarnation):
		d.State = cmp.Or(d.State, admin.StateMissing)
		d.AwaitsRestart = true
		d.CapacityBytes = mapped.Capacity
	case !answered, d.Incarnation > uint32(mapped.Incarnation): // in the second case, this map is old
		d = admin.DriveInfo{State: admin.StateUnknown, CapacityBytes: mapped.Capacity}
	case at < 0:
		d = admin.DriveInfo{State: admin.StateMissing, CapacityBytes: mapped.Capacity}
	case mapped.State != cluster.DriveActive:
		d.State = mapped.State.String()
	}
	d.ID = uint32(mapped.ID)
	d.Node = uint32(mapped.Node)
	d.Incarnation = uint32(mapped.Incarnation)
	d.Path = PresentPath(c.v, mapped, report.Drives)
	d.NearlyFull, d.Out = d.LowOnSpace(), mapped.Out && mapped.State != cluster.DriveRemoved
	if mapped.Mode != cluster.ModeIn {
		d.Mode = mapped.Mode.String()
	}
	return d
}

// Drive returns the state of a drive.
func (c *Cluster) Drive(id ident.Drive) Drive { return c.states[id] }

// Without returns the cluster as it would be if the drives were gone.
func (c *Cluster) Without(drives []ident.Drive) *Cluster {
	after := *c
	after.states = maps.Clone(c.states)
	for _, id := range drives {
		delete(after.states, id)
	}
	return &after
}

// Survey returns the drives that the planner may count on: those that accept shards, or would if
// they had room.
func (c *Cluster) Survey() Survey {
	survey := Survey{}
	for id, d := range c.drives {
		switch s := c.states[id]; {
		case s.Readable && usesReserve(&d):
			survey[id] = placement.Space{Used: d.ShardBytes}
		case s.Writable, s.Readable && takesSmallShards(id, d): // one large PUT must not stop a rebuild
			survey[id] = placement.SpaceOf(d.ShardBytes, d.FreeBytes, d.ReserveBytes)
		}
	}
	return survey
}

func complete(d Drive) bool  { return d.Complete }
func trusted(d Drive) bool   { return d.Trusted }
func inService(d Drive) bool { return d.inService }

// has reports whether a slot is sure to have its shards on good drives. While it moves, a shard may
// be on any of its holders, so all of them must be good.
func (c *Cluster) has(p *cluster.PG, slot int, good func(Drive) bool) bool {
	return !slices.ContainsFunc(p.Holders(uint8(slot)), func(id ident.Drive) bool { return !good(c.states[id]) })
}

func (c *Cluster) lackingSlots(p *cluster.PG, good func(Drive) bool) (mask uint32) {
	for slot := range p.Drives {
		if !c.has(p, slot, good) {
			mask |= 1 << slot
		}
	}
	return mask
}

func (c *Cluster) lacking(p *cluster.PG, good func(Drive) bool) int {
	return bits.OnesCount32(c.lackingSlots(p, good))
}

// LackingSlots returns the slots that Lacking counts, as a mask.
func (c *Cluster) LackingSlots(p *cluster.PG) uint32 { return c.lackingSlots(p, complete) }

// Lacking counts the slots of which some shards may be unavailable without having a repair row.
// With more than the profile's parity, some objects may be unreadable.
func (c *Cluster) Lacking(p *cluster.PG) int { return c.lacking(p, complete) }

// Gone counts the slots of which no shard can be read. It is below Lacking while a move or an
// inventory is unfinished. With more than the profile's parity, every object is unreadable.
func (c *Cluster) Gone(p *cluster.PG) (slots int) {
	for slot := range p.Drives {
		if !slices.ContainsFunc(p.Holders(uint8(slot)), func(id ident.Drive) bool { return c.states[id].Readable }) {
			slots++
		}
	}
	return slots
}

// Writable counts the placement groups that get new objects, and those of them with a write quorum.
func (c *Cluster) Writable() (writable, of int) {
	for p := range c.v.LivePGs() {
		if p.Profile == c.v.Profile {
			of++
			if countFunc(p.Drives, func(id ident.Drive) bool { return c.states[id].Writable }) >= p.Profile.WriteQuorum() {
				writable++
			}
		}
	}
	return writable, of
}

// Votes counts the voters of a metadata group.
type Votes struct {
	Voters  int
	Working int
	Room    int // of those that work, the ones that can store new objects
}

// Reads reports whether the group can serve reads and deletes.
func (v Votes) Reads() bool { return v.Working > v.Voters/2 }

// Writes reports whether the group can store new objects.
func (v Votes) Writes() bool { return v.Room > v.Voters/2 }

// Quorum counts the voters of a group: those that its leader lists, or else those in the map.
func (c *Cluster) Quorum(g ident.Group) (votes Votes) {
	for _, m := range c.voters(g) {
		votes.Voters++
		if d := c.states[ident.Drive(m.Drive)]; d.Metadata && !c.replicaLost(g, m) {
			votes.Working++
			if d.Room {
				votes.Room++
			}
		}
	}
	return votes
}

func (c *Cluster) voters(g ident.Group) []admin.MemberInfo {
	return slices.DeleteFunc(slices.Clone(c.groups[g].Members), func(m admin.MemberInfo) bool { return m.Learner })
}

// replicaLost reports whether a voter has stopped, was retired, or was on a folder since replaced.
func (c *Cluster) replicaLost(g ident.Group, m admin.MemberInfo) bool {
	drive := ident.Drive(m.Drive)
	return slices.ContainsFunc(c.stopped, func(s admin.StoppedReplica) bool {
		return s.Group == uint32(g) && s.Drive == m.Drive
	}) || slices.ContainsFunc(c.v.Groups[g].Replicas, func(r cluster.Replica) bool {
		return r.Drive == drive && !r.Learner && (r.Retired || host.ReplicaIncarnation(r.ID) != c.v.Drives[drive].Incarnation)
	})
}

// countGroups counts the metadata groups, with group 0, whose votes match.
func (c *Cluster) countGroups(match func(ident.Group, Votes) bool) int {
	return countFunc(sortedKeys(c.groups), func(g ident.Group) bool { return match(g, c.Quorum(g)) })
}

func (c *Cluster) withoutQuorum() int {
	return c.countGroups(func(_ ident.Group, v Votes) bool { return !v.Reads() })
}

// redundancy counts the placement groups that depend on drives whose shards may be unavailable.
func (c *Cluster) redundancy() admin.Redundancy {
	var r admin.Redundancy
	for id, d := range c.drives {
		if !d.Unplaced && !c.states[id].Complete {
			r.UnavailableDrives++
		}
	}
	for p := range c.usedPGs() {
		lacking := c.Lacking(p)
		if lacking > 0 || slices.ContainsFunc(p.Moves, func(m cluster.Move) bool { return c.v.Rebuilds(&m) }) {
			r.DegradedPGs++
		}
		if lacking > int(p.Profile.M) {
			r.UnreadablePGs++
		}
	}
	writable, of := c.Writable()
	r.UnwritablePGs = of - writable
	r.UnderprotectedBytes = c.underprotectedBytes()
	return r
}
