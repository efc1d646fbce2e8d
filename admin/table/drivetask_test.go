package table

import (
	"strings"
	"testing"

	"objstore/admin"
)

func TestShardsThatWereRepairedAreNotShownAsMissing(t *testing.T) {
	for repair, want := range map[admin.RepairInfo]string{
		{Known: true}:                   "51 repaired",
		{Known: true, Pending: 1}:       "51 found missing",
		{Known: true, Lost: 1}:          "51 found missing",
		{Known: true, Incomplete: true}: "51 found missing",
		{}:                              "51 found missing",
	} {
		var b strings.Builder
		task := admin.DriveTask{Drive: 3, Op: "inventory", State: "active", Checked: 51, Bad: 51, Repair: &repair}
		if err := DriveTask(&b, &task); err != nil || !strings.Contains(b.String(), want) {
			t.Errorf("%+v: want %q, got %v:\n%s", repair, want, err, b.String())
		}
	}
}
