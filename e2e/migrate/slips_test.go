package migrate

import (
	"archive/zip"
	"bytes"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// Each case is a command that an operator may type by mistake. They share the servers.
func TestASlipHarmsNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for _, c := range []struct {
		name string
		test func(*rig)
	}{
		{"another team's bucket has the name", namesake},
		{"the archive is older than the last", olderArchive},
		{"a variable is not set", emptySelection},
		{"the source has more buckets", moreBuckets},
		{"the stores are swapped", swappedStores},
		{"the admin port is another cluster's", otherAdminPort},
		{"the source's key sees only a part", limitedKey},
	} {
		t.Run(c.name, func(t *testing.T) { c.test(r.with(t)) })
	}
}

func (r *rig) answers(s stores.Server, path string, want int) {
	r.Helper()
	if status, _, body := r.Try(s, http.MethodGet, path, "", ""); status != want {
		r.Errorf("GET %s: status %d, want %d: %s", path, status, want, body)
	}
}

func allOf(bucket string) json.RawMessage { return minioPolicy("Allow * " + bucket + "/*") }

// addMinIOUser returns the new user's key at the destination.
func (r *rig) addMinIOUser(name string, policy json.RawMessage) stores.Server {
	r.Check(os.WriteFile(filepath.Join(r.Home, "policy.json"), policy, 0o600))
	r.mc("admin", "policy", "create", "old", name, "policy.json")
	r.mc("admin", "user", "add", "old", name, "hunter-"+name)
	r.mc("admin", "policy", "attach", "old", name, "--user", name)
	return r.Connect(r.new.URL, name, "hunter-"+name)
}

func namesake(r *rig) {
	r.fillSource("scratch", "plan")
	r.fillSource("photos", "cat")
	r.Put(r.new, "scratch", "")
	r.Put(r.new, "scratch/plan", "ours")
	r.unchanged("scratch", func() {
		r.Mentions(r.migrate(1, "--overwrite"), "was not migrated from this source", "--bucket")
	})

	bob, ann := r.addMinIOUser("bob", allOf("scratch")), r.addMinIOUser("ann", allOf("photos"))
	// MinIO never had the two buckets that eve's wildcard covers here, and one of them is still empty.
	r.Put(r.new, "team-pay", "")
	r.Put(r.new, "team-pay/may", "ours")
	r.Put(r.new, "team-new", "")
	eve := r.addMinIOUser("eve", allOf("team-*"))
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "users.zip")
	r.Mentions(r.migrate(3, "--iam=users.zip", "--exclude=scratch"), `user "bob"`, "--accept-bucket scratch",
		`user "eve"`, "--accept-bucket team-pay", "--accept-bucket team-new")
	r.answers(eve, "team-pay/may", http.StatusForbidden)
	r.answers(bob, "scratch/plan", http.StatusForbidden)
	r.answers(ann, "photos/cat", http.StatusOK)
	r.Mentions(r.refused("--iam=users.zip", "--accept-bucket=scrach"), "scrach")
	// A user who arrives after the data needs no flag for the migrated buckets.
	joe := r.addMinIOUser("joe", allOf("pho*"))
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "users.zip")
	r.migrate(0, "--iam=users.zip", "--exclude=scratch", "--accept-bucket=scratch", "--accept-bucket=team-*")
	r.answers(joe, "photos/cat", http.StatusOK)
	r.answers(eve, "team-pay/may", http.StatusOK)
	r.answers(bob, "scratch/plan", http.StatusOK)
	r.migrate(0, "--iam=users.zip", "--exclude=scratch")
	// A merge leaves our objects in the bucket, so it opens them to nobody.
	kim := r.addMinIOUser("kim", allOf("scratch"))
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "users.zip")
	for range 2 {
		r.Mentions(r.migrate(3, "--iam=users.zip", "--bucket=scratch", "--overwrite"), `user "kim"`, "--accept-bucket scratch")
	}
	r.answers(kim, "scratch/plan", http.StatusForbidden)
	r.migrate(0, "--iam=users.zip", "--bucket=scratch", "--accept-bucket=scratch")
	r.answers(kim, "scratch/plan", http.StatusOK)
	r.same("scratch")
}

// backdate makes an archive of MinIO an hour older, because its times have whole seconds.
func (r *rig) backdate(name string) {
	path := filepath.Join(r.Home, name)
	archive, err := zip.OpenReader(path)
	r.Check(err)
	defer archive.Close()
	var out bytes.Buffer
	z := zip.NewWriter(&out)
	for _, f := range archive.File {
		w, err := z.CreateHeader(&zip.FileHeader{Name: f.Name, Modified: f.Modified.Add(-time.Hour)})
		r.Check(err)
		content, err := f.Open()
		r.Check(err)
		var table json.RawMessage
		r.Check(json.NewDecoder(content).Decode(&table))
		r.Check(json.NewEncoder(w).Encode(table))
	}
	r.Check(z.Close())
	r.Check(os.WriteFile(path, out.Bytes(), 0o600))
}

func olderArchive(r *rig) {
	r.fillSource("payroll", "may")
	leaver := r.addMinIOUser("leaver", allOf("payroll"))
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "monday.zip")
	r.migrate(0, "--iam=monday.zip", "--bucket=payroll")
	r.answers(leaver, "payroll/may", http.StatusOK)
	r.backdate("monday.zip")
	r.mc("admin", "user", "disable", "old", "leaver")
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "tuesday.zip")
	r.migrate(0, "--iam=tuesday.zip", "--bucket=payroll")

	_, message := r.Exec(1, r.migrateCommand("--iam=monday.zip", "--bucket=payroll"))
	r.Mentions(message, "a newer archive")
	r.answers(leaver, "payroll/may", http.StatusForbidden)
	r.migrate(0, "--iam=tuesday.zip", "--bucket=payroll")
}

func emptySelection(r *rig) {
	r.fillSource("archive", "kept purged")
	r.migrate(0, "--bucket=archive")
	r.Remove(r.old, "archive/purged", "")
	r.unchanged("archive", func() {
		r.migrate(2, "--bucket=")
		r.migrate(2, "--bucket=", "--delete")
		r.migrate(2, "--bucket=archive", "--prefix=", "--delete")
		r.migrate(2, "--bucket=archive", "--to=", "--overwrite")
		r.migrate(2, "--bucket=", "--finish")
	})
	r.migrate(0, "--bucket=archive", "--delete")
	r.hasKeys("archive", "kept")
}

func moreBuckets(r *rig) {
	r.fillSource("chosen", "a")
	r.fillSource("forgotten", "a")
	r.Mentions(r.migrate(0, "--bucket=chosen"), "the source may have others")
	r.Mentions(r.migrate(0), "Every version found at the source is here")
}

func limitedKey(r *rig) {
	r.fillSource("mixed", "open/a closed/b")
	r.migrate(0, "--bucket=mixed")
	policy := minioPolicy("Allow Get* mixed,mixed/open/*", `Allow ListBucket,ListBucketVersions mixed "StringLike":{"s3:prefix":"open/*"}`)
	r.addMinIOUser("partial", policy)
	limited := *r
	limited.old = r.Connect(r.old.URL, "partial", "hunter-partial")
	r.unchanged("mixed", func() {
		r.Mentions(limited.migrate(1, "--bucket=mixed", "--listed-only", "--delete", "--overwrite", "--finish"), "Keep the source")
	})
	r.migrate(0, "--bucket=mixed")
}

// swappedStores migrates between two clusters, because either can then be the destination.
func swappedStores(r *rig) {
	back := *r
	back.old = r.new
	back.cluster, back.new = r.StartCluster()
	live := *r
	live.old = back.new
	live.fillSource("ledger", "total")
	live.migrate(0, "--bucket=ledger")
	r.Put(live.old, "ledger/total", "written since")
	back.unchanged("ledger", func() {
		r.Mentions(back.refused("--bucket=ledger", "--overwrite"), "swapped", "--accept-source")
	})

	// After the cut-over, the same command is a way back.
	live.migrate(0, "--bucket=ledger", "--finish")
	r.Put(r.new, "ledger/total", "written after the cut-over")
	back.migrate(0, "--bucket=ledger", "--overwrite")
	back.holds("ledger/total", "", "written after the cut-over")
}

func otherAdminPort(r *rig) {
	r.fillSource("quoted", "a")
	r.migrate(0, "--bucket=quoted")
	other, _ := r.StartCluster("OBJ_ROOT_ACCESS_KEY="+r.new.AccessKey, "OBJ_ROOT_SECRET_KEY="+r.new.SecretKey)
	r.mc("admin", "cluster", "iam", "export", "old", "--output", "all.zip")
	port := func(d *testcluster.Dev) string { return "--admin-endpoint=" + d.Nodes[0].Admin }
	r.Mentions(r.refused("--bucket=quoted", "--iam=all.zip", port(other)), "--admin-endpoint")
	r.migrate(0, "--bucket=quoted", "--iam=all.zip", port(r.cluster))
}
