package drives

import (
	"os"
	"testing"

	"objstore/node/internal/storage/folder"
)

// The view that starts the erasure may be an old one, from before the replica was added.
func TestARemountedStoreIsErasedOnlyIfTheNewestMapAgrees(t *testing.T) {
	r := newRig(t)
	r.start()()
	r.must(os.WriteFile(r.path(folder.MetaDir, "witness"), nil, 0o600))
	r.must(folder.WriteState(r.folder.Dir, folder.FailuresFile,
		folder.Failures{1: {Incarnation: 1, Number: 1, Mount: earlierMount, Metadata: true}}))
	r.start()
	r.publish(fencedOn(earlierMount))
	r.register()
	d := r.all()[0]
	r.must(d.do(t.Context(), func() error { return d.closeFailure(t.Context(), d.failure()) }))
	if !r.exists(folder.MetaDir, "witness") {
		t.Fatal("the store was erased while the group lists its replica")
	}
	r.publish(fencedOn(earlierMount), withoutReplica)
	if r.exists(folder.MetaDir, "witness") {
		t.Error("the store remains after the removal")
	}
}
