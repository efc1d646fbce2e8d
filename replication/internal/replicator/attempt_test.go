package replicator

import (
	"testing"

	"objstore/copier"
	"objstore/metadata"
)

func TestARetryRowCoversAllThatMayBeOwed(t *testing.T) {
	owed := []string{metadata.VersionID{Seq: 7}.String(), metadata.VersionID{Seq: 3}.String()}
	for a, want := range map[*attempt][2]uint64{
		{}:                                  {},
		{result: copier.Result{Owed: owed}}: {3, 7},
		{result: copier.Result{Owed: owed, OwesNewer: true}}:             {3, 0},
		{result: copier.Result{Owed: append(owed, "null")}}:              {},
		{result: copier.Result{Owed: owed}, released: &metadata.Retry{}}: {},
	} {
		if first, last := a.owedVersions(); [2]uint64{first, last} != want {
			t.Errorf("%+v: versions %d to %d, expected %v", a.result, first, last, want)
		}
	}
}
