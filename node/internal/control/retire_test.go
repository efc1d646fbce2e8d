package control

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
	"objstore/repair"
)

func onProfile(op, profile string) admin.LayoutRequest {
	return admin.LayoutRequest{Op: op, Profile: profile}
}

// withOlderProfile returns a cluster that stored 4 GiB as k+m before it got another default.
func withOlderProfile(t *testing.T, nodes int, k, m uint8, next string) *testCluster {
	old := erasure.Profile{K: k, M: m}
	c := newClusterAt(t, format.Newest, old, nodes, 1)
	c.apply(cluster.Command{Op: cluster.OpSetReplicas, Replicas: c.View().Groups[1].Replicas})
	c.accepts(onProfile(admin.LayoutSetProfile, next))
	c.progress = repair.MoveProgress{Counted: true, Profiles: []repair.ProfileUsage{{Profile: old, Bytes: 4 << 30}}}
	return c
}

func (c *testCluster) finishRetirement() {
	v := c.View()
	for _, g := range metadataGroups(v) {
		c.apply(cluster.Command{Op: cluster.OpFinishRetirement, Group: g, Profile: v.Retirements[0].Profile, Epoch: v.Retirements[0].Epoch})
	}
}

func TestARetirementCanBeRepeatedPausedAndCancelled(t *testing.T) {
	c := withOlderProfile(t, 6, 4, 2, "2+2")
	c.moveShards()
	retire, cancel := onProfile(admin.LayoutRetireProfile, " 4 + 2"), onProfile(admin.LayoutReopenProfile, "4+2")
	set := onProfile(admin.LayoutSetProfile, "4+2")
	c.accepts(cancel, "Nothing to cancel")
	c.accepts(retire, "Retiring profile 4+2", "rebalance pause")
	c.accepts(retire, "already started")
	c.refuses(set, oerr.PreconditionFailed, "profile retire 4+2 --cancel")
	c.progress.Reencoding = repair.ReencodeProgress{DoneBytes: 1 << 30, BytesPerSecond: 1 << 30}
	c.reports(admin.RebalanceMoving, "1.0 GiB re-encoded, 4.0 GiB left", "ETA 4s", "being retired")
	c.contains(c.assess(t.Context(), c.View()).Health.Summary, []string{"profile 4+2 is being retired"})
	c.progress.Reencoding = repair.ReencodeProgress{Waiting: []string{"no space"}}
	c.reports(admin.RebalanceWaiting, "no space")
	c.progress.Reencoding = repair.ReencodeProgress{Unreadable: 2}
	c.reports(admin.RebalanceBlocked, "objstore admin lost")
	c.accepts(admin.LayoutRequest{Op: admin.LayoutPause})
	c.reports(admin.RebalancePaused, "rebalance resume")
	c.accepts(admin.LayoutRequest{Op: admin.LayoutCancel}, "retirement of profile 4+2 goes on")
	c.accepts(cancel, "Cancelled")
	c.reports(admin.RebalanceIdle, "older objects only")

	c.accepts(retire)
	c.finishRetirement()
	c.accepts(retire, "already retired")
	c.moveShards()
	if r := c.reports(admin.RebalanceIdle); len(r.Profiles) != 1 {
		t.Errorf("a retired profile is listed: %+v", r.Profiles)
	}
	c.accepts(set, "now use profile 4+2")
	if r := c.assess(t.Context(), c.View()).Redundancy; *r != (admin.Redundancy{}) {
		t.Errorf("the retired placement groups of the default profile count: %+v", r)
	}
}

func TestARefusedRetirementNamesTheFix(t *testing.T) {
	c := withOlderProfile(t, 4, 1, 0, "2+2")
	c.refuses(onProfile(admin.LayoutRetireProfile, "two"), oerr.InvalidArgument, "K+M")
	for profile, fix := range map[string]string{"2+2": "profile set", "3+1": "has no profile 3+1"} {
		c.refuses(onProfile(admin.LayoutRetireProfile, profile), oerr.PreconditionFailed, fix)
	}
	c.apply(cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRecovery: "open"}})
	c.refuses(onProfile(admin.LayoutRetireProfile, "1+0"), oerr.PreconditionFailed, "recovery finish")
}

func TestTheDryRunWarnsOfLessProtectionAndTooLittleSpace(t *testing.T) {
	for _, tc := range []struct {
		next         string
		used, needed uint64
		warning      string
	}{{"2+2", 0, 8 << 30, ""}, {"4+1", 0, 5 << 30, "protection drops"},
		{"2+2", capacity / 100 * 85, 8 << 30, ""}, {"2+2", capacity / 100 * 91, 8 << 30, "90% full"}} {
		c := withOlderProfile(t, 6, 4, 2, tc.next)
		c.used = tc.used
		plan, err := c.RetirementPlan(t.Context(), "4+2")
		warnings := strings.Join(plan.Warnings, "")
		if err != nil || plan.NeededBytes != tc.needed || plan.ReleasedBytes != 6<<30 || len(c.View().Retirements) > 0 ||
			(warnings == "") != (tc.warning == "") || !strings.Contains(warnings, tc.warning) {
			t.Errorf("%+v: got %+v, %v", tc, plan, err)
		}
		c.accepts(onProfile(admin.LayoutRetireProfile, "4+2"), tc.warning)
	}
}

func TestAProfileIsWeakerIfItsShardsShareNodes(t *testing.T) {
	for nodes, want := range map[int]bool{1: false, 4: true, 8: false} {
		v := newCluster(t, nodes, 4).View()
		if got := condition.Weaker(v, erasure.Profile{K: 6, M: 2}, v.Profile); got != want {
			t.Errorf("6+2 is weaker than 2+2 on %d nodes: %t", nodes, got)
		}
	}
}

func TestAProfileStopsCountingOnlyWhenEveryGroupSaysThatItIsEmpty(t *testing.T) {
	for name, blobs := range map[string]blobIndex{"data": {}, "unknown": {empty: true, mute: 3}, "empty": {empty: true}} {
		c := withOlderProfile(t, 5, 1, 0, "2+2")
		c.blobs, c.down[5] = blobs, true
		c.progress.Profiles = nil // an old count
		health := c.assess(t.Context(), c.View()).Health
		_, drain := c.ChangeLayout(t.Context(), onNodes(admin.LayoutDrain, "n5"))
		for what, counts := range map[string]bool{"status": health.Status == admin.HealthCritical, "finding": strings.Contains(health.Summary, "1+0"),
			"drain": drain != nil, "replace": c.CanReplace(t.Context(), c.View(), 5, false) != nil, "probe": c.probeCluster(t.Context(), true) != nil} {
			if counts == (name == "empty") {
				t.Errorf("%s: the profile counts for %s: %t; %s", name, what, counts, health.Summary)
			}
		}
	}
}

func TestAnEmptyProfileIsRetiredOnlyIfItIsInTheWay(t *testing.T) {
	c := withOlderProfile(t, 4, 2, 2, "2+1")
	c.refuses(onNodes(admin.LayoutDrain, "n4"), oerr.PreconditionFailed, "profile 2+2 needs 4 nodes", "profile retire 2+2")
	c.blobs.empty = true
	c.refuses(onNodes(admin.LayoutDrain, "n3", "n4"), oerr.PreconditionFailed, "profile 2+1 needs 3 nodes")
	c.accepts(onNodes(admin.LayoutDrain, "n4"), "Profile 2+2 holds no data")
	if len(c.View().Retirements) != 1 {
		t.Error("the drain did not retire the profile")
	}

	c = withOlderProfile(t, 5, 3, 2, "4+1")
	c.blobs.empty = true
	c.markOut(5)
	c.moveShards()
	if len(c.View().Retirements) > 0 {
		t.Error("a profile was retired, although the default holds the rebuild too")
	}

	c = withOlderProfile(t, 5, 2, 2, "2+1")
	c.blobs.empty = true
	c.accepts(onNodes(admin.LayoutDrain, "n5"))
	c.moveShards()
	c.markOut(4)
	for _, empty := range []bool{false, true} {
		c.blobs.empty = empty
		c.moveShards()
		if (len(c.View().Retirements) > 0) != empty {
			t.Errorf("a held rebuild, empty %t: retirements %v", empty, c.View().Retirements)
		}
	}
}

func TestAbandoningOverrulesOnlyTheNeedForShards(t *testing.T) {
	c := withOlderProfile(t, 4, 1, 0, "2+2")
	want := func(err error, text string) {
		t.Helper()
		if (err == nil) != (text == "") || (err != nil && !strings.Contains(oerr.Message(err), text)) {
			t.Errorf("got %v, want %q", err, text)
		}
	}
	node := func(abandon bool) error { return c.CanReplace(t.Context(), c.View(), 4, abandon) }
	drive := func(abandon bool) error { return c.CanReplaceDrive(t.Context(), c.View(), 4, abandon) }
	want(node(true), "still answers")
	want(drive(true), "can still be read")
	c.down[4] = true
	want(node(false), "objstore cluster token --replace n4 --abandon-shards")
	want(drive(false), "--abandon-shards")
	want(node(true), "")
	want(drive(true), "")
	c.down[3] = true
	want(node(true), "not a majority")
	want(drive(true), "not a majority")

}
