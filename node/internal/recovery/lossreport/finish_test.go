package lossreport

import (
	"io"
	"testing"

	"objstore/admin"
	"objstore/cluster"
)

func TestARecoveryEndsOnlyAfterAWholeScanWhileItWasOpen(t *testing.T) {
	const right = "delete-1-unrecorded"
	for name, onFinding := range map[string]func(*world) error{
		"the scan is cut short": func(*world) error { return io.ErrClosedPipe },
		"it ends during the scan": func(w *world) error {
			w.Edit(func(v *cluster.View) { v.Setting = nil })
			return nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.put(w.lost, "unrecorded")
			observer := admin.RecoveryObserver{Progress: func(admin.RecoveryProgress) {},
				Finding: func(admin.RecoveryFinding) error { return onFinding(w) }}
			for _, confirm := range []string{"", right} { // a failed scan has an empty confirmation
				w.restore(cluster.SourceBackup)
				_, err := New(w, w, w.drives, w).FinishRecovery(t.Context(), confirm, observer)
				if err == nil || w.commands != nil {
					t.Fatalf("with %q: %v after %d commands", confirm, err, len(w.commands))
				}
			}
			w.restore(cluster.SourceBackup)
			if s, _ := w.run(1, right); s.Status.Open {
				t.Errorf("after a whole scan: %+v", s)
			}
		})
	}
}
