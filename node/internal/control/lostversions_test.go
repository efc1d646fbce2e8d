package control

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/admin/table"
	"objstore/metadata"
	"objstore/object/objecttest"
)

func TestEachLostVersionIsNamedAndLeavesTheListWhenItIsDeleted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r, until := newLostRig(t, 1), time.Now().Add(time.Hour).UTC()
		put := func() metadata.VersionID {
			r.putDamaged("key", true)
			a, err := r.Query(t.Context(), objecttest.Bucket, &metadata.Query{Op: metadata.QueryGet, Key: "key"})
			if err != nil {
				t.Fatal(err)
			}
			return a.Version.VersionID()
		}
		expect := func(want ...admin.VersionInfo) string {
			t.Helper()
			report, _ := r.list()
			got := map[admin.VersionInfo]bool{}
			for _, o := range report.Objects {
				got[o.VersionInfo] = o.Size != nil && *o.Size == blobSize
			}
			for _, v := range want {
				if !got[v] || len(got) != len(want) {
					t.Errorf("got %+v, want %+v with their sizes", got, want)
				}
			}
			var out strings.Builder
			if err := table.LostReport(&out, &report); err != nil {
				t.Fatal(err)
			}
			return out.String()
		}
		null := put()
		r.apply(metadata.Command{Op: metadata.OpConfigure, Setting: metadata.EnableLock})
		locked, newest := put(), put()
		r.apply(metadata.Command{Op: metadata.OpSetRetention, Key: "key", Target: locked,
			Lock: metadata.Lock{Retention: metadata.Retention{Mode: metadata.Compliance, Until: until.UnixMilli()}}})
		r.apply(metadata.Command{Op: metadata.OpSetLegalHold, Key: "key", Target: locked, Lock: metadata.Lock{Hold: metadata.HoldOn}})
		lockedInfo := admin.VersionInfo{VersionID: locked.String(), Noncurrent: true, RetainUntil: until, LegalHold: true}
		table := expect(admin.VersionInfo{VersionID: "null", Noncurrent: true}, lockedInfo, admin.VersionInfo{VersionID: newest.String()})
		for _, text := range []string{"VERSION ID\n", locked.String() + ", noncurrent, locked until 2000-01-01T01:00:00Z, legal hold\n", "deleted by its version ID"} {
			if !strings.Contains(table, text) {
				t.Errorf("the table lacks %q:\n%s", text, table)
			}
		}

		r.apply(metadata.Command{Op: metadata.OpDelete, Key: "key"}) // only adds a delete marker
		r.apply(metadata.Command{Op: metadata.OpDeleteVersion, Key: "key", Target: null})
		<-time.After(time.Hour)
		lockedInfo.RetainUntil = time.Time{}
		expect(lockedInfo, admin.VersionInfo{VersionID: newest.String(), Noncurrent: true})
	})
}
