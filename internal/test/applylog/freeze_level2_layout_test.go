package applylog

import (
	"slices"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/metadata/host"
)

func (l clusterLog) view() *cluster.View {
	v, err := cluster.LoadView(l.replica.rows)
	check(l.t, err)
	return v
}

func raise(level uint32, lastNode ident.Node) cluster.Command {
	return cluster.Command{Op: cluster.OpRaiseFormat, Format: level, LastNode: lastNode}
}

// formLevel2 is form for a cluster that starts at level 2.
func (l clusterLog) formLevel2(nodes, drives int) {
	l.ok(initCluster(nodes), raise(2, 0))
	for n := range nodes {
		l.join(n+1, drives)
	}
	l.ok(cluster.Command{Op: cluster.OpForm})
}

// formWithSpares forms four nodes, and adds empty ones up to a number. Node n has drive n.
func (l clusterLog) formWithSpares(last int) {
	l.formLevel2(4, 1)
	for n := 5; n <= last; n++ {
		l.join(n, 1)
	}
}

func (l clusterLog) raiseFormat() {
	l.form(4, 1)
	l.join(5, 1) // holds nothing, so it goes on standby
	l.ok(driveState(cluster.Drive{ID: 1, Incarnation: 1, State: cluster.DriveFenced}), raise(1, 0))
	l.refused(retire(1, 1), cluster.Command{Op: cluster.OpCancelMoves}, createUser("early", 1), raise(0, 0), raise(2, 4))
	l.ok(raise(2, 5), raise(2, 0), raise(1, 0), addToken(6, 0))
	l.ok(driveState(cluster.Drive{ID: 2, Incarnation: 1, State: cluster.DriveFenced}))
	joiner := addNode(6)
	joiner.Format = 1
	l.refused(joiner)
	joiner.Format = 2
	l.ok(joiner)
}

func retire(drive ident.Drive, incarnation ident.Incarnation, lost ...cluster.RetiredReplica) cluster.Command {
	return cluster.Command{Op: cluster.OpRetireReplicas, Drive: &cluster.Drive{ID: drive, Incarnation: incarnation}, Retire: lost}
}

func (l clusterLog) retire() {
	l.formLevel2(4, 1)
	replicas := l.view().Groups[1].Replicas
	old := replicas[0]
	lost := retire(old.Drive, 1, cluster.RetiredReplica{Group: 1, ID: old.ID}, cluster.RetiredReplica{Group: 99, ID: old.ID})
	l.refused(retire(99, 1), retire(1, 2))
	l.ok(lost, lost)
	set := func(generation uint16, kept ...cluster.Replica) cluster.Command {
		fresh := cluster.Replica{ID: host.ReplicaIDAt(old.Drive, 1, generation), Node: old.Node, Drive: old.Drive}
		return cluster.Command{Op: cluster.OpSetReplicas, Group: 1, Replicas: append(slices.Clone(kept), fresh)}
	}
	l.refused(set(2, replicas...))
	l.ok(set(1, replicas...), set(1, replicas[2:]...))
	l.ok(retire(old.Drive, 1, cluster.RetiredReplica{Group: 2, ID: host.ReplicaIDAt(old.Drive, 1, 1)})) // never recorded
}

// move starts a move of a placement group's first slot.
func (l clusterLog) move(pg ident.PG, to ident.Drive, reason cluster.MoveReason) cluster.Command {
	v := l.view()
	return cluster.Command{Op: cluster.OpStartMoves, Epoch: v.Epoch,
		Moves: []cluster.SlotMove{{PG: pg, From: v.PGs[pg].Drives[0], To: to, Reason: reason}}}
}

func (l clusterLog) finish(pg ident.PG, group ident.Group, sweep ...ident.Drive) cluster.Command {
	return cluster.Command{Op: cluster.OpFinishMoves, Group: group, DriveIDs: sweep,
		Finished: []cluster.FinishedMove{{PG: 9999}, {PG: pg, Epoch: l.view().PGs[pg].Move(0).Epoch}}}
}

func (l clusterLog) moves() {
	l.formWithSpares(6)
	l.refused(edited(func() cluster.Command { return l.move(0, 5, cluster.MoveBalance) },
		func(c *cluster.Command) { c.Moves = nil },
		func(c *cluster.Command) { c.Epoch++ },
		func(c *cluster.Command) { c.Moves[0].PG = 9999 },
		func(c *cluster.Command) { c.Moves[0].Reason = 99 },
		func(c *cluster.Command) { c.Moves[0].From = 6 },
		func(c *cluster.Command) { c.Moves[0].To = 99 },
		func(c *cluster.Command) { c.Moves[0].To = 1 },
	)...)
	l.ok(l.move(0, 5, cluster.MoveBalance))
	l.ok(l.move(0, 6, cluster.MoveDrain))
	removeNode := updateNode(cluster.Node{ID: 5, Removed: true})
	l.refused(removeNode, driveState(cluster.Drive{ID: 5, Incarnation: 1, State: cluster.DriveRemoved}), l.finish(0, 0))
	first := l.finish(0, 1, 5)
	l.ok(first, first, driveState(cluster.Drive{ID: 6, Incarnation: 2, UUID: hexID(1)}), first) // the move starts again
	for group := 1; group < len(l.view().Groups); group++ {
		l.ok(l.finish(0, ident.Group(group)))
	}
	l.ok(removeNode)
}

func driveMode(mode cluster.DriveMode, epoch uint64, drives ...ident.Drive) cluster.Command {
	return cluster.Command{Op: cluster.OpDriveMode, Mode: mode, Epoch: epoch, DriveIDs: drives}
}

func setSetting(name, value string) cluster.Command {
	return cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{name: value}}
}

func (l clusterLog) cancelMoves() {
	l.formWithSpares(5)
	cancel := cluster.Command{Op: cluster.OpCancelMoves}
	l.ok(setSetting(cluster.SettingRebalance, cluster.RebalancePaused), cancel, driveMode(cluster.ModeDrain, 0, l.view().PGs[0].Drives[0]))
	l.ok(l.move(0, 5, cluster.MoveDrain), cancel)
	l.ok(l.move(1, 5, cluster.MoveRebuild))
	l.ok(l.move(2, 5, cluster.MoveBalance), cancel)
}

func addSource(pg ident.PG, from ident.Drive) cluster.Command {
	return cluster.Command{Op: cluster.OpAddSources, Moves: []cluster.SlotMove{{PG: pg, From: from}}}
}

func (l clusterLog) sources() {
	const last = 5 + cluster.MaxMoveSources
	l.formWithSpares(last)
	l.refused(cluster.Command{Op: cluster.OpAddSources}, addSource(9999, 5), addSource(0, 99))
	l.ok(addSource(0, l.view().PGs[0].Drives[0]), addSource(0, 5))
	for drive := ident.Drive(5); drive < last; drive++ {
		l.ok(l.move(1, drive, cluster.MoveRebuild), addSource(0, drive))
	}
	l.refused(l.move(1, last, cluster.MoveRebuild), addSource(0, last))
}

func (l clusterLog) layout() {
	option := func(op cluster.Op, n cluster.Node) cluster.Command { return cluster.Command{Op: op, Node: &n} }
	health := func(drives ...cluster.Drive) cluster.Command {
		return cluster.Command{Op: cluster.OpDriveHealth, Drives: drives}
	}
	l.ok(initCluster(2), raise(2, 0))
	l.join(1, 2)
	l.join(2, 2)
	l.refused(driveMode(cluster.ModeDrain, 0, 1), option(cluster.OpSetRack, cluster.Node{ID: 99}),
		option(cluster.OpSetRack, cluster.Node{ID: 1, Rack: "a b"}))
	l.ok(option(cluster.OpSetRack, cluster.Node{ID: 1, Rack: "r1"}), cluster.Command{Op: cluster.OpForm},
		option(cluster.OpSetRack, cluster.Node{ID: 1}), option(cluster.OpSetMaintenance, cluster.Node{ID: 1, Maintenance: true}))
	l.refused(driveMode(99, 0, 1), driveMode(cluster.ModeDrain, 99, 1), driveMode(cluster.ModeDrain, 0, 1, 99))
	l.ok(driveMode(cluster.ModeStandby, l.view().Epoch, 1, 2), driveMode(cluster.ModeStandby, 0, 1), driveMode(cluster.ModeDrain, 0, 4))
	out := func(id ident.Drive) cluster.Drive {
		return cluster.Drive{ID: id, Incarnation: 1, DownSince: startMS, Out: true}
	}
	l.ok(health(out(1), out(3), out(4), out(99)), health(cluster.Drive{ID: 3, Incarnation: 1}),
		option(cluster.OpSetMaintenance, cluster.Node{ID: 1}), driveState(cluster.Drive{ID: 4, Incarnation: 2, UUID: hexID(1)}))
}

func (l clusterLog) placementGroups() {
	l.formWithSpares(5)
	profile := erasure.Profile{K: 3, M: 2}
	add := func() cluster.Command {
		id := ident.PG(len(l.view().PGs))
		return cluster.Command{Op: cluster.OpAddPGs, PGs: []cluster.PG{
			{ID: id, Set: id, Profile: profile, Drives: []ident.Drive{1, 2, 3, 4, 5}},
			{ID: id + 1, Set: id, Profile: profile, Drives: []ident.Drive{5, 4, 3, 2, 1}},
		}}
	}
	setProfile := cluster.Command{Op: cluster.OpSetProfile, Profile: profile}
	l.refused(setProfile)
	l.refused(edited(add,
		func(c *cluster.Command) { c.Op = cluster.OpRestorePGs },
		func(c *cluster.Command) { c.PGs = nil },
		func(c *cluster.Command) { c.PGs[1].ID++ },
		func(c *cluster.Command) { c.PGs[1].Set = 0 },
		func(c *cluster.Command) { c.PGs[1].Drives[0] = 1 },
	)...)
	l.ok(add(), setProfile, setSetting(cluster.SettingRecovery, "open"), driveMode(cluster.ModeStandby, 0, 5))
	restore := add()
	l.refused(restore)
	restore.Op = cluster.OpRestorePGs
	l.ok(restore)
}
