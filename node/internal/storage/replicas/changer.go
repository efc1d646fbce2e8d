package replicas

import (
	"context"
	"encoding/json"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata/host"
)

const statusTimeout = 2 * time.Second

// changeOp is the action of a wire.MethodReplicaChange request.
type changeOp string

const (
	opCreate  changeOp = "create"
	opAdd     changeOp = "add"
	opPromote changeOp = "promote"
	opDemote  changeOp = "demote"
	opRemove  changeOp = "remove"
)

// change is the request of wire.MethodReplicaChange and wire.MethodReplicaStatus.
type change struct {
	Op     changeOp    `json:"op"`
	Group  ident.Group `json:"group"`
	Member host.Member `json:"member"`
}

// Changer implements cluster.ReplicaChanger, and answers the changers of other nodes.
type Changer struct {
	hosts  *Hosts
	source cluster.Source
}

var _ cluster.ReplicaChanger = (*Changer)(nil)

// NewChanger returns a changer for the node's hosts.
func NewChanger(hosts *Hosts, source cluster.Source) *Changer {
	return &Changer{hosts: hosts, source: source}
}

// Serve registers the changer's handlers.
func (c *Changer) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodReplicaStatus, wire.RoleNode, c.handleStatus)
	handle(wire.MethodReplicaChange, wire.RoleNode, c.handleChange)
}

// Status implements cluster.ReplicaChanger. It asks the leader that a local replica knows, or else all members at once.
func (c *Changer) Status(ctx context.Context, g ident.Group) (host.GroupStatus, error) {
	self := c.hosts.cfg.Self
	if d, s := c.hosts.find(func(s *host.GroupStatus) bool { return s.Group == g && s.LeaderOn != 0 && s.Stopped == "" }); d != nil {
		if at, err := c.Held(ctx, s.LeaderOn, g); err == nil && leading(&at) {
			return at, nil
		}
	}
	type answer struct {
		status host.GroupStatus
		err    error
	}
	nodes := memberNodes(c.source.View(), self, g)
	answers := make(chan answer, len(nodes))
	for _, id := range nodes {
		go func() {
			s, err := c.Held(ctx, id, g)
			answers <- answer{s, err}
		}()
	}
	var best host.GroupStatus
	last := error(oerr.Errorf("replicas.status", oerr.Unavailable, "group %d: no leader was found", g))
	for range nodes {
		if a := <-answers; a.err != nil {
			last = a.err
		} else if leading(&a.status) && a.status.Term >= best.Term {
			best = a.status
		}
	}
	if best.Replica == 0 {
		return best, last
	}
	return best, nil
}

// Held implements cluster.ReplicaChanger.
func (c *Changer) Held(ctx context.Context, node ident.Node, g ident.Group) (host.GroupStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	var s host.GroupStatus
	reply, err := c.call(ctx, node, wire.MethodReplicaStatus, change{Group: g})
	if err == nil {
		err = json.Unmarshal(reply, &s)
	}
	return s, err
}

// AddLearner implements cluster.ReplicaChanger.
func (c *Changer) AddLearner(ctx context.Context, g ident.Group, m host.Member) error {
	if _, err := c.call(ctx, m.Node, wire.MethodReplicaChange, change{opCreate, g, m}); err != nil {
		return err
	}
	return c.atLeader(ctx, change{opAdd, g, m})
}

// Promote implements cluster.ReplicaChanger.
func (c *Changer) Promote(ctx context.Context, g ident.Group, replica uint64) error {
	return c.atLeader(ctx, change{opPromote, g, host.Member{Replica: replica}})
}

// Demote implements cluster.ReplicaChanger.
func (c *Changer) Demote(ctx context.Context, g ident.Group, replica uint64) error {
	return c.atLeader(ctx, change{opDemote, g, host.Member{Replica: replica}})
}

// Remove implements cluster.ReplicaChanger.
func (c *Changer) Remove(ctx context.Context, g ident.Group, replica uint64) error {
	return c.atLeader(ctx, change{opRemove, g, host.Member{Replica: replica}})
}

func (c *Changer) atLeader(ctx context.Context, ch change) error {
	s, err := c.Status(ctx, ch.Group)
	if err == nil {
		_, err = c.call(ctx, s.LeaderOn, wire.MethodReplicaChange, ch)
	}
	return err
}

func (c *Changer) call(ctx context.Context, to ident.Node, m wire.Method, ch change) ([]byte, error) {
	req, err := json.Marshal(ch)
	if err != nil {
		return nil, err
	}
	return c.hosts.cfg.Caller.Call(ctx, to, m, req)
}

// handleStatus returns the status of this node's replica of a group. Of several, it prefers the leader, then a running one.
func (c *Changer) handleStatus(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	const op = "replicas.status"
	var ch change
	if err := json.Unmarshal(req, &ch); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	var found *host.GroupStatus
	for _, s := range c.hosts.Status() {
		if s.Group == ch.Group && (found == nil || leading(&s) || found.Stopped != "") {
			found = &s
		}
	}
	if found == nil {
		return nil, oerr.Errorf(op, oerr.Unavailable, "no replica of group %d here", ch.Group)
	}
	return json.Marshal(found)
}

func (c *Changer) handleChange(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	const op = "replicas.change"
	var ch change
	if err := json.Unmarshal(req, &ch); err != nil {
		return nil, oerr.E(op, oerr.InvalidArgument, err)
	}
	if ch.Op == opCreate {
		return nil, c.create(ctx, ch.Group, ch.Member.Replica)
	}
	leader, s := c.hosts.find(func(s *host.GroupStatus) bool { return s.Group == ch.Group && leading(s) })
	switch {
	case leader == nil:
		return nil, oerr.Errorf(op, oerr.NotLeader, "group %d is not led here", ch.Group)
	case ch.Op == opAdd:
		return nil, leader.AddLearner(ctx, ch.Group, ch.Member)
	case ch.Op == opPromote:
		return nil, leader.Promote(ctx, ch.Group, ch.Member.Replica)
	case ch.Op == opDemote && ch.Member.Replica != s.Replica:
		return nil, leader.Demote(ctx, ch.Group, ch.Member.Replica)
	case ch.Op != opRemove && ch.Op != opDemote:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "no such change: %.40q", ch.Op)
	case ch.Member.Replica != s.Replica:
		return nil, leader.Remove(ctx, ch.Group, ch.Member.Replica)
	}
	// Another voter takes over first. The controller then asks that one to remove or demote this replica.
	to := bestSuccessor(c.source.View(), &s, func(ident.Node, uint64) bool { return true })
	if to == 0 {
		return nil, oerr.Errorf(op, oerr.Unavailable, "group %d: no other voter can take over", ch.Group)
	}
	return nil, leader.TransferLeadership(ctx, ch.Group, to)
}

// create makes an empty replica. It first deletes the drive's older replica of the group, if the leader no longer lists that.
func (c *Changer) create(ctx context.Context, g ident.Group, id uint64) error {
	const op = "replicas.create"
	d := c.hosts.drive(host.ReplicaDrive(id))
	if d == nil {
		return oerr.Errorf(op, oerr.Unavailable, "the metadata store of drive %d is not open on node %d", host.ReplicaDrive(id), c.hosts.cfg.Self)
	}
	if old, ok := d.held(g); ok && old.Replica < id && host.ReplicaIncarnation(id) == d.folder.Incarnation {
		leader, err := c.Status(ctx, g)
		if err != nil {
			return err
		}
		if member(&leader, old.Replica) || leader.Applied < old.Applied {
			return oerr.Errorf(op, oerr.Busy, "drive %d still holds replica %#x of group %d", d.folder.Drive, old.Replica, g)
		}
		if err := d.DestroyReplica(ctx, g, old.Replica); err != nil {
			return err
		}
	}
	if g != 0 && !c.hosts.room(d.folder.Drive).takesReplica(d.used(g, 1), time.Now()) {
		return oerr.Errorf(op, oerr.DriveFull, "drive %d has no room for a replica of group %d", d.folder.Drive, g)
	}
	return d.create(ctx, g, id, nil)
}
