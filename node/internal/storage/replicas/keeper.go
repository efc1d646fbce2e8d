package replicas

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

const (
	keeperRetry = time.Second // after a failure, and while the node has no replica of group 0
	keeperIdle  = time.Minute

	// emptyGrace is how long an empty replica may wait to be added to its group. The controller gives up much sooner.
	emptyGrace = time.Minute
)

// Keeper makes the node's replicas follow the cluster map. It creates the founders of new groups and deletes replicas that have
// left their groups.
type Keeper struct {
	hosts   *Hosts
	source  cluster.Source
	changer *Changer
	wake    chan struct{}

	emptySince map[replicaKey]time.Time // of the empty replicas that their groups do not list; owned by Run
}

type replicaKey struct {
	group ident.Group
	id    uint64
}

// NewKeeper returns a keeper; Run starts it.
func NewKeeper(hosts *Hosts, source cluster.Source, changer *Changer) *Keeper {
	return &Keeper{hosts: hosts, source: source, changer: changer, wake: make(chan struct{}, 1)}
}

// Wake makes the keeper look again. Call it when the view changes or a drive opens.
func (k *Keeper) Wake() { retry.Signal(k.wake) }

// Run works until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	var without time.Time // since when the node has had no replica of group 0
	for {
		v := k.source.View()
		if v.NeedsFinalize() { // The keeper does not wait at the node's gate, because it also works without a view.
			if !retry.Wait(ctx, k.wake, keeperIdle) {
				return
			}
			continue
		}
		err := k.createFounders(ctx, v)
		pending, dropErr := k.dropRemoved(ctx, v, time.Now())
		err = errors.Join(err, dropErr, k.leaveFullDrives(ctx, v, time.Now()))
		switch d, _ := k.hosts.find(func(s *host.GroupStatus) bool { return s.Group == 0 }); {
		case d != nil:
			without = time.Time{}
		case without.IsZero():
			without = time.Now()
		case time.Since(without) >= 2*keeperRetry:
			err = errors.Join(err, k.offerConfigReplica(ctx, v))
		}
		next := min(keeperIdle, cmp.Or(k.hosts.cfg.Settings.RebuildAfter, keeperIdle))
		if err != nil || pending || !without.IsZero() {
			next = keeperRetry
		}
		if err != nil && ctx.Err() == nil {
			k.hosts.cfg.Log.Warn("could not create or delete a metadata replica; retrying", "error", err)
		}
		if !retry.Wait(ctx, k.wake, next) {
			return
		}
	}
}

// createFounders creates this node's first replicas of the metadata groups. The controller creates all later ones.
func (k *Keeper) createFounders(ctx context.Context, v *cluster.View) error {
	var errs []error
	for _, id := range slices.Sorted(maps.Keys(v.Groups)) {
		g := v.Groups[id]
		for _, r := range g.Replicas {
			d := k.hosts.drive(r.Drive)
			if id == 0 || d == nil || d.damaged || r.Retired || host.ReplicaIncarnation(r.ID) != d.folder.Incarnation {
				continue
			}
			if hasReplica(g.Founders, r.ID) && !d.used(id, r.ID) {
				errs = append(errs, d.create(ctx, id, r.ID, g.Founders))
			}
		}
	}
	return errors.Join(errs...)
}

// offerConfigReplica creates an empty replica of group 0 on a node that was started without the drive that holds its own. The
// controller finds the empty replica and adds it to the group.
func (k *Keeper) offerConfigReplica(ctx context.Context, v *cluster.View) error {
	for _, d := range k.hosts.drives() {
		f := d.folder
		id := host.ReplicaID(f.Drive, f.Incarnation)
		if mapped := v.Drives[f.Drive]; mapped != nil && mapped.Incarnation == f.Incarnation {
			if mapped.State != cluster.DriveActive {
				continue
			}
			id = host.ReplicaIDAt(f.Drive, f.Incarnation, mapped.Generation)
		}
		if g := v.Groups[0]; !d.damaged && !d.used(0, id) && (g == nil || !hasReplica(g.Replicas, id)) {
			return d.create(ctx, 0, id, nil)
		}
	}
	return nil
}

// dropRemoved deletes the replicas that have left their groups. pending means that an unlisted replica remains.
func (k *Keeper) dropRemoved(ctx context.Context, v *cluster.View, now time.Time) (pending bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, replicaTimeout)
	defer cancel()
	var errs []error
	empty := map[replicaKey]time.Time{}
	for _, d := range k.hosts.drives() {
		for _, s := range d.Status() {
			g := v.Groups[s.Group]
			if s.Cause == host.StopStoreFailed || g == nil || hasReplica(g.Replicas, s.Replica) {
				continue
			}
			leader := func() (host.GroupStatus, error) { return k.changer.Status(ctx, s.Group) }
			drop := left(v, &s, leader)
			key := replicaKey{s.Group, s.Replica}
			if !drop && s.Group != 0 && s.Applied == 0 {
				// A learner that was removed before it received anything never hears of that.
				empty[key] = cmp.Or(k.emptySince[key], now)
				drop = now.Sub(empty[key]) >= emptyGrace && unknownToLeader(&s, leader)
			}
			if drop {
				errs = append(errs, d.DestroyReplica(ctx, s.Group, s.Replica))
			}
			pending = pending || !drop
		}
	}
	k.emptySince = empty
	return pending, errors.Join(errs...)
}

// left reports whether a replica was removed from its group. A running replica that has applied nothing is about to be added. A
// replica that was offline or stopped at its removal does not know of it, so the group's leader is asked. The leader's answer
// counts only if it has applied as much as the replica, and therefore the entry that added the replica.
func left(v *cluster.View, s *host.GroupStatus, leader func() (host.GroupStatus, error)) bool {
	g := v.Groups[s.Group]
	empty := s.Applied == 0 || len(s.Members) == 0
	if (empty && s.Stopped == "") || g == nil || hasReplica(g.Replicas, s.Replica) {
		return false
	}
	if !empty && !member(s, s.Replica) {
		return true
	}
	return unknownToLeader(s, leader)
}

func unknownToLeader(s *host.GroupStatus, leader func() (host.GroupStatus, error)) bool {
	at, err := leader()
	return err == nil && at.Leader == at.Replica && at.Applied >= s.Applied && len(at.Members) > 0 && !member(&at, s.Replica)
}

func member(s *host.GroupStatus, id uint64) bool {
	return slices.ContainsFunc(s.Members, func(m host.Member) bool { return m.Replica == id })
}

// memberNodes lists the nodes that may have a replica of g, starting with self.
func memberNodes(v *cluster.View, self ident.Node, g ident.Group) []ident.Node {
	nodes := []ident.Node{self}
	if group := v.Groups[g]; group != nil && g != 0 {
		for _, r := range group.Replicas {
			if !slices.Contains(nodes, r.Node) {
				nodes = append(nodes, r.Node)
			}
		}
		return nodes
	}
	for _, id := range slices.Sorted(maps.Keys(v.Nodes)) {
		if id != self && !v.Nodes[id].Removed {
			nodes = append(nodes, id)
		}
	}
	return nodes
}
