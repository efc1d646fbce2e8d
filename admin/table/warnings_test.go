package table

import (
	"fmt"
	"testing"
	"time"

	"objstore/admin"
)

func TestANodeKeyStandsAloneOnlyIfEveryNodeHasConfirmedIt(t *testing.T) {
	for ids, want := range map[[3]string]string{
		{}:              "",
		{"a", "a", "a"}: "a",
		{"a", "b", "a"}: "a on nodes n0 and n2; b on node n1",
		{"a", "a", ""}:  "a on nodes n0 and n1; none reported on node n2",
	} {
		began := time.Date(2030, 1, 2, 3, 4, 5, 0, time.UTC)
		info := admin.Info{LastBackup: began, Time: began.Add(2 * time.Hour)}
		for n, id := range ids {
			info.Nodes = append(info.Nodes, admin.NodeInfo{Name: fmt.Sprint("n", n), NodeKeyID: id})
		}
		rows := map[string]string{}
		writeRecoveryRows(&info, func(label, text string) { rows[label] = text })
		if rows["node key"] != want || rows["last backup"] != "2 hours ago, at 2030-01-02 03:04:05 UTC" {
			t.Errorf("%q: got %q", ids, rows)
		}
	}
}
