package migrate

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/internal/test/stores"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

const (
	complianceDefault = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>
<DefaultRetention><Mode>COMPLIANCE</Mode><Days>3000</Days></DefaultRetention></Rule></ObjectLockConfiguration>`
	expireAfter = `<LifecycleConfiguration><Rule><ID>logs</ID><Status>Enabled</Status>
<Filter><Prefix>logs/</Prefix></Filter><Expiration><Days>%d</Days></Expiration></Rule>%s</LifecycleConfiguration>`
	publicRead = `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Principal":{"AWS":["*"]},
"Action":["s3:GetObject"],"Resource":["arn:aws:s3:::%s/*"]}]}`
)

// The cases share two servers, and each has its own buckets.
func TestFromMinIO(t *testing.T) {
	t.Parallel()
	r := newRig(t, stores.MinIOKMS("default"))
	for name, test := range map[string]func(*rig){
		"odd objects arrive unchanged":          oddObjects,
		"histories arrive and catch up":         histories,
		"locks are the source's":                locks,
		"changes made here survive":             changesHere,
		"settings follow the source":            settings,
		"an unrelated bucket is left alone":     unrelatedBucket,
		"a kill at every write loses nothing":   killedAtEveryWrite,
		"lost responses add nothing twice":      lostResponses,
		"a write that arrives late is undone":   lateWrite,
		"a concurrent write is not overwritten": concurrentWrite,
		"a faulty source harms no copy":         faultySource,
		"listings span pages":                   manyPages,
		"an HTTPS source needs a trusted CA":    httpsSource,
		"quotas follow the source":              quotas,
		"policies can be stored by hand":        policiesByHand,
		"keys that MinIO does not list arrive":  hiddenKeys,
	} {
		t.Run(name, func(t *testing.T) { test(r.with(t)) })
	}
}

func oddObjects(r *rig) {
	r.Put(r.old, "odd", "")
	for _, key := range []string{"a-b", "a.b/c", "a/b", "a/A", "a0", "a b+c%20&d?#", "日本語/ü", "tab\tesc\x1b", "<x>"} {
		r.Put(r.old, "odd/"+key, key)
	}
	for _, key := range []string{"a/", "a.b/", "folder/", "empty"} {
		r.Put(r.old, "odd/"+key, "")
	}
	r.Put(r.old, "odd/headers", "not really gzip", "Content-Encoding", "gzip", "Content-Type", "text/css",
		"Cache-Control", "max-age=1,  public", "Content-Disposition", `attachment; filename="ü.css"`,
		"Expires", "Wed, 21 Oct 2037 07:28:00 GMT", "X-Amz-Meta-Who", "Zoë", "X-Amz-Meta-Content-Type", "x",
		"X-Amz-Tagging", "a=b%20c&d=e%2Bf")
	r.Put(r.old, "odd/full", "x", "X-Amz-Meta-Big", strings.Repeat("m", 2000))
	r.Put(r.old, "odd/opaque-encrypted", string(stores.Noise(100_000)), "X-Amz-Server-Side-Encryption", "aws:kms")
	r.Put(r.old, "odd/reduced", "x", "X-Amz-Storage-Class", "REDUCED_REDUNDANCY")
	r.PutParts(r.old, "odd", "parts", 5<<20+1, 5<<20, 7)
	r.PutParts(r.old, "odd", "one-part", 7)
	r.PutParts(r.old, "odd", "opaque-gaps", 0, 5<<20, 0, 7)
	summing, err := minio.New(r.old.EndpointURL().Host, &minio.Options{TrailingHeaders: true,
		Creds: credentials.NewStaticV4(r.old.AccessKey, r.old.SecretKey, "")})
	r.Check(err)
	summed := map[string]int{"summed": 9, "summed-parts": 5<<20 + 9}
	for key, size := range summed {
		_, err := summing.PutObject(r.Context(), "odd", key, bytes.NewReader(stores.Noise(size)), int64(size),
			minio.PutObjectOptions{PartSize: 5 << 20, Checksum: minio.ChecksumCRC32C})
		r.Check(err)
	}

	planned := r.counted(0, "--bucket=odd", "--dry-run")
	if exists, err := r.new.BucketExists(r.Context(), "odd"); exists || err != nil {
		r.Fatalf("after a dry run, the bucket exists: %t, %v", exists, err)
	}
	if done := r.counted(0, "--bucket=odd"); done != planned || done.Versions != 22 {
		r.Errorf("did %+v, planned %+v, want 22 versions", done, planned)
	}
	r.same("odd")
	for key := range summed {
		r.sameChecksum("odd/"+key, "X-Amz-Checksum-Crc32c")
	}
	r.Mentions(r.migrate(0, "--bucket=odd", "--verify"), "versions 0 ", "Read back     22",
		"random ETag", "REDUCED_REDUNDANCY", "CORS", "new version IDs")

	r.Put(r.old, "odd/a0", "a0", "X-Amz-Meta-Only", "the metadata is new")
	r.Put(r.old, "odd/a/b", "new")
	r.Remove(r.old, "odd/a-b", "")
	r.Mentions(r.migrate(3, "--bucket=odd"), "odd/a-b", "--delete")
	r.migrate(0, "--bucket=odd", "--delete", "--dry-run")
	r.holds("odd/a-b", "", "a-b")
	r.migrate(0, "--bucket=odd", "--delete")
	r.same("odd")
}

func histories(r *rig) {
	r.Put(r.old, "history", "")
	r.Put(r.old, "history/k", "from before versioning")
	r.migrate(0, "--bucket=history")
	r.Check(r.old.EnableVersioning(r.Context(), "history"))
	older := r.Put(r.old, "history/k", "twin", "X-Amz-Tagging", "n=1")
	newer := r.Put(r.old, "history/k", "twin", "X-Amz-Tagging", "n=2")
	r.Remove(r.old, "history/k", "")
	r.Put(r.old, "history/k", "twin")
	r.Put(r.old, "history/k2/", "")
	only := r.Put(r.old, "history/marker", "x")
	r.Remove(r.old, "history/marker", "")
	r.Remove(r.old, "history/marker", only)
	r.migrate(0, "--bucket=history")
	r.same("history")

	r.Remove(r.old, "history/k", older)
	r.Set(r.old, "history/k", "tagging&"+newer, stores.TagSet("n", "3"))
	r.Remove(r.old, "history/k", "")
	r.Put(r.old, "history/marker", "back")
	want := counts{Versions: 1, Markers: 1, Updated: 1, Removed: 1}
	for _, dry := range []string{"--dry-run", "--dry-run=false"} {
		if got := r.counted(0, "--bucket=history", "--delete", dry); got != want {
			r.Errorf("%s: %+v, want %+v", dry, got, want)
		}
	}
	r.same("history")

	r.Check(r.old.SuspendVersioning(r.Context(), "history"))
	for _, body := range []string{"null", "null again"} {
		r.Put(r.old, "history/k", body)
		r.migrate(0, "--bucket=history")
		r.same("history")
	}
	r.Remove(r.old, "history/k", "")
	r.migrate(0, "--bucket=history", "--delete")
	r.same("history")
	r.settled(0, "--bucket=history")
	r.holds("history", "versioning", "Suspended")
}

func locks(r *rig) {
	r.LockedBucket(r.old, "locks")
	r.Put(r.old, "locks/free", "x")
	r.Put(r.old, "locks/compliance", "x", stores.Retained("COMPLIANCE")...)
	r.Put(r.old, "locks/governance", "x", stores.Retained("GOVERNANCE")...)
	r.Put(r.old, "locks/held", "x", "X-Amz-Object-Lock-Legal-Hold", "ON")
	r.Set(r.old, "locks", "object-lock", complianceDefault)
	r.Put(r.old, "locks/default", "x")
	r.migrate(0, "--bucket=locks")
	r.same("locks")
	r.holds("locks", "object-lock", "<Days>3000</Days>")

	// The default is now in force here, and must not reach a version whose retention has ended.
	r.Put(r.old, "locks/expired", "x")
	r.Set(r.old, "locks/held", "legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	r.Set(r.old, "locks/compliance", "retention",
		"<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2090-01-01T00:00:00Z</RetainUntilDate></Retention>")
	r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(h http.Header, _ []byte) {
			if q.URL.Path == "/locks/expired" {
				h.Set("X-Amz-Object-Lock-Retain-Until-Date", "2020-01-01T00:00:00Z")
			}
		})
	}).migrate(0, "--bucket=locks")
	if got := r.Contents(r.new, "locks")["expired"]; got == "" || strings.Contains(got, "ANCE") {
		r.Errorf("the copy of a version with an expired retention is %q", got)
	}
	r.migrate(0, "--bucket=locks")
	r.same("locks")
	r.settled(0, "--bucket=locks")
}

func changesHere(r *rig) {
	r.VersionedBucket(r.old, "both")
	for _, key := range []string{"written", "deleted", "tagged", "restored", "gap", "edited"} {
		r.Put(r.old, "both/"+key, "1", "X-Amz-Tagging", "by=them")
	}
	r.migrate(0, "--bucket=both")
	header := func(key, name string) string {
		h, _ := r.Call(r.new, http.MethodHead, "both/"+key, "", "")
		return h.Get(name)
	}
	gap, restored := header("gap", "X-Amz-Version-Id"), header("restored", "X-Amz-Version-Id")
	r.Put(r.old, "both/gap", "2")
	r.Put(r.old, "both/restored", "2")
	r.migrate(0, "--bucket=both")

	const stamp = "X-Amz-Meta-Objstore-Source"
	r.Put(r.new, "both/written", "ours")
	r.Put(r.new, "both/edited", "2", stamp, header("edited", stamp))
	r.Put(r.new, "both/restored", "", "X-Amz-Copy-Source", "both/restored?versionId="+restored)
	own := r.Put(r.new, "both/own", "", "X-Amz-Copy-Source", "both/tagged")
	r.Remove(r.new, "both/deleted", "")
	r.Remove(r.new, "both/gap", "versionId="+gap)
	r.Set(r.new, "both/tagged", "tagging", stores.TagSet("by", "us"))
	r.Put(r.old, "both/written", "2")
	r.Put(r.old, "both/deleted", "2")
	before := fmt.Sprint(r.Contents(r.new, "both"))
	r.Mentions(r.migrate(1, "--bucket=both", "--delete"), "both/deleted, both/written", "both/gap",
		"both/tagged", "both/edited, both/restored", "Keep the source")
	if after := fmt.Sprint(r.Contents(r.new, "both")); after != before {
		r.Fatalf("the bucket changed from\n%s\nto\n%s", before, after)
	}
	r.migrate(0, "--bucket=both", "--delete", "--overwrite")
	r.holds("both/own", "", "1")
	r.Remove(r.new, "both/own", own)
	r.same("both")
}

func settings(r *rig) {
	r.VersionedBucket(r.old, "settings")
	r.Put(r.old, "settings/k", "x")
	r.Set(r.old, "settings", "policy", fmt.Sprintf(publicRead, "settings"))
	for days := 30; days < 33; days++ {
		r.Set(r.old, "settings", "tagging", stores.TagSet("days", fmt.Sprint(days)))
		r.Set(r.old, "settings", "lifecycle", fmt.Sprintf(expireAfter, days, ""))
		r.Mentions(r.migrate(0, "--bucket=settings"), "days from the source's times")
		r.holds("settings", "lifecycle", fmt.Sprintf("<Days>%d<", days))
		r.holds("settings", "tagging", fmt.Sprintf("<Value>%d<", days))
	}
	r.settled(0, "--bucket=settings")
	anonymous := r.Connect(r.new.URL, "", "")
	_, err := anonymous.StatObject(r.Context(), "settings", "k", minio.StatObjectOptions{})
	r.Check(err)

	r.Remove(r.old, "settings", "policy")
	r.Set(r.new, "settings", "lifecycle", fmt.Sprintf(expireAfter, 99, ""))
	r.Set(r.old, "settings", "lifecycle", fmt.Sprintf(expireAfter, 7, `<Rule><ID>vendor</ID><Status>Enabled</Status>
<Filter/><DelMarkerExpiration><Days>1</Days></DelMarkerExpiration></Rule>`))
	r.mc("encrypt", "set", "sse-s3", "old/settings")
	r.mc("version", "enable", "old/settings", "--excluded-prefixes", "tmp/")
	report := r.migrate(3, "--bucket=settings")
	r.Mentions(report, "lifecycle setting was changed here", "DelMarkerExpiration", "ExcludedPrefixes")
	r.holds("settings", "encryption", "AES256")
	r.holds("settings", "lifecycle", "<Days>99<")
	if policy, err := r.new.GetBucketPolicy(r.Context(), "settings"); policy != "" || err != nil {
		r.Errorf("a policy that the source dropped is still here: %s, %v", policy, err)
	}
	r.migrate(3, "--bucket=settings", "--overwrite")
	r.holds("settings", "lifecycle", "<Days>7<")
}

func unrelatedBucket(r *rig) {
	for _, s := range []stores.Server{r.old, r.new} {
		r.Put(s, "taken", "")
		r.Put(s, "taken/equal", "x")
		r.Put(s, "taken/other-metadata", "x", "X-Amz-Meta-Store", s.URL)
	}
	r.Mentions(r.migrate(1, "--bucket=taken,missing"), "was not migrated from this source", "does not exist")
	if c := r.counted(0, "--bucket=taken", "--overwrite"); c.Versions != 1 {
		r.Errorf("%+v, want only the object that differs", c)
	}
	r.same("taken")
}

func quotas(r *rig) {
	r.Put(r.old, "quota", "")
	r.Put(r.old, "quota/over", "12345")
	administer := func(args ...string) string {
		out, _ := r.Exec(0, r.command(r.cluster.Binary,
			append([]string{"admin", "bucket", "--dir", r.cluster.Dir}, args...)...))
		return out
	}
	has := func(bytes string) { r.Mentions(administer("show", "quota", "--json"), `"quota_bytes": `+bytes+",") }
	r.mc("quota", "set", "old/quota", "--size", "3")
	r.migrate(0, "--bucket=quota")
	has("3")

	r.mc("quota", "set", "old/quota", "--size", "1000")
	r.Mentions(r.migrate(3, "--bucket=quota", "--endpoint", r.new.URL), "--admin-endpoint")
	r.Put(r.old, "quota/more", "12345")
	r.migrate(0, "--bucket=quota", "--dry-run")
	has("3")
	r.migrate(0, "--bucket=quota")
	has("1000")

	administer("quota", "quota", "1MiB")
	r.Mentions(r.migrate(3, "--bucket=quota"), "quota setting was changed here")
	has("1048576")
}

func httpsSource(r *rig) {
	r.Put(r.old, "tls", "")
	r.Put(r.old, "tls/k", "x")
	front := httptest.NewTLSServer(httputil.NewSingleHostReverseProxy(r.old.EndpointURL()))
	defer front.Close()
	r.old.URL, r.Home = front.URL, r.TempDir()
	_, refusal := r.Exec(1, r.migrateCommand("--bucket=tls"))
	r.Mentions(refusal, "SSL_CERT_FILE")

	ca := r.Home + "/ca.crt"
	r.Check(os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: front.Certificate().Raw}), 0o600))
	cmd := r.migrateCommand("--bucket=tls")
	cmd.Env = append(cmd.Env, "SSL_CERT_FILE="+ca)
	r.Exec(0, cmd)
	r.holds("tls/k", "", "x")

	r.Check(os.MkdirAll(r.Home+"/.mc/certs/CAs", 0o700))
	r.Check(os.Rename(ca, r.Home+"/.mc/certs/CAs/old.crt"))
	r.settled(0, "--bucket=tls")
}

func manyPages(r *rig) {
	r.VersionedBucket(r.old, "pages")
	for i := range 24 {
		r.Put(r.old, fmt.Sprint("pages/", i%3, "/", i%4), fmt.Sprint(i))
		r.Put(r.old, fmt.Sprint("pages/", i%3, "-x"), fmt.Sprint(i))
		r.Put(r.old, fmt.Sprint("pages/", i%3, "/"), "")
	}
	paged := r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if query := q.URL.Query(); query.Has("versions") {
			query.Set("max-keys", "5")
			q.URL.RawQuery = query.Encode()
			r.old.Raw().Sign(q, q.Header.Get(testclient.HashHeader))
		}
		pass.ServeHTTP(w, q)
	})
	paged.migrate(0, "--bucket=pages")
	paged.settled(0, "--bucket=pages", "--delete")
	r.same("pages")
}

func TestFromAnotherS3Store(t *testing.T) {
	t.Parallel()
	r := &rig{Rig: stores.New(t)}
	source, old := r.StartCluster("OBJ_S3_ETAG=fast")
	r.old = old
	r.cluster, r.new = r.StartCluster("OBJ_S3_ETAG=fast")
	r.LockedBucket(r.old, "any")
	for _, key := range []string{" ", "a", "a/b", "a//b", "/lead", "../up", "./", "line\nfeed", strings.Repeat("k", 1024)} {
		r.Put(r.old, "any/"+key, key, "Expires", "0", "X-Amz-Meta-Who", "Zoë")
	}
	r.Put(r.old, "any/a", "2", append(stores.Retained("COMPLIANCE"), "X-Amz-Tagging", "a=b")...)
	r.Remove(r.old, "any/markers", "")
	r.Remove(r.old, "any/markers", "")
	r.PutParts(r.old, "any", "opaque-parts", 5<<20, 9)
	_, err := r.old.PutObject(r.Context(), "any", "opaque", bytes.NewReader(stores.Noise(20_000)), 20_000, minio.PutObjectOptions{})
	r.Check(err)
	r.Set(r.old, "any", "cors", `<CORSConfiguration><CORSRule><AllowedOrigin>https://app.example</AllowedOrigin>
<AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>`)
	r.Set(r.old, "any", "policy", fmt.Sprintf(publicRead, "any"))
	r.Set(r.old, "any", "publicAccessBlock", `<PublicAccessBlockConfiguration><BlockPublicPolicy>true</BlockPublicPolicy>
<RestrictPublicBuckets>true</RestrictPublicBuckets></PublicAccessBlockConfiguration>`)
	r.Mentions(r.migrate(0), "another ETag")
	r.same("any")
	r.holds("any", "cors", "app.example")
	r.holds("any", "publicAccessBlock", "<RestrictPublicBuckets>true")
	r.settled(0, "--verify")

	t.Run("a bucket stays empty without its Deny", func(t *testing.T) {
		r := r.with(t)
		addUser := func(d *testcluster.Dev) {
			r.Exec(0, r.command(d.Binary, "admin", "user", "add", "eve", "--dir", d.Dir))
		}
		addUser(source)
		r.Put(r.old, "guarded", "")
		r.Put(r.old, "guarded/k", "secret")
		r.Set(r.old, "guarded", "policy", `{"Version":"2012-10-17","Statement":[{"Effect":"Deny",
"Principal":{"AWS":"arn:aws:iam:::user/eve"},"Action":"s3:*","Resource":"arn:aws:s3:::guarded/*"}]}`)
		r.Mentions(r.migrate(1, "--bucket=guarded"), "restricts access")
		r.empty("guarded")
		addUser(r.cluster)
		r.migrate(0, "--bucket=guarded")
		r.same("guarded")
		r.Remove(r.new, "guarded", "policy")
		r.Mentions(r.migrate(1, "--bucket=guarded"), "no such restriction")
	})
	t.Run("the cluster is not its own source", func(t *testing.T) {
		r := r.with(t)
		r.old = r.new
		r.migrate(2)
		r.viaSource(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			pass.ServeHTTP(w, q)
		}).migrate(2, "--overwrite")
	})
}

func TestAnObjectTooLargeForOnePut(t *testing.T) {
	testcluster.Soak(t)
	r := newRig(t)
	r.Put(r.old, "large", "")
	const size = 5<<30 + 1
	_, err := r.old.PutObject(r.Context(), "large", "k", io.LimitReader(rand.NewChaCha8([32]byte{}), size), size,
		minio.PutObjectOptions{DisableContentSha256: true})
	r.Check(err)
	r.Mentions(r.migrate(0, "--verify"), "versions 1 (5.0 GiB)", "Read back     1")
}
