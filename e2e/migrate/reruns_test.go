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
	"github.com/minio/minio-go/v7/pkg/signer"

	"objstore/e2e/internal/release"
	"objstore/internal/test/testcluster"
)

// The cases share two servers, and each has its own buckets.
func TestRepeatedRunsDestroyNothingWithoutProof(t *testing.T) {
	t.Parallel()
	r := newRig(t, minioKMS("default"))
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
		"release 0.3's copies are recognized":       copiesOfRelease03,
	} {
		t.Run(name, func(t *testing.T) { test(r.with(t)) })
	}
}

// refused requires a run to fail before it begins, and returns its message.
func (r *rig) refused(flags ...string) string {
	r.Helper()
	report, message := r.run(1, r.migrateCommand(flags...))
	if report != "" {
		r.Fatalf("the run began:\n%s", report)
	}
	return message
}

// unchanged requires a bucket here to be the same after some steps.
func (r *rig) unchanged(bucket string, steps func()) {
	r.Helper()
	before := fmt.Sprint(r.contents(r.new, bucket))
	steps()
	if after := fmt.Sprint(r.contents(r.new, bucket)); after != before {
		r.Fatalf("%s changed from\n%s\nto\n%s", bucket, before, after)
	}
}

// portForward returns a function that makes one address lead to a store, and returns its rig.
func (r *rig) portForward() func(server) *rig {
	var target atomic.Pointer[httputil.ReverseProxy]
	address := r.proxy(r.old, func(w http.ResponseWriter, q *http.Request, _ http.Handler) { target.Load().ServeHTTP(w, q) }).URL
	return func(s server) *rig {
		target.Store(httputil.NewSingleHostReverseProxy(s.EndpointURL()))
		sub := *r
		sub.old, sub.old.url = s, address
		return &sub
	}
}

func anotherStore(r *rig) {
	first, second, forward := r.old, r.startMinIO(), r.portForward()
	for _, s := range []server{first, second} {
		r.put(s, "swapped", "")
		r.put(s, "swapped/config", s.url)
		r.set(s, "swapped", "policy", fmt.Sprintf(publicListing, "swapped"))
		r.put(s, "swapped-locked", "", "X-Amz-Bucket-Object-Lock-Enabled", "true")
	}
	r.put(first, "swapped/same", "x")
	r.put(first, "swapped-locked/ledger", "x", retained("GOVERNANCE")...)
	r.put(second, "swapped/same", "x")
	const both = "--bucket=swapped,swapped-locked"
	public := []string{"--bucket=swapped", "--anonymous", "--to=swapped-public", "--delete"}
	forward(first).migrate(0, both)
	forward(first).migrate(0, public...)

	other := forward(second)
	for _, flags := range [][]string{{both}, {both, "--delete", "--overwrite"}} {
		r.mentions(other.refused(flags...), "nothing was changed: swapped, swapped-locked", "--accept-source")
	}
	r.mentions(other.migrate(1, public...), "may be another store", "--accept-source")
	r.same("swapped", "swapped-locked")
	r.holds("swapped-public/config", "", first.url)

	r.settled(0, both, "--delete") // the first store at another address
	r.put(first, "swapped/config", "edited")
	forward(first).migrate(0, both)
	forward(first).migrate(0, public...)
	r.holds("swapped-public/config", "", "edited")

	var swapped atomic.Bool
	r.mentions(r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.URL.Query().Get("volume") != "" { // the keys are next
			swapped.Store(true)
		}
		if swapped.Load() {
			pass = httputil.NewSingleHostReverseProxy(second.EndpointURL())
			q = signer.SignV4(*q, second.accessKey, second.secretKey, "", "us-east-1")
		}
		pass.ServeHTTP(w, q)
	}).migrate(1, "--bucket=swapped", "--delete"), "Keep the source")
	r.same("swapped")
	forward(first).settled(0, both)

	other = forward(second)
	other.migrate(0, append(public, "--accept-source")...)
	r.mentions(other.migrate(3, both, "--accept-source", "--delete"), "swapped-locked/ledger", "--bypass-governance")
	r.holds("swapped/config", "", second.url)
	r.holds("swapped-public/config", "", second.url)
	r.holds("swapped-locked/ledger", "", "x")
	other.settled(0, "--bucket=swapped")
}

func governanceRetention(r *rig) {
	r.lockedBucket("governed")
	r.put(r.old, "governed/replaced", "1", append(retained("GOVERNANCE"), sseHeader, "AES256")...)
	gone := r.put(r.old, "governed/gone", "1", retained("GOVERNANCE")...)
	r.put(r.old, "governed/gap", "1")
	r.put(r.old, "governed/gap", "2", retained("GOVERNANCE")...)
	r.put(r.old, "governed/locked-here", "1")
	r.put(r.old, "governed/held-here", "1")
	r.migrate(0, "--bucket=governed", "--ignore-encryption")
	r.call(r.old, http.MethodDelete, "governed/gone", gone, "", "X-Amz-Bypass-Governance-Retention", "true")
	r.remove(r.new, "governed/gap", r.oldestVersion("governed", "gap"))
	r.set(r.new, "governed/locked-here", "retention",
		"<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2090-01-01T00:00:00Z</RetainUntilDate></Retention>")
	r.set(r.new, "governed/held-here", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	flags := []string{"--bucket=governed", "--delete", "--overwrite"}
	r.unchanged("governed", func() {
		r.mentions(r.migrate(1, flags...), "governed/gap", "governed/gone", "governed/locked-here", "--bypass-governance")
	})
	r.encrypted("governed/replaced", "")

	r.mentions(r.migrate(3, append(flags, "--bypass-governance")...), "governed/held-here", "no flag lifts it")
	r.set(r.new, "governed/held-here", "legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	r.encrypted("governed/replaced", "AES256")
	r.same("governed")
}

// oldestVersion returns the query that selects a key's first version here.
func (r *rig) oldestVersion(bucket, key string) (query string) {
	for o := range r.new.ListObjectsIter(r.Context(), bucket, minio.ListObjectsOptions{Prefix: key, WithVersions: true}) {
		r.check(o.Err)
		query = "versionId=" + o.VersionID
	}
	return query
}

func versioningSetHere(r *rig) {
	r.put(r.old, "precaution", "")
	r.put(r.old, "precaution/k", "1")
	r.migrate(0, "--bucket=precaution")
	r.check(r.new.EnableVersioning(r.Context(), "precaution"))
	r.put(r.old, "precaution/k", "2")
	for range 2 {
		r.mentions(r.migrate(3, "--bucket=precaution"), "versioning setting was added here", "--delete")
		r.holds("precaution/k", "versionId=null", "1")
		r.holds("precaution/k", "", "2")
	}
	r.migrate(0, "--bucket=precaution", "--delete")
	r.same("precaution")

	r.check(r.old.EnableVersioning(r.Context(), "precaution"))
	r.migrate(0, "--bucket=precaution")
	r.check(r.new.SuspendVersioning(r.Context(), "precaution"))
	r.put(r.old, "precaution/k", "3")
	r.killMigration(1, "--bucket=precaution")
	r.mentions(r.migrate(3, "--bucket=precaution"), "versioning setting was changed here")
	r.holds("precaution", "versioning", "Suspended")
	r.same("precaution")

	r.check(r.old.SuspendVersioning(r.Context(), "precaution"))
	r.put(r.old, "precaution/null", "1")
	r.migrate(0, "--bucket=precaution")
	r.check(r.new.EnableVersioning(r.Context(), "precaution"))
	r.put(r.old, "precaution/null", "2")
	r.mentions(r.migrate(3, "--bucket=precaution"), "versioning setting was changed here")
	r.holds("precaution", "versioning", "Enabled")
	r.holds("precaution/null", r.oldestVersion("precaution", "null"), "1")
}

func editsInPlace(r *rig) {
	const stamp = "X-Amz-Meta-Objstore-Source"
	r.fillSource("in-place", "tagged chmod plain")
	r.migrate(0, "--bucket=in-place")
	r.set(r.new, "in-place/tagged", "tagging", tagSet("by", "us"))
	h, _ := r.call(r.new, http.MethodHead, "in-place/chmod", "", "")
	r.put(r.new, "in-place/chmod", "", "X-Amz-Copy-Source", "in-place/chmod", "X-Amz-Metadata-Directive", "REPLACE",
		stamp, h.Get(stamp), "X-Amz-Meta-Mode", "0600")
	for _, key := range []string{"tagged", "chmod", "plain"} {
		r.put(r.old, "in-place/"+key, "new")
	}
	r.mentions(r.migrate(1, "--bucket=in-place"), "in-place/tagged", "in-place/chmod", "versions 1 ")
	r.holds("in-place/tagged", "tagging", "us")
	r.mentions(r.migrate(1, "--bucket=in-place", "--delete"), "in-place/chmod", "versions 1 ")
	r.holds("in-place/chmod", "", "in-place/chmod")
	r.migrate(0, "--bucket=in-place", "--overwrite")
	r.same("in-place")
}

func copiedMarkers(r *rig) {
	r.versionedBucket("markers")
	for _, key := range []string{"k", "deleted-here"} {
		r.put(r.old, "markers/"+key, "1")
	}
	r.check(r.old.SuspendVersioning(r.Context(), "markers"))
	r.remove(r.old, "markers/k", "")
	r.migrate(0, "--bucket=markers")
	r.put(r.old, "markers/k", "2")
	r.migrate(0, "--bucket=markers", "--delete")
	r.same("markers")

	r.remove(r.new, "markers/deleted-here", "")
	r.put(r.old, "markers/deleted-here", "2")
	r.unchanged("markers", func() { r.mentions(r.migrate(1, "--bucket=markers", "--delete"), "written or deleted here") })
}

func encryptedFolder(r *rig) {
	r.put(r.old, "folders", "")
	r.mc("encrypt", "set", "sse-s3", "old/folders")
	r.set(r.old, "folders", "policy", fmt.Sprintf(publicRead, "folders"))
	r.put(r.old, "folders/dir/", "")
	r.put(r.old, "folders/empty", "")
	r.mentions(r.migrate(0, "--bucket=folders", "--verify"), "Read back     2")
	r.holds("folders", "policy", "GetObject")
	r.settled(0, "--bucket=folders", "--verify")
}

func finishedMigration(r *rig) {
	r.put(r.old, "done", "")
	r.put(r.old, "done/k", "x")
	r.put(r.old, "done/bad", "x", "X-Amz-Tagging", "aws:x=1")
	r.put(r.old, "done-too", "")
	r.migrate(1, "--bucket=done", "--finish")
	r.migrate(0, "--bucket=done", "--finish", "--exclude=bad", "--dry-run")
	r.mentions(r.migrate(0, "--bucket=done", "--finish", "--exclude=bad"), "later runs will refuse")
	r.remove(r.new, "done/k", "")
	for _, flags := range [][]string{{"--bucket=done,done-too"}, {"--bucket=done", "--finish"}, {"--bucket=done", "--prefix=k"}} {
		r.mentions(r.refused(flags...), "nothing was changed: done:", "--ignore-finish")
	}
	r.migrate(0, "--bucket=done,done-too", "--exclude=done")
	r.empty("done")
	r.migrate(0, "--bucket=done", "--exclude=bad", "--ignore-finish")
	r.holds("done/k", "", "x")
	r.refused("--bucket=done")
}

func refusedRule(r *rig) {
	r.versionedBucket("rules")
	r.set(r.old, "rules", "lifecycle", fmt.Sprintf(expireAfter, 30, `<Rule><ID>many</ID><Status>Enabled</Status><Filter/>
<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays><NewerNoncurrentVersions>200</NewerNoncurrentVersions>
</NoncurrentVersionExpiration></Rule>`))
	r.mentions(r.migrate(3, "--bucket=rules"), `rule "many" is left out: 'NewerNoncurrentVersions'`)
	r.holds("rules", "lifecycle", "<Days>30<")
}

// aged returns a rig whose source lists everything as written in 2001.
func (r *rig) aged() *rig {
	return r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		edit(w, q, pass, func(_ http.Header, body []byte) {
			for _, text := range bytes.SplitAfter(body, []byte("<LastModified>"))[1:] {
				copy(text, "2001-01-01")
			}
		})
	})
}

func expiredHere(r *rig) {
	r.versionedBucket("expired")
	const rules = `<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status>
<Filter><Prefix>logs/</Prefix></Filter><NoncurrentVersionExpiration><NoncurrentDays>30</NoncurrentDays>
</NoncurrentVersionExpiration></Rule></LifecycleConfiguration>`
	for _, key := range []string{"logs/k", "logs/k", "kept", "kept"} {
		r.put(r.old, "expired/"+key, "x")
	}
	aged := r.aged()
	aged.migrate(0, "--bucket=expired")
	oldest := r.oldestVersion("expired", "logs/k")
	r.set(r.old, "expired", "lifecycle", rules)
	aged.migrate(0, "--bucket=expired")
	r.remove(r.new, "expired/logs/k", oldest) // unless the rule has just done it
	aged.settled(0, "--bucket=expired")
	r.remove(r.new, "expired/kept", r.oldestVersion("expired", "kept"))
	r.mentions(aged.migrate(1, "--bucket=expired"), "older version is missing")
}

func copiesOfRelease03(r *rig) {
	binary, err := release.Binary(release.V03)
	r.check(err)
	r.versionedBucket("earlier")
	gone := r.put(r.old, "earlier/opaque", "1", sseHeader, "aws:kms")
	r.put(r.old, "earlier/opaque", "2", sseHeader, "aws:kms")
	r.remove(r.old, "earlier/opaque", "")
	r.set(r.old, "earlier", "lifecycle", fmt.Sprintf(expireAfter, 30, ""))
	r.run(0, r.command(binary, "migrate", "old/earlier", "--dir", r.cluster.Dir))
	r.settled(0, "--bucket=earlier", "--delete")

	r.remove(r.old, "earlier/opaque", gone)
	r.put(r.old, "earlier/opaque", "3", sseHeader, "aws:kms")
	r.set(r.old, "earlier", "lifecycle", fmt.Sprintf(expireAfter, 31, ""))
	if c := r.counted(0, "--bucket=earlier", "--delete"); c != (counts{Versions: 1, Removed: 1, Settings: 1}) {
		r.Errorf("%+v, want one new version, one removal and the rules", c)
	}
	r.same("earlier")
	report, _ := r.run(0, r.command(binary, "migrate", "old/earlier", "--dir", r.cluster.Dir))
	r.mentions(report, "Already here  3;")
}

func withoutStatedTimes(r *rig) {
	r.versionedBucket("untimed")
	r.put(r.old, "untimed/k", "x")
	r.remove(r.old, "untimed/k", "")
	r.putParts("untimed", "k", 9)
	var key struct {
		AccessKey string `json:"access_key"`
		Secret    string `json:"secret_key"`
	}
	r.check(os.WriteFile(r.home+"/s3.json", minioPolicy("Allow * *"), 0o600))
	r.run(0, r.command(r.cluster.Binary, "admin", "policy", "put", "all-s3", "s3.json", "--dir", r.cluster.Dir))
	out, _ := r.run(0, r.command(r.cluster.Binary, "admin", "user", "add", "mover", "--policy=all-s3", "--json", "--dir", r.cluster.Dir))
	r.check(json.Unmarshal([]byte(out), &key))
	cmd := r.command(r.cluster.Binary, "migrate", "old/untimed", "--endpoint", r.new.url)
	cmd.Env = append(cmd.Env, "AWS_ACCESS_KEY_ID="+key.AccessKey, "AWS_SECRET_ACCESS_KEY="+key.Secret)
	_, warning := r.run(0, cmd)
	r.mentions(warning, "warning: copies get new modification times", "admin:SetObjectTime")
	r.same("untimed")
	r.settled(0, "--bucket=untimed", "--delete")

	binary, err := release.Binary(release.V03)
	r.check(err)
	earlier := testcluster.Start(r.T, &testcluster.Dev{Binary: binary, Args: []string{"--nodes", "1"}, Env: testcluster.Settings()})
	r.new = r.connect(earlier.Nodes[0].S3, earlier.AccessKey, earlier.SecretKey)
	_, warning = r.run(0, r.command(r.cluster.Binary, "migrate", "old/untimed", "--dir", earlier.Dir))
	r.mentions(warning, "first upgrade the cluster")
	r.same("untimed")

	r.check(earlier.Stop())
	earlier.Binary = r.cluster.Binary
	r.check(earlier.Start(r.Context()))
	r.put(r.old, "untimed/k", "at level 3")
	r.remove(r.old, "untimed/k", "")
	r.putParts("untimed", "parts", 9)
	_, warning = r.run(0, r.command(r.cluster.Binary, "migrate", "old/untimed", "--dir", earlier.Dir, "--finish"))
	r.mentions(warning, "objstore admin upgrade finalize")
	r.same("untimed")
}

func TestADamagedObjectCostsOnlyItself(t *testing.T) {
	t.Parallel()
	r := newRig(t, minioKMS("default"))
	r.put(r.old, "damaged", "")
	r.put(r.old, "sound", "")
	r.put(r.old, "sound/k", "x")
	r.set(r.old, "damaged", "policy", fmt.Sprintf(publicRead, "damaged"))
	r.put(r.old, "damaged/tagged", "x", "X-Amz-Tagging", "aws:x=1")
	r.put(r.old, "damaged/full", "x", sseHeader, "aws:kms", "X-Amz-Meta-Big", strings.Repeat("m", 1988))
	lost := []string{"damaged/tagged", "damaged/full"}
	for i := range 12 {
		r.put(r.old, fmt.Sprintf("damaged/%02d.ok", i), "x")
		path := fmt.Sprintf("damaged/%02d.bad", i)
		r.put(r.old, path, string(noise(200_000))) // MinIO keeps a smaller one with its metadata
		parts, err := filepath.Glob(r.old.dir + "/" + path + "/*/part.1")
		if err != nil || len(parts) != 1 {
			t.Fatalf("the parts of %s: %q, %v", path, parts, err)
		}
		r.check(os.WriteFile(parts[0], noise(200_032), 0o600))
		lost = append(lost, path)
	}
	report, failures := r.run(1, r.migrateCommand())
	r.mentions(failures, append(lost, "14 failed", "--exclude")...)
	r.mentions(report, "versions 13 ")
	r.same("sound")
	r.holds("damaged", "policy", "GetObject")
	r.mentions(r.migrate(0, "--exclude=*.bad", "--exclude=damaged/tagged", "--exclude=full", "--exclude=typo"),
		"and 9 more\n    left out by --exclude", "typo\n    this pattern of --exclude matches no key")

	// A policy must not publish a version that the source has replaced.
	r.versionedBucket("half")
	r.set(r.old, "half", "policy", fmt.Sprintf(publicRead, "half"))
	r.put(r.old, "half/k", "withdrawn")
	r.put(r.old, "half/k", "bad", "X-Amz-Tagging", "aws:x=1")
	r.put(r.old, "half/k", "newest")
	r.mentions(r.migrate(1, "--bucket=half"), "policy setting waits", "--current copies the newest")
	r.migrate(0, "--bucket=half", "--prefix=k", "--current")
	r.migrate(0, "--bucket=half", "--exclude=half/k")
	r.holds("half/k", "", "newest")
	r.holds("half", "policy", "GetObject")
}
