package recovery

import (
	"maps"
	"path/filepath"
	"testing"

	"objstore/internal/ident"
	"objstore/node/internal/storage/folder"
)

func TestASurvivingReplicaKeepsItsRowsEvenIfItsGroupMayBeginEmpty(t *testing.T) {
	s := newSite(t)
	buckets := func() map[ident.ID]ident.Group {
		content, err := inspectStore(filepath.Join(s.dir, "n3", folder.MetaDir))
		check(t, err)
		found := map[ident.ID]ident.Group{}
		for _, r := range content.replicas {
			for _, span := range r.Spans {
				found[span.Bucket] = r.Group
			}
		}
		return found
	}
	before := buckets()
	_, err := s.recover("n3", Options{Lost: []string{"n1", "n2", "n4"}, EmptyGroups: []ident.Group{1, 2, 3, 4}})
	check(t, err)
	if after := buckets(); len(before) == 0 || !maps.Equal(before, after) {
		t.Errorf("the replicas had the buckets %v, and now have %v", before, after)
	}
}
