package control

import (
	"errors"
	"fmt"
	"testing"

	"objstore/admin"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/test/must"
	"objstore/node/internal/health/condition"
)

// withoutParity returns a cluster of profile 1+0, as an earlier release may have left it.
func withoutParity(t *testing.T, nodes int) *testCluster {
	c := newClusterAt(t, format.Newest, erasure.Profile{K: 1}, nodes, 1)
	c.apply(cluster.Command{Op: cluster.OpSetReplicas, Replicas: c.View().Groups[1].Replicas})
	return c
}

// grow adds a node after the step that precedes the handing out of its token.
func (c *testCluster) grow() {
	c.t.Helper()
	must.Succeed(c.t, c.recordGrowth(c.t.Context()))
	c.join(fmt.Sprint("n", len(c.View().Nodes)+1), 1)
}

// expectProfile lets a new leader make its passes, and checks the default profile.
func (c *testCluster) expectProfile(want string) {
	c.t.Helper()
	c.startMoves()
	if v := c.View(); v.Profile.String() != want || len(v.Retirements) > 0 {
		c.t.Fatalf("the profile is %s with retirements %v, want %s and none", v.Profile, v.Retirements, want)
	}
}

func TestTheThirdNodeBringsParity(t *testing.T) {
	c := withoutParity(t, 1)
	c.grow()
	c.expectProfile("1+0")
	c.grow()
	c.expectProfile("1+2")
	c.grow()
	c.expectProfile("1+2")
}

func TestParityComesEvenIfNoLeaderSawTheSmallCluster(t *testing.T) {
	c := withoutParity(t, 1)
	c.apply(cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRebalance: cluster.RebalancePaused}})
	for range 3 {
		c.grow()
	}
	c.expectProfile("1+2")
}

func TestASingleNodeThatMovesToNewHardwareGainsNoParity(t *testing.T) {
	c := withoutParity(t, 1)
	c.grow()
	c.expectProfile("1+0")
	c.accepts(onNodes(admin.LayoutDrain, "n1"))
	c.moveShards()
	c.grow() // n1 is still a member, but holds nothing
	c.expectProfile("1+0")
}

func TestAClusterThatHadThreeNodesKeepsItsProfile(t *testing.T) {
	c := withoutParity(t, 3)
	c.expectProfile("1+0")
	c.grow()
	c.expectProfile("1+0")
}

func TestParityWaitsUntilItCanBeAdded(t *testing.T) {
	failing := func(op cluster.Op) func(*testCluster, bool) {
		return func(c *testCluster, on bool) {
			c.beforeExec = func(cmd *cluster.Command) error {
				if on && cmd.Op == op && (op != cluster.OpAddPGs || cmd.PGs[0].Profile.M > 0) {
					return errors.New("the leader has crashed")
				}
				return nil
			}
		}
	}
	for name, obstruct := range map[string]func(c *testCluster, on bool){
		"crash before the placement groups": failing(cluster.OpAddPGs),
		"crash before the profile":          failing(cluster.OpSetProfile),
		"node down":                         func(c *testCluster, on bool) { c.down[3] = on },
		"recovery": func(c *testCluster, on bool) {
			c.apply(cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{cluster.SettingRecovery: map[bool]string{true: "open"}[on]}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c := withoutParity(t, 2)
			c.grow()
			obstruct(c, true)
			c.expectProfile("1+0")
			obstruct(c, false)
			c.expectProfile("1+2")
		})
	}
}

func TestTheOperatorsProfileIsKept(t *testing.T) {
	c := withoutParity(t, 2)
	c.grow()
	c.accepts(onProfile(admin.LayoutSetProfile, "2+1"))
	c.expectProfile("2+1")
	if older := condition.OlderProfiles(c.View()); len(older) != 1 {
		t.Errorf("the older profiles are %v, want only 1+0", older)
	}

	// This time the operator's command lands between the leader's two.
	c = withoutParity(t, 2)
	c.grow()
	before := c.View()
	survey := c.observe(t.Context(), before).Survey()
	c.beforeExec = func(cmd *cluster.Command) error {
		c.beforeExec = nil
		c.accepts(onProfile(admin.LayoutSetProfile, "2+1"))
		for i := range cmd.PGs { // as if the leader's placement groups had come first
			shift := cmd.PGs[i].ID - cmd.PGs[i].Set
			cmd.PGs[i].Set = c.View().PGs[len(c.View().PGs)-1].ID + 1
			cmd.PGs[i].ID = cmd.PGs[i].Set + shift
		}
		return nil
	}
	must.Succeed(t, c.addParity(t.Context(), before, survey))
	c.expectProfile("2+1")
}

func TestSingleCopiesDegradeAClusterOfThreeNodes(t *testing.T) {
	expect := func(c *testCluster, status admin.HealthStatus, bytes uint64) {
		t.Helper()
		info := c.assess(t.Context(), c.View())
		worst := admin.HealthHealthy
		for _, f := range info.Health.All() {
			if f.Kind == admin.KindUnderprotected && !f.Notice() {
				worst = f.Status
			}
		}
		if worst != status || (status == admin.HealthDegraded && info.Health.Status != status) || info.Redundancy.UnderprotectedBytes != bytes {
			t.Errorf("want %s and %d bytes, got %+v and %+v", status, bytes, info.Health, info.Redundancy)
		}
	}
	expect(withoutParity(t, 1), admin.HealthHealthy, 0)
	expect(withoutParity(t, 2), admin.HealthHealthy, 0)
	expect(withoutParity(t, 3), admin.HealthDegraded, 3<<30)
	expect(withOlderProfile(t, 2, 1, 0, "1+1"), admin.HealthHealthy, 4<<30)
	expect(withOlderProfile(t, 4, 2, 1, "2+2"), admin.HealthHealthy, 4<<30)
	c := withOlderProfile(t, 3, 1, 0, "1+2")
	expect(c, admin.HealthDegraded, 4<<30)
	c.blobs.empty = true
	expect(c, admin.HealthHealthy, 0)
}
