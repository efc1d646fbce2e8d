package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	reconcileEvery = 500 * time.Millisecond // at most; a new view is acted on at once
	balanceEvery   = 20 * time.Second       // between two moves of leadership that only spread the load
	quitEvery      = time.Second            // between two looks whether a drive leads that should not
	dutyInterval   = 250 * time.Millisecond // of the group-0 leader: one membership change each
	countEvery     = 10 * time.Second       // of repair rows, for the metrics
)

// startDuties starts what runs in the background for as long as the node does.
func (n *node) startDuties(ctx context.Context) error {
	s := n.cfg.Settings
	c, err := cluster.NewController(cluster.ControllerConfig{BucketDeps: n.bucketDeps(), Replicas: changer{n}, Lister: changer{n},
		Leading:    n.replicas.leadsZero,
		Alive:      n.alive,
		OnEvent:    n.clusterEvent,
		GroupCount: s.MetaGroups, Interval: dutyInterval})
	if err != nil {
		return err
	}
	if err := n.exportSources(); err != nil {
		return err
	}
	n.background(ctx, n.reconcile)
	n.background(ctx, func(ctx context.Context) {
		if err := c.Run(ctx); err != nil && ctx.Err() == nil {
			n.fatal(err)
		}
	})
	n.background(ctx, n.repair.Run)
	n.background(ctx, n.balance)
	n.background(ctx, n.countRows)
	n.background(ctx, n.watchRoom)
	n.background(ctx, n.fabric.Run)
	n.refill(ctx)
	return nil
}

// reconcile makes the replicas that the map gives this node, keeps the drives' epochs, and shows the banner once.
func (n *node) reconcile(ctx context.Context) {
	shown := false
	for {
		v := n.group0.View()
		for _, g := range sortedKeys(v.Groups) {
			for _, r := range v.Groups[g].Replicas {
				if d := n.folders.drive(r.Drive); r.Node != n.self || d == nil || r.ID != host.ReplicaID(r.Drive, d.Incarnation) {
					continue
				}
				if err := n.replicas.ensure(ctx, g, r.ID, r.Drive, v.Groups[g].Founders); err != nil && ctx.Err() == nil {
					n.cfg.Log.Error("could not create a metadata replica", "group", g, "drive", r.Drive, "error", err)
				}
			}
		}
		if err := n.replicas.drop(ctx, v, changer{n}.Status); err != nil && ctx.Err() == nil {
			n.cfg.Log.Warn("could not delete a metadata replica that left its group; retrying", "error", err)
		}
		n.followDrives(ctx, v)
		if v.Formed && !shown {
			shown = true
			n.showFormed(v)
		}
		timer := time.NewTimer(reconcileEvery)
		select {
		case <-ctx.Done():
			timer.Stop()
			return
		case <-n.ready.changed:
			timer.Stop()
		case <-timer.C:
			if v == n.group0.View() && !pauseUntil(ctx, n.ready.changed, time.Minute) {
				return
			}
		}
	}
}

// followDrives tells the store what group 0 says of this node's drives: the oldest map that still places shards right,
// and which drives are fenced.
func (n *node) followDrives(ctx context.Context, v *cluster.View) {
	for _, d := range n.folders.drives {
		var epoch uint64
		for i := range v.PGs {
			if slices.Contains(v.PGs[i].Drives, d.Drive) {
				epoch = max(epoch, v.PGs[i].Epoch)
			}
		}
		err := n.store.SetMinEpoch(d.Drive, epoch)
		if err == nil {
			err = n.followFence(ctx, &d)
		}
		if err != nil {
			n.cfg.Log.Error("could not apply the cluster map to a drive", "drive", d.Drive, "error", err)
		}
	}
}

// fencedIn says whether group 0 has a drive as fenced. A view may be older than the folder, and tell of the drive before it.
func fencedIn(v *cluster.View, d *drive) bool {
	cd := v.Drives[d.Drive]
	return cd != nil && cd.State == cluster.DriveFenced && cd.Incarnation == d.Incarnation
}

// pauseUntil waits for a signal or the time; false when ctx ended.
func pauseUntil(ctx context.Context, signal <-chan struct{}, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-signal:
	case <-t.C:
	}
	return true
}

// balance hands leadership of a group to its preferred replica when that has caught up again, one group at a time, so
// that the load spreads after a node was away. A drive that is not active leads nothing for which there is another: it may refuse
// all writes, and its replicas stay where no drive is free for them.
func (n *node) balance(ctx context.Context) {
	var spread time.Time // when one was handed over last for the load's sake
	for pause(ctx, quitEvery) {
		v, due := n.group0.View(), time.Since(spread) >= balanceEvery
		for _, h := range n.replicas.hosts() {
			for _, s := range h.Status() {
				to, quit := heir(v, &s, n.alive)
				if to == 0 || !quit && !due {
					continue
				}
				tctx, cancel := context.WithTimeout(ctx, 2*time.Second)
				err := h.TransferLeadership(tctx, s.Group, to)
				cancel()
				if !quit && err == nil {
					due, spread = false, time.Now()
				}
			}
		}
	}
}

// heir is the replica that a group led here is to be handed to, 0 if it stays. quit: because this one is of no use.
func heir(v *cluster.View, s *host.GroupStatus, alive func(ident.Node) bool) (to uint64, quit bool) {
	g := v.Groups[s.Group]
	if s.Group == 0 || s.Leader != s.Replica || g == nil || len(g.Replicas) == 0 {
		return 0, false
	}
	if !activeReplica(v, s.Replica) {
		return successor(v, s), true
	}
	r := g.Replicas[0]
	if r.ID == s.Replica || r.Learner || !alive(r.Node) || !activeReplica(v, r.ID) || s.Progress[r.ID]+16 < s.Commit {
		return 0, false
	}
	return r.ID, false
}

// successor is the voter that can take over best from the leader whose status s is: one that answers, is on an active drive, and is
// furthest. 0: there is none.
func successor(v *cluster.View, s *host.GroupStatus) uint64 {
	best := uint64(0)
	for _, m := range s.Members {
		if m.Replica == s.Replica || m.Learner || slices.Contains(s.Silent, m.Replica) || !activeReplica(v, m.Replica) {
			continue
		}
		if best == 0 || s.Progress[m.Replica] > s.Progress[best] {
			best = m.Replica
		}
	}
	return best
}

// activeReplica reports whether a replica's drive is active, and still the one that it was made on.
func activeReplica(v *cluster.View, id uint64) bool {
	d := v.Drives[ident.Drive(id>>32)]
	return d != nil && d.State == cluster.DriveActive && host.ReplicaID(d.ID, d.Incarnation) == id
}

// countRows keeps the repair gauges.
func (n *node) countRows(ctx context.Context) {
	for pause(ctx, countEvery) {
		var pending, lost int64
		for _, g := range n.replicas.leads(n.self) {
			qctx, cancel := context.WithTimeout(ctx, statusTimeout)
			a, err := n.router.GroupQuery(qctx, g, &metadata.Query{Op: metadata.QueryRepairCount})
			cancel()
			if err == nil {
				pending, lost = pending+a.Pending, lost+a.Lost
			}
		}
		n.pending.Store(pending)
		n.lost.Store(lost)
	}
}

func (n *node) clusterEvent(e cluster.Event) {
	n.metrics.Event("controller_" + e.Duty)
	if e.Err != nil {
		n.cfg.Log.Debug("cluster maintenance task failed; retrying", "duty", e.Duty, "detail", e.Detail, "error", e.Err)
		return
	}
	n.cfg.Log.Info("cluster maintenance task finished", "duty", e.Duty, "detail", e.Detail)
}

// showSettings prints the table when the node begins, and later what is not as it is by default: a start that was refused
// prints none, and a log of many starts is not full of tables.
func (n *node) showSettings() error {
	if n.folders.fresh {
		return n.cfg.Settings.WriteTable(n.cfg.Out)
	}
	return n.cfg.Settings.WriteChanged(n.cfg.Out)
}

// showRoot prints the root credential of a cluster that was just made, once.
func (n *node) showRoot() {
	r := n.folders.root
	fmt.Fprintf(n.cfg.Out, "root access key: %s\nroot secret key: %s\nsaved in %s/%s (mode 0600); they are not shown again\n",
		r.AccessKey, r.Secret, n.folders.drives[0].dir, credentialsFile)
}

// showFormed prints what this cluster survives.
func (n *node) showFormed(v *cluster.View) {
	nodes, drives := 0, 0 // that are there: numbers are not given out twice
	for _, nd := range v.Nodes {
		if !nd.Removed {
			nodes++
		}
	}
	for _, d := range v.Drives {
		if d.State != cluster.DriveRemoved {
			drives++
		}
	}
	fmt.Fprintf(n.cfg.Out, "cluster %s: %s, %s, profile %s\n%s\nS3 on %s, admin on %s, internode on %s\n", v.ClusterID, plural(nodes, "node"),
		plural(drives, "drive"), v.Profile, strings.Join(cluster.Describe(cluster.ArithmeticOf(v)), "\n"), n.me.S3, n.me.Admin, n.me.Internode)
	for _, line := range idleNodes(v) {
		fmt.Fprintln(n.cfg.Out, "note: "+line)
	}
}

// shardBytes are this node's shard bytes by transport, as the metrics have them.
func (n *node) shardBytes() map[string]int64 {
	out := map[string]int64{}
	families, err := n.registry.Gather()
	if err != nil {
		return out
	}
	for _, f := range families {
		if f.GetName() != "objstore_shard_bytes_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			for _, l := range m.GetLabel() {
				if l.GetName() == "transport" {
					out[l.GetValue()] += int64(m.GetCounter().GetValue())
				}
			}
		}
	}
	return out
}

// alive is a hint: false only when gossip says that the node is gone.
func (n *node) alive(id ident.Node) bool {
	alive, known := n.liveness(id)
	return alive || !known
}
