package control

import (
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/repair"
)

func TestANodeIsDrainedAndThenRemoved(t *testing.T) {
	c := newCluster(t, 5, 2)
	remove := onNodes(admin.LayoutRemove, "n5")
	c.refuses(remove, oerr.PreconditionFailed, "placement group slots", "First run: objstore admin node drain n5")
	c.accepts(onNodes(admin.LayoutDrain, "5", "n5"), "Draining node n5.")
	c.accepts(onNodes(admin.LayoutDrain, "n5"), "already started")
	c.reports(admin.RebalanceMoving, "slots to drain")
	c.refuses(remove, oerr.PreconditionFailed, "placement group slots", "Wait")

	c.startMoves()
	c.reports(admin.RebalanceMoving)
	remove.AbandonShards = true // does not apply to drives that work
	c.refuses(remove, oerr.PreconditionFailed, "unfinished moves", "Wait")

	c.moveShards()
	if r := c.reports(admin.RebalanceMoving, "metadata replicas left"); r.Draining[0].Drained && r.Draining[1].Drained {
		t.Error("drives with metadata replicas count as drained")
	}
	c.refuses(remove, oerr.PreconditionFailed, "metadata replicas", "Wait")

	c.dropReplicas()
	c.reports(admin.RebalanceIdle, "Next: objstore admin node remove n5", "drained")
	c.deps.Self = 5
	c.refuses(remove, oerr.Unavailable, "--endpoint http://10.0.0.1:9001")
	c.deps.Self = 1
	c.accepts(remove, "Removed node n5.")
	c.accepts(remove, "already removed")
	c.reports(admin.RebalanceIdle, actionNone)
	c.refuses(onNodes(admin.LayoutActivate, "n5"), oerr.InvalidArgument, "was removed")
	c.deps.Self = 5
	c.refuses(admin.LayoutRequest{Op: admin.LayoutPause}, oerr.Unavailable, "ask another node")
}

func TestADriveIsDrainedAndThenRemoved(t *testing.T) {
	c := newCluster(t, 4, 2)
	c.refuses(onDrives(admin.LayoutRemove, 4), oerr.PreconditionFailed, "First run: objstore admin drive drain 4")
	c.accepts(onDrives(admin.LayoutDrain, 4), "Draining drive 4 (n2).")
	c.moveShards()
	c.dropReplicas()
	c.reports(admin.RebalanceIdle, "objstore admin drive remove 4")
	c.accepts(onDrives(admin.LayoutRemove, 4), "Take /data/1 off the command line of node n2")
	if d := c.View().Drives[4]; d.State != cluster.DriveRemoved {
		t.Errorf("the drive is %s", d.State)
	}
	c.refuses(onDrives(admin.LayoutRemove, 3), oerr.PreconditionFailed, "last drive")
}

func TestAnUnsafeDrainIsRefused(t *testing.T) {
	drain := onNodes(admin.LayoutDrain, "n2")
	newCluster(t, 4, 1).refuses(drain, oerr.PreconditionFailed, "cannot drain node n2: profile 2+2 needs 4 nodes, but 3 would remain. Add a node first")
	newCluster(t, 1, 4).refuses(onDrives(admin.LayoutDrain, 2), oerr.PreconditionFailed, "needs 4 drives, but 3 would remain")

	c := newCluster(t, 5, 1)
	c.down[3] = true
	c.refuses(drain, oerr.PreconditionFailed, "3 would remain", "drive 3 (n3)")

	c = newCluster(t, 5, 1)
	c.used = capacity / 10 * 9
	c.refuses(drain, oerr.PreconditionFailed, "lack space")

	c = newCluster(t, 9, 1)
	c.down[2] = true
	c.down[3] = true
	c.down[4] = true
	c.refuses(drain, oerr.PreconditionFailed, "cannot be read without drives 2 (n2), 3 (n3) and 4 (n4)")

	newClusterAt(t, format.Newest, erasure.Profile{K: 1, M: 1}, 3, 1).refuses(drain, oerr.PreconditionFailed, "metadata needs 3 nodes")
}

func TestOfTwoConcurrentDrainsOnlyTheSafeOneStarts(t *testing.T) {
	c := newCluster(t, 5, 1)
	c.beforeExec = func(*cluster.Command) error {
		c.beforeExec = nil
		c.accepts(onNodes(admin.LayoutDrain, "n4"))
		return nil
	}
	_, err := c.ChangeLayout(t.Context(), onNodes(admin.LayoutDrain, "n5"))
	if mode := c.View().Drives[5].Mode; !oerr.Is(err, oerr.PreconditionFailed) || mode != cluster.ModeIn {
		t.Errorf("the second drain got %v, and its drive has mode %s", err, mode)
	}
}

func TestADrainGivesUpIfTheMapKeepsChanging(t *testing.T) {
	c, attempts := newCluster(t, 5, 1), 0
	c.beforeExec = func(*cluster.Command) error {
		attempts++
		return oerr.Errorf("test", oerr.StaleEpoch, "stale")
	}
	c.refuses(onNodes(admin.LayoutDrain, "n5"), oerr.Busy, "run the command again")
	if attempts != maxAttempts {
		t.Errorf("%d attempts", attempts)
	}
}

func TestADeadNodeIsRemovedAfterItsRebuildOrWithItsShardsAbandoned(t *testing.T) {
	for _, abandon := range []bool{false, true} {
		c, remove := newCluster(t, 6, 1), onNodes(admin.LayoutRemove, "n6")
		remove.AbandonShards = true
		c.markOut(6)
		c.dropReplicas()
		c.refuses(remove, oerr.PreconditionFailed, "placement group slots")
		c.startMoves()
		c.refuses(onNodes(admin.LayoutRemove, "n6"), oerr.PreconditionFailed, "--abandon-shards", "lost permanently")
		if abandon {
			c.accepts(remove, "Gave up its shards")
			c.reports(admin.RebalanceMoving, "slots to rebuild")
			continue
		}
		c.moveShards()
		c.reports(admin.RebalanceIdle, "If the drive will not return, run: objstore admin node remove n6")
		c.accepts(onNodes(admin.LayoutRemove, "n6"), "Removed node n6.")
	}
}

func TestTheMessagesLeadToTheRemovalOfADeadNodeThatStillVotes(t *testing.T) {
	c, remove := newCluster(t, 5, 1), onNodes(admin.LayoutRemove, "n5")
	c.markOut(5)
	c.moveShards() // the five voters of each group stay, because no node is spare
	c.reports(admin.RebalanceIdle, "run: objstore admin node drain n5, and then: objstore admin node remove n5")
	c.refuses(remove, oerr.PreconditionFailed, "metadata replicas", "First run: objstore admin node drain n5")
	c.accepts(onNodes(admin.LayoutDrain, "n5"), "Draining node n5.")
	c.reports(admin.RebalanceMoving, "metadata replicas left")
	c.dropReplicas()
	c.accepts(remove, "Removed node n5.")
}

func TestCancelEndsADrainThatHasOnlyReplicasLeft(t *testing.T) {
	c := newCluster(t, 5, 1)
	c.accepts(onNodes(admin.LayoutDrain, "n5"))
	c.moveShards()
	c.accepts(admin.LayoutRequest{Op: admin.LayoutCancel}, "Cancelled the drain of drive 5 (n5)")
	c.reports(admin.RebalanceMoving, "slots to balance")
}

func TestPauseAndCancelTellWhatTheyDo(t *testing.T) {
	c := newCluster(t, 5, 1)
	pause := admin.LayoutRequest{Op: admin.LayoutPause}
	resume := admin.LayoutRequest{Op: admin.LayoutResume}
	cancel := admin.LayoutRequest{Op: admin.LayoutCancel}
	c.accepts(resume, "Nothing to resume")
	c.accepts(cancel, "Nothing to cancel")
	c.accepts(pause, "never stops a rebuild")
	c.reports(admin.RebalanceIdle, "paused")
	c.accepts(onNodes(admin.LayoutDrain, "n5"), "Moves are paused", "rebalance resume")
	c.reports(admin.RebalancePaused)
	c.accepts(resume, "Resumed")
	c.startMoves()
	c.accepts(pause)
	c.reports(admin.RebalancePaused)
	c.accepts(cancel, "Cancelled the drain of drive 5 (n5)", "Reversing", "The pause has ended")
	c.reports(admin.RebalanceMoving, "slots to revert")
	c.moveShards()
	c.reports(admin.RebalanceIdle, actionNone)

	c.accepts(pause)
	c.join("n6", 1)
	c.accepts(cancel, "Cancelled balancing", "stays off")
	c.reports(admin.RebalanceIdle, "off since a cancel")
	c.accepts(onNodes(admin.LayoutActivate, "n6"), "It is on again")
	c.reports(admin.RebalanceMoving, "slots to balance")

	c.accepts(pause)
	c.markOut(2)
	c.startMoves()
	c.accepts(pause, "goes on")
	c.reports(admin.RebalanceMoving, "slots to rebuild")
}

func TestStandbyNodesGetDataOnlyWhenActivated(t *testing.T) {
	c := newClusterAt(t, format.Oldest, erasure.Profile{K: 2, M: 2}, 4, 1)
	c.join("late", 1)
	c.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	c.reports(admin.RebalanceIdle, "objstore admin node activate late")
	c.accepts(onNodes(admin.LayoutActivate, "late"), "Activated node late.")
	c.reports(admin.RebalanceMoving, "slots to balance")
}

func TestBadRequestsChangeNothing(t *testing.T) {
	c := newCluster(t, 5, 1)
	c.join("2", 1)
	for want, req := range map[string]admin.LayoutRequest{
		`no node has the name or number "n9"`: onNodes(admin.LayoutMaintenanceOn, "n1", "n9"),
		"node 2 (n2) or node 6 (2)":           onNodes(admin.LayoutDrain, "2"),
		"there is no drive 99":                onDrives(admin.LayoutActivate, 99),
		"at least one":                        {Op: admin.LayoutDrain},
		"one node or one drive":               onNodes(admin.LayoutRemove, "n4", "n5"),
		"some nodes or all nodes":             onDrives(admin.LayoutMaintenanceOn, 1),
		"op: invalid value":                   {Op: "shuffle"},
		"invalid profile":                     {Op: admin.LayoutSetProfile, Profile: "4"},
	} {
		c.refuses(req, oerr.InvalidArgument, want)
	}
}

func TestANewProfileIsCheckedAndSurvivesAnInterruption(t *testing.T) {
	c := newCluster(t, 6, 12)
	set := func(profile string) admin.LayoutRequest {
		return admin.LayoutRequest{Op: admin.LayoutSetProfile, Profile: profile}
	}
	c.refuses(set("5+2"), oerr.PreconditionFailed, "needs 7")
	c.refuses(set("4+0"), oerr.PreconditionFailed, "no parity")
	old, commands := len(c.View().PGs), 0
	c.beforeExec = func(*cluster.Command) error {
		commands++
		if commands == 2 {
			return oerr.Errorf("test", oerr.Unavailable, "no quorum")
		}
		return nil
	}
	if _, err := c.ChangeLayout(t.Context(), set("4+2")); err == nil || c.View().Profile.K != 2 || len(c.View().PGs) == old {
		t.Fatalf("the interrupted change got %v, and left profile %s with %d placement groups", err, c.View().Profile, len(c.View().PGs))
	}
	c.accepts(set(" 4 + 2"), "New objects now use profile 4+2", "objstore admin profile retire 2+2", "loss of any 2 nodes")
	c.accepts(set("4+2"), "already")
	total := len(c.View().PGs)

	c.moveShards() // the first part of an interrupted set is uneven
	c.reports(admin.RebalanceIdle, "not counted yet")
	c.progress = repair.MoveProgress{Counted: true, Profiles: []repair.ProfileUsage{{Profile: erasure.Profile{K: 2, M: 2}, Bytes: 5 << 20}}}
	c.reports(admin.RebalanceIdle, "0 B, the default", "5.0 MiB, older objects only")
	c.accepts(set("2+2"))
	if len(c.View().PGs) != total {
		t.Error("going back to a profile added placement groups")
	}
}

func FuzzParseProfile(f *testing.F) {
	for _, text := range []string{"4+2", " 8 + 4 ", "0+1", "255+255", "4+2+1", "+"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		p, err := parseProfile(text)
		if again, _ := parseProfile(p.String()); err == nil && (again != p || p.K == 0 || p.N() > erasure.MaxShards) {
			t.Errorf("%q was read as %s", text, p)
		}
	})
}

func TestRemovingTheFirstNodeWarnsOfItsRootKey(t *testing.T) {
	c := newCluster(t, 5, 1)
	c.deps.Self = 2
	c.apply(cluster.Command{Op: cluster.OpSetReplicas, Group: 0, Replicas: c.View().Groups[1].Replicas})
	c.accepts(onNodes(admin.LayoutDrain, "n1"))
	c.moveShards()
	c.dropReplicas()
	c.accepts(onNodes(admin.LayoutRemove, "n1"), "credentials.json")
}
