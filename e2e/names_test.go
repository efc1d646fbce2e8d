package e2e

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// bareNumber matches a node's number that no name follows.
var bareNumber = regexp.MustCompile(`(?i)\bnodes? \d+(\n|[^ \d]| [^(])`)

// formInOrder forms a cluster in which the nodes get their numbers in the order of names.
func formInOrder(t *testing.T, names ...string) *testcluster.Cluster {
	c := &testcluster.Cluster{}
	for _, name := range names {
		n := spareNode(t, t.TempDir())
		n.Name = name
		c.Nodes = append(c.Nodes, n)
	}
	testcluster.Manage(t, c)
	first := c.Nodes[0]
	must.Succeed(t, first.Start("--bootstrap-expect", fmt.Sprint(len(names))))
	for i, n := range c.Nodes[1:] {
		must.Succeed(t, c.Join(t.Context(), n, ""))
		must.Succeed(t, c.Await(t.Context(), n.Name+" to join", func() error {
			var info admin.Info
			if err := first.RunJSON(t.Context(), &info, "admin", "info", "--dir", first.Dirs[0]); err != nil || len(info.Nodes) < i+2 {
				return fmt.Errorf("the nodes are %v: %w", info.Nodes, err)
			}
			return nil
		}))
	}
	must.Succeed(t, c.AwaitReady(t.Context()))
	return c
}

func TestCommandsNameNodesWhoseNumbersDisagree(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := formInOrder(t, "n1", "n3", "n4", "n2") // drive 2 is on node 2, which is n3
	first := c.Nodes[0]
	// expect waits for a row or phrase in the output or the error. No output on the way may have a bare number.
	expect := func(command, want string) {
		t.Helper()
		must.Succeed(t, c.Await(t.Context(), command, func() error {
			out, err := first.Run(t.Context(), append(strings.Fields("admin "+command), "--dir", first.Dirs[0])...)
			text := fmt.Sprintf("%s\n%v", out, err)
			if bare := bareNumber.FindString(text); bare != "" {
				t.Errorf("%s shows %q:\n%s", command, bare, text)
			}
			if !strings.Contains(strings.Join(strings.Fields(text), " "), want) {
				return fmt.Errorf("no %q in:\n%s", want, text)
			}
			return nil
		}))
	}
	expect("info", " 2 n3 active ")
	expect("info --verbose", "declining on node n1, n3, n4, n2:")
	expect("node list", " 2 n3 alive ")
	expect("drive list", " 2 n3 active ")
	expect("drive status 2", "2 of node n3, active")
	expect("drive status 2 --json", `"node": 2,`)
	expect("drive status 2 --json", `"node_name": "n3"`)
	expect("drive check 4", "4 of node n2, active")
	expect("rebalance plan", " 2 n3 in ")
	expect("node maintenance n3 on", "is on for node n3")
	expect("node list", " 2 n3 alive, maintenance ")
	expect("node maintenance 2 off", "is off for node n3")

	c.Nodes[1].Kill()
	expect("info", "node n3 is down")
	expect("drive status 2", "drive 2 is on node n3, which is not responding")
	expect("drive add n3 --path /mnt/new", "node n3 is not responding")
	expect("rebalance status", "REBUILD 2 n3 ")
	expect("upgrade status", " 2 n3 ? ")
	expect("traffic", "warning: n3 is not included")
	expect("speedtest net --duration 100ms", " n1 n3 write - - ")
	expect("cluster rotate-keys --allow-unsealed", "node n3: ")
	expect("drive fence 2", "2 of node n3, fenced")

	// The first node has a replica of group 0, and so knows the names even when it is stopped.
	first.Kill()
	_, err := first.Run(t.Context(), "recover", "--dry-run", first.Dirs[0])
	if text := fmt.Sprint(err); !strings.Contains(text, "node n2 is still running") || bareNumber.MatchString(text) {
		t.Errorf("recover ended with %v", err)
	}
}
