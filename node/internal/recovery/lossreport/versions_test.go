package lossreport

import (
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/cluster"
	"objstore/metadata"
	"objstore/object/objecttest"
)

func TestTheReportNamesAnUnreadableNoncurrentVersion(t *testing.T) {
	w := newWorld(t)
	w.must(w.saved.ConfigureBucket(t.Context(), objecttest.Bucket, metadata.SetVersioning, metadata.BucketSettings{Versioning: metadata.VersioningEnabled}))
	w.drop(w.put(w.saved, "key"), 0, 1, 2)
	o, err := w.saved.OpenParts(t.Context(), objecttest.Bucket, "key", false, metadata.PartSelection{})
	w.must(err)
	w.put(w.saved, "key")
	w.put(w.saved, "key")
	w.must(w.remove("key"))
	w.restore(cluster.SourceBackup)

	var findings []admin.RecoveryFinding
	summary, err := New(w, w, w.drives, w).RecoveryReport(t.Context(), admin.RecoveryObserver{Progress: func(admin.RecoveryProgress) {},
		Finding: func(f admin.RecoveryFinding) error {
			findings = append(findings, f)
			return nil
		}})
	w.must(err)
	var out strings.Builder
	w.must(table.RecoveryFindings(&out, findings))
	if want := "version " + o.VersionID().String() + ", noncurrent\n"; summary.Readable != 2 || len(findings) != 1 || !strings.Contains(out.String(), want) {
		t.Errorf("%d readable, want 2 and one finding with %q:\n%s", summary.Readable, want, &out)
	}
}
