package folder

import (
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

func TestForeignDrivesAreSkippedIfTheNodeIsKnown(t *testing.T) {
	id := ident.New()
	own1 := formatted(t, id, 1, 1)
	own2 := formatted(t, id, 2, 1)
	otherCluster := formatted(t, ident.New(), 1, 1)
	otherNode := t.TempDir()
	if err := cluster.WriteIdentity(otherNode, cluster.Identity{ClusterID: id, Node: 2, NodeName: "n2", Drive: 3, DriveUUID: ident.New(), Incarnation: 1}); err != nil {
		t.Fatal(err)
	}
	for what, tc := range map[string]struct {
		name   string
		dirs   []string
		usable int // the last ones; 0 for a refusal
	}{
		"most folders":          {"", []string{otherNode, otherCluster, own1, own2}, 2},
		"the name":              {"n1", []string{otherNode, own1}, 1},
		"the name against most": {"n2", []string{own1, own2, otherNode}, 1},
		"a tie":                 {"", []string{otherNode, own1}, 0},
		"a tie of one name":     {"n1", []string{otherCluster, own1}, 0},
	} {
		t.Run(what, func(t *testing.T) {
			set, err := Scan(Options{Dirs: tc.dirs, AllowSharedDevice: true, SkipForeign: true, Name: tc.name})
			if err != nil {
				if tc.usable > 0 || !strings.Contains(err.Error(), "give only folders of one") {
					t.Fatal(err)
				}
				return
			}
			defer set.Close()
			if len(set.Members()) != tc.usable || set.Usable()[0].Dir != tc.dirs[len(tc.dirs)-tc.usable] {
				t.Fatalf("got %+v", set.Entries)
			}
			for _, e := range set.Entries[tc.usable:] {
				again := Probe(e.Dir)
				again.Release()
				if again.Err != nil || !strings.Contains(e.Err.Error(), "mount the right drive") {
					t.Errorf("%s has the fault %v, and locking it gives %v", e.Dir, e.Err, again.Err)
				}
			}
		})
	}
}
