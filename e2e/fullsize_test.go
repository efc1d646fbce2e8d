package e2e

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

// smallNodeSettings let many nodes with this many drives share one machine, as in objstore dev.
func smallNodeSettings(drives int, more ...string) []string {
	return append([]string{"OBJ_MAX_REQUESTS=512", "OBJ_META_CACHE_BYTES=64MiB",
		"OBJ_PUT_BUFFER_BYTES=96MiB", "OBJ_GET_BUFFER_BYTES=64MiB", "OBJ_SHARD_BUFFER_BYTES=32MiB",
		fmt.Sprintf("OBJ_MEMORY_LIMIT_BYTES=%dMiB", 112+96*drives), fastMoves}, more...)
}

// destroy kills a machine's node and deletes its drives.
func (c *lan) destroy(m *machine) {
	c.tb.Helper()
	m.crash()
	for _, dir := range m.Data {
		c.must(os.RemoveAll(dir))
	}
}

// runningVoters returns the running machines that vote in a group.
func (c *lan) runningVoters(info *admin.Info, g admin.GroupInfo) []*machine {
	return slices.DeleteFunc(c.running(), func(m *machine) bool {
		id := nodeNamed(info, m.Name).ID
		return !slices.ContainsFunc(g.Members, func(r admin.MemberInfo) bool { return r.Node == id && !r.Learner })
	})
}

// awaitSevenVoters waits until no repair is pending, and every group has seven voters that all run.
// No metadata group is then changing its members.
func (c *lan) awaitSevenVoters() *admin.Info {
	c.tb.Helper()
	return c.awaitStatus(c.all[0], "seven voters and no pending repair", func(info *admin.Info) bool {
		for _, g := range info.Groups {
			if len(c.runningVoters(info, g)) != 7 || (g.ID != 0 && len(g.Members) != 7) {
				return false
			}
		}
		return info.Repair.Known && info.Repair.Pending == 0 && !info.Repair.Incomplete
	})
}

// writeThrough stores versions in every bucket, through one node at a time.
func (l *ledger) writeThrough(via ...*machine) {
	l.tb.Helper()
	for _, m := range via {
		l.awaitServing(m)
	}
}

func TestThreeDestroyedVotersAreReplacedWithoutRecovery(t *testing.T) {
	testcluster.Soak(t)
	if !testcluster.Isolate(t) {
		return
	}
	// With one metadata group, every version depends on the group that loses its voters.
	c := startLAN(t, lanOptions{nodes: 12, env: smallNodeSettings(1, "OBJ_META_GROUPS=1")})
	c.awaitSurvives("with any 3 nodes down, all reads work")
	l := c.newLedger(4)
	l.writeThrough(c.all...)
	info := c.awaitSevenVoters()

	// n1 issues the tokens, so it stays. The next nodes tend to vote in group 0 too.
	voters := slices.DeleteFunc(c.runningVoters(info, info.Groups[1]), func(m *machine) bool { return m == c.all[0] })
	for _, m := range voters[:3] {
		t.Log("destroying", m.Name)
		c.destroy(m)
	}
	l.verify(c.running()...)

	for _, m := range voters[:3] {
		c.joinInPlaceOf(c.newMachine(m.Name+"-new"), m.Name)
	}
	l.writeThrough(c.running()...)
	c.awaitHealthy()
	info = c.awaitSevenVoters()

	// Only six of the first twelve nodes remain, so every read of shards needs the replacements.
	for _, m := range c.runningVoters(info, info.Groups[1])[:3] {
		c.destroy(m)
	}
	l.verify(c.running()...)
}

func TestThreeRacksRebuildANodeGainOneAndSurviveARack(t *testing.T) {
	testcluster.Soak(t)
	if !testcluster.Isolate(t) {
		return
	}
	const nodes, drives = 24, 12
	c := startLAN(t, lanOptions{nodes: nodes, drives: drives, racks: 3,
		env: smallNodeSettings(drives, "OBJ_META_GROUPS=4", "OBJ_REBUILD_AFTER=1m")})
	settle := func(what string, check func(*admin.Rebalance) bool) {
		c.awaitLongMoves(what, check)
		c.awaitSurvives("Racks: with any 1 rack down, all reads")
		t.Log(what, "has ended")
		c.awaitSevenVoters()
	}
	settle("the spread over the racks", isIdle)
	l := c.newLedger(8)
	l.writeThrough(c.all...)

	dead := c.all[1] // in r2
	c.awaitShardsOn(dead)
	c.destroy(dead)
	l.writeThrough(c.all[0])
	settle("the rebuild", func(r *admin.Rebalance) bool {
		unfinished := func(d admin.DownDrive) bool { return !d.Out || d.Slots > 0 }
		return isIdle(r) && len(r.Down) == drives && !slices.ContainsFunc(r.Down, unfinished)
	})
	c.awaitAdmin("node drain "+dead.Name+" --wait=false", true)
	c.awaitAdmin("node remove "+dead.Name, true)

	added := c.newMachine("added")
	added.server.Env = append(added.server.Env, "OBJ_RACK=r3")
	c.join(added)
	l.writeThrough(added)
	c.awaitShardsOn(added)
	settle("the growth", isIdle)

	// Without r1, exactly eight shards remain. So each one that was rebuilt or moved is needed.
	for i := 0; i < nodes; i += 3 {
		c.all[i].crash()
	}
	l.verify(c.running()...)
}

func (c *lan) awaitShardsOn(m *machine) {
	c.tb.Helper()
	c.awaitStatus(c.all[0], "shards on "+m.Name, func(info *admin.Info) bool { return shardsOn(info, m.Name) > 0 })
}

// awaitLongMoves is awaitMoves for a large cluster. Its time limit starts again whenever the
// moves change, up to a bound that only moves in a circle reach.
func (c *lan) awaitLongMoves(what string, check func(*admin.Rebalance) bool) {
	c.tb.Helper()
	var last []admin.MoveCount
	for range 2000 {
		r := c.awaitMoves(what, func(r *admin.Rebalance) bool { return check(r) || !slices.Equal(r.Moves, last) })
		if check(r) {
			return
		}
		last = r.Moves
	}
	c.tb.Fatalf("%s does not end: %+v", what, last)
}
