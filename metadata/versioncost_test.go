package metadata

import (
	"bytes"
	"testing"

	"objstore/metadata/host"
	"objstore/metadata/host/hosttest"
)

// tombstoneCounter counts the deleted rows that an LSM tree's iterators would step over before their first row.
type tombstoneCounter struct {
	host.ReadWriter
	deleted []string
	steps   int
}

func (s *tombstoneCounter) Delete(key []byte) error {
	s.deleted = append(s.deleted, string(key))
	return s.ReadWriter.Delete(key)
}

func (s *tombstoneCounter) Iter(lower, upper []byte) (host.Iterator, error) {
	end := upper
	err := scan(s.ReadWriter, lower, upper, func(key, _ []byte) (bool, error) {
		end = bytes.Clone(key)
		return false, nil
	})
	if err != nil {
		return nil, err
	}
	for _, key := range s.deleted {
		if key >= string(lower) && key < string(end) {
			s.steps++
		}
	}
	return s.ReadWriter.Iter(lower, upper)
}

func TestDeletingVersionsInListingOrderSkipsTheDeletedOnes(t *testing.T) {
	const versions = 200
	store := &tombstoneCounter{ReadWriter: hosttest.NewRows()}
	g := newGroup(t, store)
	g.configure(SetVersioning, BucketSettings{Versioning: VersioningEnabled})
	for range versions {
		g.must(g.inline("k", "x"))
	}
	for _, e := range g.ask(&Query{Op: QueryVersions, Max: versions}).Versions {
		if got := g.ask(&Query{Op: QueryGet, Key: "k"}).Version.ID; got != e.Version {
			t.Fatalf("the current version is %s, want %s", got, e.Version)
		}
		g.must(&Command{Op: OpDeleteVersion, Key: "k", Target: e.VersionID()})
	}
	if u := g.usage(); store.steps > versions || u != (Usage{Complete: true}) {
		t.Errorf("stepped over %d deleted rows, leaving %+v; want at most %d, and an empty bucket", store.steps, u, versions)
	}
}
