package table

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/format"
	"objstore/internal/test/must"
)

func TestUpgradeStatusSaysWhatAClusterThatDoesNotServeNeeds(t *testing.T) {
	const target = format.Newest
	ready := admin.NodeVersion{Name: "n2", NewestFormat: target}
	silent := admin.NodeVersion{Name: "n2", Error: "no answer"}
	old := admin.NodeVersion{Name: "n2", NewestFormat: format.Serving}
	tooOld := admin.NodeVersion{Name: "n2", NewestFormat: format.Serving, TooOld: true}
	for _, c := range []struct {
		level uint32
		node  admin.NodeVersion
		next  string
	}{
		{format.Oldest, ready, "objstore admin upgrade finalize"},
		{format.Serving - 1, silent, "Start node n2, or check the network. If a node is lost for good, stop the others and run objstore recover --lost NODE."},
		{format.Serving - 1, old, "Stop all nodes, upgrade node n2, and start them again."},
		{format.Serving, ready, "objstore admin upgrade finalize"},
		{format.Serving, silent, "Start node n2, or check the network. If a node is lost for good, replace it before you finalize."},
		{format.Serving, tooOld, "Upgrade node n2 now."},
		{format.Serving - 1, tooOld, "Stop all nodes, upgrade node n2, and start them again."},
		{target, silent, "No action needed."},
		{format.Serving, old, "Upgrade node n2, one node at a time."},
	} {
		var out strings.Builder
		must.Succeed(t, Upgrade(&out, &admin.Upgrade{Format: c.level, Target: target, Nodes: []admin.NodeVersion{c.node}}))
		if got := out.String(); !strings.Contains(got, "Next: "+c.next+"\n") || strings.Contains(got, "serves nothing") != (c.level < format.Serving) {
			t.Errorf("level %d: want the next action %q, got\n%s", c.level, c.next, got)
		}
	}
}
