package drives

import (
	"errors"
	"strings"
	"testing"

	"objstore/cluster"
	"objstore/internal/ident"
)

func TestOnlyAFolderThatWasGivenUpIsAdvisedToBeEmptied(t *testing.T) {
	const replaced, other, removed = 2, 3, 4
	for name, tc := range map[string]struct {
		drive        ident.Drive
		incarnation  ident.Incarnation
		otherCluster bool
		needed       error
		mayEmpty     bool
	}{
		"the drive itself":                 {drive: replaced, incarnation: 2, mayEmpty: true},
		"the drive itself, which is vital": {drive: replaced, incarnation: 2, needed: errors.New("too few shards")},
		"another drive in use":             {drive: other, incarnation: 2},
		"an earlier incarnation":           {drive: other, incarnation: 1, mayEmpty: true},
		"an incarnation after the backup":  {drive: other, incarnation: 3},
		"a drive added after the backup":   {drive: 9, incarnation: 1},
		"a removed drive":                  {drive: removed, incarnation: 2, mayEmpty: true},
		"a drive of another cluster":       {drive: removed, incarnation: 1, otherCluster: true},
	} {
		t.Run(name, func(t *testing.T) {
			r, dir := newAddRig(t), t.TempDir()
			r.publish(func(v *cluster.View) {
				for _, id := range []ident.Drive{replaced, other, removed} {
					v.Drives[id] = &cluster.Drive{ID: id, Node: 1, Path: "/other", Incarnation: 2, UUID: ident.New(), State: cluster.DriveFenced}
				}
				v.Drives[removed].State = cluster.DriveRemoved
			})
			id := r.folder.Identity
			id.Drive = tc.drive
			id.Incarnation = tc.incarnation
			id.DriveUUID = ident.New()
			if mapped := r.View().Drives[tc.drive]; mapped != nil && mapped.Incarnation == tc.incarnation {
				id.DriveUUID = mapped.UUID
			}
			if tc.otherCluster {
				id.ClusterID = ident.New()
			}
			r.must(cluster.WriteIdentity(dir, id))
			tasks := NewTasks(r.Manager, nil, "n1", nil)
			_, err := tasks.Replace(t.Context(), r.View().Drives[replaced], dir, func() error { return tc.needed })
			if err == nil || strings.Contains(err.Error(), ": empty it") != tc.mayEmpty {
				t.Errorf("replace: %v", err)
			}
			if _, err = r.add(dir); err == nil || strings.Contains(err.Error(), ": empty it") != (tc.mayEmpty && tc.drive != replaced) {
				t.Errorf("add: %v", err)
			}
		})
	}
}
