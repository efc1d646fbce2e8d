package read

import (
	"testing"

	"objstore/erasure"
	"objstore/metadata"
)

func TestRecentRunsAreBoundedAndKeepTheNewest(t *testing.T) {
	g, err := erasure.NewGeometry(erasure.Profile{K: 1}, 1<<40)
	if err != nil {
		t.Fatal(err)
	}
	r, x := newRecentRuns(1<<50), Extent{Source: &Source{Blob: &metadata.Blob{}, g: g}, N: 1 << 20}
	var held []*recentRun
	for range maxRecent + maxHeld {
		x.Off += x.N
		if held, _ = r.visit(x, held); len(held) > maxHeld || r.mu.count > maxRecent {
			t.Fatalf("one read holds %d of %d runs", len(held), r.mu.count)
		}
	}
	held, hot := r.visit(x, held)
	r.release(held)
	r.limit = 0
	r.evictLocked()
	if !hot || r.mu.count != 0 || len(r.mu.slots) != 0 {
		t.Errorf("the newest run was hot: %t; %d runs in %d slots have leaked", hot, r.mu.count, len(r.mu.slots))
	}
}
