package e2e

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testwait"
)

// awaitInfo polls admin info at a node until check accepts it.
func (c *hosts) awaitInfo(via *host, what string, check func(*admin.Info) bool) {
	c.t.Helper()
	c.await(what, func() error {
		var info admin.Info
		out, err := c.try("admin", "info", "--json", "--dir", c.dir, "--endpoint", via.Admin)
		if jsonErr := json.Unmarshal(out, &info); jsonErr != nil {
			return fmt.Errorf("%w: %w", jsonErr, err)
		}
		if !check(&info) {
			return fmt.Errorf("groups %+v; %q", info.Groups, info.Survives)
		}
		return nil
	})
}

// votesByNode counts each node's votes in the metadata groups. ok means that every group has three voters on three nodes,
// and that only group 0 has learners.
func votesByNode(info *admin.Info) (votes map[uint32]int, ok bool) {
	votes, ok = map[uint32]int{}, len(info.Groups) > 1
	for _, g := range info.Groups {
		nodes, voters := map[uint32]bool{}, 0
		for _, m := range g.Members {
			if !m.Learner {
				nodes[m.Node] = true
				voters++
				votes[m.Node] += int(min(g.ID, 1))
			}
		}
		ok = ok && len(nodes) == 3 && voters == 3 && (g.ID == 0 || len(g.Members) == 3)
	}
	return votes, ok
}

func TestASingleNodeGrowsIntoAClusterThatSurvivesItsLoss(t *testing.T) {
	t.Parallel()
	c := newHosts(t)
	env := slices.Concat(c.env, []string{"OBJ_META_GROUPS=4", "OBJ_REBUILD_AFTER=5s"})
	n1, n2 := c.all[0], c.all[1]
	launch := func(i int, flags ...string) {
		c.env = append(slices.Clip(env), fmt.Sprint("OBJ_RACK=rack-", i))
		c.launch(c.all[i], 11+i, flags...)
		c.awaitLog(c.all[i], "registered in group 0")
	}
	survives := func(info *admin.Info, text string) bool {
		return strings.Contains(strings.Join(info.Survives, "\n"), text)
	}
	even := func(info *admin.Info) bool {
		votes, ok := votesByNode(info)
		return ok && votes[1] == 3 && votes[2] == 3 && votes[3] == 3 && votes[4] == 3
	}
	launch(0)
	c.awaitLog(n1, "Profile 1+1 on 2 drives")
	s := newStored(t, c.cluster, "grown")
	s.put("alone")

	t.Log("two nodes join")
	launch(1, "--join", n1.Internode, "--token-file", c.token())
	launch(2, "--join", n1.Internode, "--token-file", c.token())
	c.awaitInfo(n2, "shards and votes on three nodes", func(info *admin.Info) bool {
		_, ok := votesByNode(info)
		return ok && survives(info, "Profile 1+1 on 3 nodes") && survives(info, "Racks: with any 1 rack down, all reads work")
	})
	n1.kill()
	s.read(*n2.node)
	launch(0, "--existing")

	t.Log("replicas spread to a fourth node")
	launch(3, "--join", n1.Internode, "--token-file", c.token())
	c.awaitInfo(n2, "an even spread", even)

	t.Log("the first node stays down, and loses its votes")
	n1.kill()
	c.awaitInfo(n2, "groups without n1", func(info *admin.Info) bool {
		votes, ok := votesByNode(info)
		_, voter := votes[1]
		return ok && !voter && slices.ContainsFunc(info.Groups[0].Members, func(m admin.MemberInfo) bool { return m.Node == 1 && m.Learner })
	})
	s.read(*n2.node)

	t.Log("it returns, deletes its old replicas and gets new ones")
	launch(0, "--existing")
	c.awaitInfo(n1, "an even spread again", even)
	c.await("n1 to delete its old replicas", func() error {
		if n := strings.Count(n1.output(), "a metadata replica has left its group"); n < 3 {
			return fmt.Errorf("it has deleted %d of 3", n)
		}
		return nil
	})
	s.put("grown")
	s.read(*n1.node)

	t.Log("a running node is drained and removed, and stops")
	for _, command := range []string{"drain", "remove"} {
		testwait.Await(t, "node "+command, func() error {
			_, err := c.try("admin", "node", command, "n4", "--dir", c.dir)
			return err
		})
	}
	c.awaitExit(c.all[3], "was removed from the cluster")
	if p := c.all[3].server.Process; p.Cmd.ProcessState.ExitCode() != exitStayDown {
		t.Errorf("the unit would restart the removed node: %v", p.Err())
	}
	c.awaitInfo(n1, "groups without n4", func(info *admin.Info) bool {
		votes, ok := votesByNode(info)
		return ok && votes[4] == 0 && !slices.ContainsFunc(info.Groups[0].Members, func(m admin.MemberInfo) bool { return m.Node == 4 })
	})
	s.read(*n1.node)
}
