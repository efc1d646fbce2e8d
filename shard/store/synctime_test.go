package store

import "testing"

func TestSyncsOfRecordsAndFilesAreTimed(t *testing.T) {
	r := newRig(t, 1, nil)
	for _, size := range []uint64{16 << 10, 2 << 20} {
		before := r.Metrics()[0]
		r.mustPut(specOf(1, size))
		if m := r.Metrics()[0]; m.Syncs <= before.Syncs || m.SyncTime <= before.SyncTime {
			t.Errorf("%d syncs in %s before a write, and %d in %s after it", before.Syncs, before.SyncTime, m.Syncs, m.SyncTime)
		}
	}
}
