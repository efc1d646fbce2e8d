package cluster

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// replicas takes one step for each of a few groups. Before formation, group 0 is the only one.
func (c *Controller) replicas(ctx context.Context, v *View) {
	if v.Formed {
		c.followLayout(ctx, v)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, controllerStep)
	defer cancel()
	st, ok := c.groupStatus(ctx, v.Groups[0])
	if !ok {
		return
	}
	s := planUnformed(v, st, c.choice(0))
	if s.kind == stepNone {
		s = c.blindNode(ctx, v, st)
	}
	c.takeStep(ctx, v, 0, s)
}

// groupStatus returns a group's status at its leader, and notes the drives of its retired replicas.
func (c *Controller) groupStatus(ctx context.Context, g *Group) (host.GroupStatus, bool) {
	st, err := c.cfg.Replicas.Status(ctx, g.ID)
	if err != nil {
		c.report("replica", err, "status of group %d", g.ID)
		return host.GroupStatus{}, false
	}
	for _, r := range g.Replicas {
		if r.Retired && len(c.vacated) < maxRefused {
			c.vacated[refusal{g.ID, r.Drive}] = c.cfg.Now()
		}
	}
	return st, true
}

func (c *Controller) takeStep(ctx context.Context, v *View, g ident.Group, s step) {
	var err error
	switch s.kind {
	case stepNone:
		return
	case stepRecord:
		_, err = Exec(ctx, c.cfg.Source, &Command{Op: OpSetReplicas, Group: g, Replicas: s.members})
	case stepAdd:
		err = c.addLearner(ctx, g, s.replica)
	case stepRetire:
		err = c.retire(ctx, g, s.replica)
	case stepPromote:
		err = c.cfg.Replicas.Promote(ctx, g, s.replica.ID)
	case stepDemote:
		err = c.cfg.Replicas.Demote(ctx, g, s.replica.ID)
	case stepRemove:
		err = c.cfg.Replicas.Remove(ctx, g, s.replica.ID)
	}
	newMember := g == 0 && (s.kind == stepAdd || s.kind == stepRecord)
	midMove := v.Formed && (s.kind == stepPromote || s.kind == stepRecord) // the group may have an even number of voters
	if err == nil && (newMember || midMove) {
		c.hurry = true
	}
	c.report("replica", err, "group %d: %s %#x", g, s.kind, s.replica.ID)
}

// addLearner adds r and remembers a refusal. If the node has lost a replica with this ID before it was recorded, the ID
// is retired so that the next attempt has a fresh one. That happens at most once in refusedFor.
func (c *Controller) addLearner(ctx context.Context, g ident.Group, r Replica) error {
	err := c.cfg.Replicas.AddLearner(ctx, g, host.Member{Replica: r.ID, Node: r.Node, Learner: true})
	if g == 0 {
		c.lastAdd = r.Node
		if transient(err) && !c.holdsElsewhere(ctx, r) { // a node that is still starting expects its replica on its first drive
			return err
		}
	}
	key := refusal{g, r.Drive}
	if _, again := c.refused[key]; err == nil || again || len(c.refused) >= maxRefused {
		return err
	}
	c.refused[key] = c.cfg.Now()
	if oerr.Is(err, oerr.DriveFenced) {
		return errors.Join(err, c.retire(ctx, g, r))
	}
	return err
}

// transient reports whether an error is about a node or a leader that is not ready, rather than about a drive.
func transient(err error) bool {
	return slices.Contains([]oerr.Kind{oerr.Unavailable, oerr.DeadlineExceeded, oerr.OutcomeUnknown, oerr.NotLeader, oerr.Busy, oerr.Closed}, oerr.KindOf(err))
}

// holdsElsewhere reports whether r's node is running with a replica of group 0 on another drive than r's.
func (c *Controller) holdsElsewhere(ctx context.Context, r Replica) bool {
	if !c.cfg.Alive(r.Node) {
		return false
	}
	held, err := c.cfg.Replicas.Held(ctx, r.Node, 0)
	return err == nil && held.Replica != 0 && host.ReplicaDrive(held.Replica) != r.Drive
}

func (c *Controller) retire(ctx context.Context, g ident.Group, r Replica) error {
	_, err := Exec(ctx, c.cfg.Source, &Command{Op: OpRetireReplicas,
		Drive: &Drive{ID: r.Drive, Incarnation: host.ReplicaIncarnation(r.ID)}, Retire: []RetiredReplica{{Group: g, ID: r.ID}}})
	return err
}

// refusal is a drive that could not be given a replica of a group: it may have had one, which never comes back.
type refusal struct {
	group ident.Group
	drive ident.Drive
}

// choice prefers drives of nodes that seem to be there and that have not refused the group lately. Among those, the
// drive of a retired replica comes first, so that the layout stays as it was.
func (c *Controller) choice(g ident.Group) choice {
	now := c.cfg.Now()
	maps.DeleteFunc(c.refused, func(_ refusal, at time.Time) bool { return now.Sub(at) > refusedFor })
	maps.DeleteFunc(c.vacated, func(_ refusal, at time.Time) bool { return now.Sub(at) > vacatedFor })
	return func(d *Drive) (more int, ok bool) {
		if _, refused := c.refused[refusal{g, d.ID}]; refused {
			more = refusedLoad
		} else if _, vacated := c.vacated[refusal{g, d.ID}]; vacated {
			more = -refusedLoad
		}
		if g == 0 && d.Node <= c.lastAdd {
			more++ // nodes take turns, so that one that is down does not hold up the rest
		}
		return more, c.cfg.Alive(d.Node)
	}
}

// blindNode finds a node that has lost its replica of group 0 with a drive and was started without that: it has begun an
// empty one on another drive, which it asks nobody to fill, because it does not know the cluster without it. The lost replica
// stays a member until its drive is fenced or replaced, for which the node has to follow group 0.
//
// The node cannot know the drive's generation, so the ID that it chose may have been in the group before. Only the drive is
// taken from it: the learner gets that drive's next ID. If the empty replica is on the member's own drive, the member is gone.
func (c *Controller) blindNode(ctx context.Context, v *View, st host.GroupStatus) step {
	now := c.cfg.Now()
	if len(st.Silent) == 0 || (!c.blindAt.IsZero() && now.Sub(c.blindAt) < blindCheckInterval) {
		return step{}
	}
	silent := slices.Sorted(slices.Values(st.Silent))
	at, found := slices.BinarySearch(silent, c.lastBlind)
	if found {
		at++ // it has had its turn
	}
	c.blindAt, c.lastBlind = now, silent[at%len(silent)]
	i := slices.IndexFunc(st.Members, func(m host.Member) bool { return m.Replica == c.lastBlind })
	if i < 0 {
		return step{}
	}
	held, err := c.cfg.Replicas.Held(ctx, st.Members[i].Node, 0)
	if err != nil || held.Applied != 0 {
		return step{} // a node that is down, or one that follows
	}
	d := v.Drives[host.ReplicaDrive(held.Replica)]
	if d == nil || d.Node != st.Members[i].Node || d.NoMeta || d.State != DriveActive || !d.created(held.Replica) {
		return step{}
	}
	if held.Replica != c.lastBlind && d.created(c.lastBlind) {
		return step{kind: stepRetire, replica: Replica{ID: c.lastBlind, Node: d.Node, Drive: d.ID}}
	}
	if slices.ContainsFunc(st.Members, func(m host.Member) bool { return d.created(m.Replica) }) {
		return step{} // it is being filled
	}
	return step{kind: stepAdd, replica: replicaOn(d)}
}
