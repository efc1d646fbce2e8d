package migrate

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/e2e/internal/release"
	"objstore/internal/test/stores"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// The cases share two servers, and each has its own buckets.
func TestRepeatedRunsDestroyNothingWithoutProof(t *testing.T) {
	t.Parallel()
	r := newRig(t, stores.MinIOKMS("default"))
	for name, test := range map[string]func(*rig){
		"another store at the address is refused":   anotherStore,
		"governance retention needs its own flag":   governanceRetention,
		"versioning set here is left alone":         versioningSetHere,
		"a copied delete marker is recognized":      copiedMarkers,
		"an encrypted folder can be verified":       encryptedFolder,
		"a finished migration refuses to run":       finishedMigration,
		"only a refused lifecycle rule is dropped":  refusedRule,
		"expired versions leave no gap":             expiredHere,
		"without stated times, a run warns":         withoutStatedTimes,
		"edits in place outlast an overwrite there": editsInPlace,
		"a restore outlasts its original":           restoredHere,
		"release 0.3's copies are recognized":       copiesOfRelease03,
		"copies with new characters are recognized": copiesWithNewCharacters,
	} {
		t.Run(name, func(t *testing.T) { test(r.with(t)) })
	}
}

// refused requires a run to fail before it begins, and returns its message.
func (r *rig) refused(flags ...string) string {
	r.Helper()
	report, message := r.Exec(1, r.migrateCommand(flags...))
	if report != "" {
		r.Fatalf("the run began:\n%s", report)
	}
	return message
}

// unchanged requires a bucket here to be the same after some steps.
func (r *rig) unchanged(bucket string, steps func()) {
	r.Helper()
	before := fmt.Sprint(r.Contents(r.new, bucket))
	steps()
	if after := fmt.Sprint(r.Contents(r.new, bucket)); after != before {
		r.Fatalf("%s changed from\n%s\nto\n%s", bucket, before, after)
	}
}

// portForward returns a function that makes one address lead to a store, and returns its rig.
func (r *rig) portForward() func(stores.Server) *rig {
	var target atomic.Pointer[httputil.ReverseProxy]
	address := r.Proxy(r.old, func(w http.ResponseWriter, q *http.Request, _ http.Handler) { target.Load().ServeHTTP(w, q) }).URL
	return func(s stores.Server) *rig {
		target.Store(httputil.NewSingleHostReverseProxy(s.EndpointURL()))
		sub := *r
		sub.old, sub.old.URL = s, address
		return &sub
	}
}

func anotherStore(r *rig) {
	first := r.old
	second := r.startMinIO()
	forward := r.portForward()
	for _, s := range []stores.Server{first, second} {
		r.Put(s, "swapped", "")
		r.Put(s, "swapped/config", s.URL)
		r.Set(s, "swapped", "policy", fmt.Sprintf(publicListing, "swapped"))
		r.Put(s, "swapped-locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	}
	r.Put(first, "swapped/same", "x")
	r.Put(first, "swapped-locked/ledger", "x", stores.Retained("GOVERNANCE")...)
	r.Put(second, "swapped/same", "x")
	const both = "--bucket=swapped,swapped-locked"
	public := []string{"--bucket=swapped", "--anonymous", "--to=swapped-public", "--delete"}
	forward(first).migrate(0, both)
	forward(first).migrate(0, public...)

	other := forward(second)
	for _, flags := range [][]string{{both}, {both, "--delete", "--overwrite"}} {
		r.Mentions(other.refused(flags...), "nothing was changed: swapped, swapped-locked", "--accept-source")
	}
	r.Mentions(other.migrate(1, public...), "may be another store", "--accept-source")
	r.same("swapped", "swapped-locked")
	r.holds("swapped-public/config", "", first.URL)

	r.settled(0, both, "--delete") // the first store at another address
	r.Put(first, "swapped/config", "edited")
	forward(first).migrate(0, both)
	forward(first).migrate(0, public...)
	r.holds("swapped-public/config", "", "edited")

	var swapped atomic.Bool
	r.Mentions(r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.URL.Query().Get("volume") != "" { // the keys are next
			swapped.Store(true)
		}
		if swapped.Load() {
			pass = httputil.NewSingleHostReverseProxy(second.EndpointURL())
			second.Raw().Sign(q, q.Header.Get(testclient.HashHeader))
		}
		pass.ServeHTTP(w, q)
	}).migrate(1, "--bucket=swapped", "--delete"), "Keep the source")
	r.same("swapped")
	forward(first).settled(0, both)

	other = forward(second)
	other.migrate(0, append(public, "--accept-source")...)
	r.Mentions(other.migrate(3, both, "--accept-source", "--delete"), "swapped-locked/ledger", "--bypass-governance")
	r.holds("swapped/config", "", second.URL)
	r.holds("swapped-public/config", "", second.URL)
	r.holds("swapped-locked/ledger", "", "x")
	other.settled(0, "--bucket=swapped")
}

func governanceRetention(r *rig) {
	r.LockedBucket(r.old, "governed")
	r.Put(r.old, "governed/replaced", "1", append(stores.Retained("GOVERNANCE"), sseHeader, "AES256")...)
	gone := r.Put(r.old, "governed/gone", "1", stores.Retained("GOVERNANCE")...)
	r.Put(r.old, "governed/gap", "1")
	r.Put(r.old, "governed/gap", "2", stores.Retained("GOVERNANCE")...)
	r.Put(r.old, "governed/locked-here", "1")
	r.Put(r.old, "governed/held-here", "1")
	r.migrate(0, "--bucket=governed", "--ignore-encryption")
	r.Call(r.old, http.MethodDelete, "governed/gone", gone, "", "X-Amz-Bypass-Governance-Retention", "true")
	r.Remove(r.new, "governed/gap", r.oldestVersion("governed", "gap"))
	r.Set(r.new, "governed/locked-here", "retention",
		"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2090-01-01T00:00:00Z</RetainUntilDate></Retention>")
	r.Set(r.new, "governed/held-here", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	flags := []string{"--bucket=governed", "--delete", "--overwrite"}
	r.unchanged("governed", func() {
		r.Mentions(r.migrate(1, flags...), "governed/gap", "governed/gone", "governed/locked-here", "--bypass-governance")
	})
	r.encrypted("governed/replaced", "")

	r.Mentions(r.migrate(3, append(flags, "--bypass-governance")...), "governed/held-here", "no flag lifts it")
	r.Set(r.new, "governed/held-here", "legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	r.encrypted("governed/replaced", "AES256")
	r.same("governed")
}

// oldestVersion returns the query that selects a key's first version here.
func (r *rig) oldestVersion(bucket, key string) (query string) {
	for o := range r.new.ListObjectsIter(r.Context(), bucket, minio.ListObjectsOptions{Prefix: key, WithVersions: true}) {
		r.Check(o.Err)
		query = "versionId=" + o.VersionID
	}
	return query
}

func versioningSetHere(r *rig) {
	r.Put(r.old, "precaution", "")
	r.Put(r.old, "precaution/k", "1")
	r.migrate(0, "--bucket=precaution")
	r.Check(r.new.EnableVersioning(r.Context(), "precaution"))
	r.Put(r.old, "precaution/k", "2")
	for range 2 {
		r.Mentions(r.migrate(3, "--bucket=precaution"), "versioning setting was added here", "--delete")
		r.holds("precaution/k", "versionId=null", "1")
		r.holds("precaution/k", "", "2")
	}
	r.migrate(0, "--bucket=precaution", "--delete")
	r.same("precaution")

	r.Check(r.old.EnableVersioning(r.Context(), "precaution"))
	r.migrate(0, "--bucket=precaution")
	r.Check(r.new.SuspendVersioning(r.Context(), "precaution"))
	r.Put(r.old, "precaution/k", "3")
	r.killMigration(1, "--bucket=precaution")
	r.Mentions(r.migrate(3, "--bucket=precaution"), "versioning setting was changed here")
	r.holds("precaution", "versioning", "Suspended")
	r.same("precaution")

	r.Check(r.old.SuspendVersioning(r.Context(), "precaution"))
	r.Put(r.old, "precaution/null", "1")
	r.migrate(0, "--bucket=precaution")
	r.Check(r.new.EnableVersioning(r.Context(), "precaution"))
	r.Put(r.old, "precaution/null", "2")
	r.Mentions(r.migrate(3, "--bucket=precaution"), "versioning setting was changed here")
	r.holds("precaution", "versioning", "Enabled")
	r.holds("precaution/null", r.oldestVersion("precaution", "null"), "1")
}

func editsInPlace(r *rig) {
	const stamp = "X-Amz-Meta-Objstore-Source"
	r.fillSource("in-place", "tagged chmod plain")
	r.migrate(0, "--bucket=in-place")
	r.Set(r.new, "in-place/tagged", "tagging", stores.TagSet("by", "us"))
	h, _ := r.Call(r.new, http.MethodHead, "in-place/chmod", "", "")
	r.Put(r.new, "in-place/chmod", "", "X-Amz-Copy-Source", "in-place/chmod", "X-Amz-Metadata-Directive", "REPLACE",
		stamp, h.Get(stamp), "X-Amz-Meta-Mode", "0600")
	for _, key := range []string{"tagged", "chmod", "plain"} {
		r.Put(r.old, "in-place/"+key, "new")
	}
	r.Mentions(r.migrate(1, "--bucket=in-place"), "in-place/tagged", "in-place/chmod", "versions 1 ")
	r.holds("in-place/tagged", "tagging", "us")
	r.Mentions(r.migrate(1, "--bucket=in-place", "--delete"), "in-place/chmod", "versions 1 ")
	r.holds("in-place/chmod", "", "in-place/chmod")
	r.migrate(0, "--bucket=in-place", "--overwrite")
	r.same("in-place")
}

func restoredHere(r *rig) {
	r.VersionedBucket(r.old, "restored")
	for _, key := range []string{"gone", "replaced"} {
		r.Put(r.old, "restored/"+key, "first")
	}
	r.Put(r.old, "restored/replaced", "second")
	r.migrate(0, "--bucket=restored")
	for key, copies := range r.listVersions(r.new, "restored") {
		path := "restored/" + key
		r.Put(r.new, path, "", "X-Amz-Copy-Source", path+"?versionId="+copies[0].id)
		r.Remove(r.old, path, "versionId="+r.listVersions(r.old, "restored")[key][0].id)
	}
	for range 2 { // the first run must leave what the second needs to recognize a restore
		r.migrate(3, "--bucket=restored", "--delete")
		r.holds("restored/gone", "", "first")
		r.holds("restored/replaced", "", "first")
	}
	r.migrate(0, "--bucket=restored", "--delete", "--overwrite")
	r.holds("restored/gone", "", "first")
	r.holds("restored/replaced", "", "second")

	r.Remove(r.new, "restored/gone", "versionId="+r.listVersions(r.new, "restored")["gone"][1].id)
	r.migrate(0, "--bucket=restored", "--delete")
	r.same("restored")
}

func copiedMarkers(r *rig) {
	r.VersionedBucket(r.old, "markers")
	for _, key := range []string{"k", "deleted-here"} {
		r.Put(r.old, "markers/"+key, "1")
	}
	r.Check(r.old.SuspendVersioning(r.Context(), "markers"))
	r.Remove(r.old, "markers/k", "")
	r.migrate(0, "--bucket=markers")
	r.Put(r.old, "markers/k", "2")
	r.migrate(0, "--bucket=markers", "--delete")
	r.same("markers")

	r.Remove(r.new, "markers/deleted-here", "")
	r.Put(r.old, "markers/deleted-here", "2")
	r.unchanged("markers", func() { r.Mentions(r.migrate(1, "--bucket=markers", "--delete"), "written or deleted here") })
}

func encryptedFolder(r *rig) {
	r.Put(r.old, "folders", "")
	r.mc("encrypt", "set", "sse-s3", "old/folders")
	r.Set(r.old, "folders", "policy", fmt.Sprintf(publicRead, "folders"))
	r.Put(r.old, "folders/dir/", "")
	r.Put(r.old, "folders/empty", "")
	r.Mentions(r.migrate(0, "--bucket=folders", "--verify"), "Read back     2")
	r.holds("folders", "policy", "GetObject")
	r.settled(0, "--bucket=folders", "--verify")
}

func finishedMigration(r *rig) {
	r.Put(r.old, "done", "")
	r.Put(r.old, "done/k", "x")
	r.Put(r.old, "done/bad", "x", "X-Amz-Tagging", "aws:x=1")
	r.Put(r.old, "done-too", "")
	r.migrate(1, "--bucket=done", "--finish")
	r.migrate(0, "--bucket=done", "--finish", "--exclude=bad", "--dry-run")
	r.Mentions(r.migrate(0, "--bucket=done", "--finish", "--exclude=bad"), "later runs will refuse")
	r.Remove(r.new, "done/k", "")
	for _, flags := range [][]string{{"--bucket=done,done-too"}, {"--bucket=done", "--finish"}, {"--bucket=done", "--prefix=k"}} {
		r.Mentions(r.refused(flags...), "nothing was changed: done:", "--ignore-finish")
	}
	r.migrate(0, "--bucket=done,done-too", "--exclude=done")
	r.empty("done")
	r.migrate(0, "--bucket=done", "--exclude=bad", "--ignore-finish")
	r.holds("done/k", "", "x")
	r.refused("--bucket=done")
}

func refusedRule(r *rig) {
	r.VersionedBucket(r.old, "rules")
	r.Set(r.old, "rules", "lifecycle", fmt.Sprintf(expireAfter, 30, `<Rule><ID>many</ID><Status>Enabled</Status><Filter/>
<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>200</NewerNoncurrentVersions>
</NoncurrentVersionExpiration></Rule>`))
	r.Mentions(r.migrate(3, "--bucket=rules"), `rule "many" is left out: 'NewerNoncurrentVersions'`)
	r.holds("rules", "lifecycle", "<Days>30<")
}

// aged returns a rig whose source lists everything as written in 2001.
func (r *rig) aged() *rig {
	return r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(_ http.Header, body []byte) {
			for _, text := range bytes.SplitAfter(body, []byte("<LastModified>"))[1:] {
				copy(text, "2001-01-01")
			}
		})
	})
}

func expiredHere(r *rig) {
	r.VersionedBucket(r.old, "expired")
	const rules = `<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status>
<Filter><Prefix>logs/</Prefix></Filter><NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays>
</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>`
	for _, key := range []string{"logs/k", "logs/k", "kept", "kept"} {
		r.Put(r.old, "expired/"+key, "x")
	}
	aged := r.aged()
	aged.migrate(0, "--bucket=expired")
	oldest := r.oldestVersion("expired", "logs/k")
	r.Set(r.old, "expired", "lifecycle", rules)
	aged.migrate(0, "--bucket=expired")
	r.Remove(r.new, "expired/logs/k", oldest) // unless the rule has just done it
	aged.settled(0, "--bucket=expired")
	r.Remove(r.new, "expired/kept", r.oldestVersion("expired", "kept"))
	r.Mentions(aged.migrate(1, "--bucket=expired"), "older version is missing")
}

// Copies keep the stamps of the release that made them. CI does not build that release.
func copiesOfRelease03(r *rig) {
	testcluster.Soak(r.T)
	binary := release.MustBinary(r, release.V03)
	r.VersionedBucket(r.old, "earlier")
	gone := r.Put(r.old, "earlier/opaque", "1", sseHeader, "aws:kms")
	r.Put(r.old, "earlier/opaque", "2", sseHeader, "aws:kms")
	r.Remove(r.old, "earlier/opaque", "")
	r.Set(r.old, "earlier", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	r.Exec(0, r.command(binary, "migrate", "old/earlier", "--dir", r.cluster.Dir))
	r.settled(0, "--bucket=earlier", "--delete")

	r.Remove(r.old, "earlier/opaque", gone)
	r.Put(r.old, "earlier/opaque", "3", sseHeader, "aws:kms")
	r.Set(r.old, "earlier", "lifecycle", fmt.Sprintf(expireAfter, 31, ""))
	if c := r.counted(0, "--bucket=earlier", "--delete"); c != (counts{Versions: 1, Removed: 1, Settings: 1}) {
		r.Errorf("%+v, want one new version, one removal and the rules", c)
	}
	r.same("earlier")
}

func withoutStatedTimes(r *rig) {
	r.VersionedBucket(r.old, "untimed")
	r.Put(r.old, "untimed/k", "x")
	r.Remove(r.old, "untimed/k", "")
	r.PutParts(r.old, "untimed", "k", 9)
	var key struct {
		AccessKey string `json:"access_key"`
		Secret    string `json:"secret_key"`
	}
	r.Check(os.WriteFile(r.Home+"/s3.json", minioPolicy("Allow * *"), 0o600))
	r.Exec(0, r.command(r.cluster.Binary, "admin", "policy", "put", "all-s3", "s3.json", "--dir", r.cluster.Dir))
	out, _ := r.Exec(0, r.command(r.cluster.Binary, "admin", "user", "add", "mover", "--policy=all-s3", "--json", "--dir", r.cluster.Dir))
	r.Check(json.Unmarshal([]byte(out), &key))
	cmd := r.command(r.cluster.Binary, "migrate", "old/untimed", "--endpoint", r.new.URL)
	cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID="+key.AccessKey, "AWS_SECRET_ACCESS_KEY="+key.Secret)
	_, warning := r.Exec(0, cmd)
	r.Mentions(warning, "warning: copies get new modification times", "admin:SetObjectTime")
	r.same("untimed")
	r.settled(0, "--bucket=untimed", "--delete")
}

func TestADamagedObjectCostsOnlyItself(t *testing.T) {
	t.Parallel()
	r := newRig(t, stores.MinIOKMS("default"))
	r.Put(r.old, "damaged", "")
	r.Put(r.old, "sound", "")
	r.Put(r.old, "sound/k", "x")
	r.Set(r.old, "damaged", "policy", fmt.Sprintf(publicRead, "damaged"))
	r.Put(r.old, "damaged/tagged", "x", "X-Amz-Tagging", "aws:x=1")
	r.Put(r.old, "damaged/full", "x", sseHeader, "aws:kms", "X-Amz-Meta-Big", strings.Repeat("m", 1988)) // its stamp does not count
	lost := []string{"damaged/tagged"}
	for i := range 12 {
		r.Put(r.old, fmt.Sprintf("damaged/%02d.ok", i), "x")
		path := fmt.Sprintf("damaged/%02d.bad", i)
		r.Put(r.old, path, string(stores.Noise(200_000))) // MinIO keeps a smaller one with its metadata
		parts, err := filepath.Glob(r.old.Dir + "/" + path + "/*/part.1")
		if err != nil || len(parts) != 1 {
			t.Fatalf("the parts of %s: %q, %v", path, parts, err)
		}
		r.Check(os.WriteFile(parts[0], stores.Noise(200_032), 0o600))
		lost = append(lost, path)
	}
	report, failures := r.Exec(1, r.migrateCommand())
	r.Mentions(failures, append(lost, "13 failed", "--exclude")...)
	r.Mentions(report, "versions 14 ")
	r.same("sound")
	r.holds("damaged", "policy", "GetObject")
	r.Mentions(r.migrate(0, "--exclude=*.bad", "--exclude=damaged/tagged", "--exclude=full", "--exclude=typo"),
		"and 9 more\n    left out by --exclude", "typo\n    this pattern of --exclude matches no key")

	// A policy must not publish a version that the source has replaced.
	r.VersionedBucket(r.old, "half")
	r.Set(r.old, "half", "policy", fmt.Sprintf(publicRead, "half"))
	r.Put(r.old, "half/k", "withdrawn")
	r.Put(r.old, "half/k", "bad", "X-Amz-Tagging", "aws:x=1")
	r.Put(r.old, "half/k", "newest")
	r.Mentions(r.migrate(1, "--bucket=half"), "policy setting waits", "--current copies the newest")
	r.migrate(0, "--bucket=half", "--prefix=k", "--current")
	r.migrate(0, "--bucket=half", "--exclude=half/k")
	r.holds("half/k", "", "newest")
	r.holds("half", "policy", "GetObject")
}
