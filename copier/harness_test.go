package copier

import (
	"bytes"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7"

	"objstore/internal/edge/sigv4"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

const versioningOn = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"

// site is a bucket in a real store, which replication reaches through an HTTPS proxy.
type site struct {
	*stores.Rig
	server           stores.Server
	bucket           string
	endpoint         Endpoint
	fault            atomic.Pointer[stores.Fault]
	requests, writes atomic.Int64
}

// rig is a source a in objstore, and a destination b in objstore or MinIO.
type rig struct {
	*stores.Rig
	a, b          *site
	forward, back *Replicator
	minio         bool
}

func newSite(r *stores.Rig, server stores.Server, locking bool) *site {
	s := &site{Rig: r, server: server, bucket: strings.ToLower(rand.Text())}
	r.Check(server.MakeBucket(r.Context(), s.bucket, minio.MakeBucketOptions{ObjectLocking: locking}))
	proxy := httptest.NewTLSServer(server.Through(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		s.requests.Add(1)
		if !stores.Reads(q) {
			s.writes.Add(1)
			// An early refusal would otherwise race with the proxy's reading of the body.
			body, _ := io.ReadAll(q.Body) // the store refuses a short one
			q.Body = io.NopCloser(bytes.NewReader(body))
		}
		if f := s.fault.Load(); f != nil {
			(*f)(w, q, pass)
		} else {
			pass.ServeHTTP(w, q)
		}
	}))
	r.Cleanup(proxy.Close)
	s.endpoint = Endpoint{URL: proxy.URL, RootCAs: x509.NewCertPool(),
		Credentials: sigv4.Credentials{AccessKey: server.AccessKey, SecretKey: server.SecretKey}}
	s.endpoint.RootCAs.AddCert(proxy.Certificate())
	return s
}

func (s *site) versioned() *site {
	s.Set(s.server, s.bucket, "versioning", versioningOn)
	return s
}

func (s *site) retainByDefault() {
	s.Set(s.server, s.bucket, "object-lock", "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled>"+
		"<Rule><DefaultRetention><Mode>COMPLIANCE</Mode><Days>9</Days></DefaultRetention></Rule></ObjectLockConfiguration>")
}

func (s *site) inject(f stores.Fault) { s.fault.Store(&f) }
func (s *site) heal()                 { s.fault.Store(nil) }

// write adds a version for each letter, and a marker for each -. It returns the last version's ID.
func (s *site) write(key, history string, header ...string) (id string) {
	s.Helper()
	for _, c := range history {
		if c == '-' {
			s.Remove(s.server, s.bucket+"/"+key, "")
		} else {
			id = strings.TrimPrefix(s.Put(s.server, s.bucket+"/"+key, string(c), header...), "versionId=")
		}
	}
	return id
}

// versions lists a key, oldest first.
func (s *site) versions(key string) (versions []minio.ObjectInfo) {
	for o := range s.server.ListObjectsIter(s.Context(), s.bucket, minio.ListObjectsOptions{Prefix: key, Recursive: true, WithVersions: true}) {
		s.Check(o.Err)
		if o.Key == key {
			versions = append(versions, o)
		}
	}
	slices.Reverse(versions)
	return versions
}

// purge permanently deletes a key's entry number i.
func (s *site) purge(key string, i int) {
	s.Remove(s.server, s.bucket+"/"+key, "versionId="+s.versions(key)[i].VersionID)
}

// has requires a history in the notation of write.
func (s *site) has(key, want string) {
	s.Helper()
	var got string
	for _, v := range s.versions(key) {
		body := []byte("-")
		if !v.IsDeleteMarker {
			_, body = s.Call(s.server, http.MethodGet, s.bucket+"/"+key, "versionId="+v.VersionID, "")
		}
		got += string(body)
	}
	if got != want {
		s.Fatalf("%s has the history %q, want %q", key, got, want)
	}
}

func (s *site) tag(key, id, value string) {
	s.Set(s.server, s.bucket+"/"+key, "tagging&versionId="+id, stores.TagSet("t", value))
}

func (s *site) head(key string) http.Header {
	h, _ := s.Call(s.server, http.MethodHead, s.bucket+"/"+key, "", "", "X-Amz-Checksum-Mode", "ENABLED")
	return h
}

// uploads counts those below a prefix. MinIO cannot list by prefix, and adds those of other buckets.
func (s *site) uploads(prefix string) int {
	page, err := minio.Core{Client: s.server.Client}.ListMultipartUploads(s.Context(), s.bucket, "", "", "", "", 100)
	s.Check(err)
	return len(slices.DeleteFunc(page.Uploads,
		func(u minio.ObjectMultipartInfo) bool { return !strings.HasPrefix(u.Key, prefix) }))
}

func (s *site) replicatorTo(to *site) *Replicator {
	r, err := NewReplicator(Config{Source: s.endpoint, Destination: to.endpoint, SourceBucket: s.bucket,
		DestinationBucket: to.bucket, Owner: s.bucket, Term: 5, Parts: 8})
	s.Check(err)
	s.Cleanup(r.Close)
	return r
}

func (r *rig) use(a, b *site) {
	r.a = a
	r.b = b
	r.forward = a.replicatorTo(b)
	r.back = b.replicatorTo(a)
}

// withLocks changes to buckets with object lock.
func (r *rig) withLocks() { r.use(newSite(r.Rig, r.a.server, true), newSite(r.Rig, r.b.server, true)) }

// sync must succeed. It copies markers.
func (r *rig) sync(by *Replicator, q Request) Result {
	r.Helper()
	q.Markers = true
	result, err := by.Sync(r.Context(), q)
	if err != nil {
		r.Fatalf("%s: %v", q.Key, err)
	}
	return result
}

// fails requires an error of a class, which is nil for a refused key.
func (r *rig) fails(by *Replicator, key string, class error, text string) {
	r.Helper()
	_, err := by.Sync(r.Context(), Request{Key: key, Markers: true})
	for _, c := range []error{ErrUnavailable, ErrConflict} {
		if err == nil || errors.Is(err, c) != errors.Is(class, c) || !strings.Contains(err.Error(), text) {
			r.Fatalf("%s: got %v, want the class %v and %q", key, err, class, text)
		}
	}
}

// idle requires that a request writes nothing.
func (r *rig) idle(by *Replicator, q Request) Result {
	r.Helper()
	before := r.a.writes.Load() + r.b.writes.Load()
	result := r.sync(by, q)
	if r.a.writes.Load()+r.b.writes.Load() != before {
		r.Fatalf("%+v wrote: %+v", q, result)
	}
	return result
}

// equal requires equal buckets, which a full comparison leaves alone.
func (r *rig) equal() {
	r.Helper()
	want := r.Contents(r.a.server, r.a.bucket)
	r.HasContents(r.b.server, r.b.bucket, want)
	for key := range want {
		r.skips(r.idle(r.forward, Request{Key: key, Full: true}))
	}
}

func (r *rig) skips(result Result, ids ...string) {
	r.Helper()
	if !slices.EqualFunc(result.Skipped, ids, func(s Skip, id string) bool { return s.Version == id }) {
		r.Fatalf("skipped %v, want %v", result.Skipped, ids)
	}
}

func TestAgainstRealStores(t *testing.T) {
	shared := stores.New(t)
	node := testcluster.StartHTTPS(t, testcluster.MasterKey(t), "OBJ_ROOT_ACCESS_KEY=root-key", "OBJ_ROOT_SECRET_KEY=root-secret",
		"OBJ_LIFECYCLE_INTERVAL=1s")
	objstore := shared.ConnectTLS(node.S3(), node.TLS, "root-key", "root-secret")
	for _, vendor := range []string{"objstore", "MinIO"} {
		t.Run(vendor, func(t *testing.T) {
			destination, tests := objstore, map[string]func(*rig){
				"histories": copiesHistories, "unusual keys": copiesUnusualKeys, "parts and encryption": copiesPartsAndEncryption,
				"locks": copiesLocks, "deletions": outlivesDeletions, "requests": needsFewRequests,
				"conflicts": listsConflicts, "lost responses": survivesLostResponses, "late writes": removesLateWrites,
				"refusals": classifiesRefusals, "uploads": abortsOwnUploads, "probe": probes, "owed": namesOwedVersions,
				"locks of the copy": keepsLocksOfTheCopy,
				"default retention": keepsTheDefaultRetention,
				"later changes":     leavesLaterChanges,
				"relayed locks":     relaysStrongerLocks,
				"concurrent writes": hidesNoConcurrentWrite,
				"bounds":            boundsResponses,
				"proxy":             waitsOutAProxyWithoutARoute,
			}
			own := stores.New(t)
			if vendor == "MinIO" {
				destination = own.StartMinIO(stores.MinIO{Env: []string{stores.MinIOKMS("default")}})
			} else {
				maps.Copy(tests, map[string]func(*rig){"failover": failsOverAndBack, "tags both ways": keepsNewerTags,
					"tail": continuesWithoutAPlan, "one read": readsPartsOnce,
					"expiry of kept versions": listsKeptVersions, "ordinary expiry": ignoresOrdinaryExpiry,
					"probe objects": skipsOnlyProbeObjects, "repeated content": failsBackRepeatedContent})
			}
			maps.Copy(tests, transferTests)
			for name, test := range tests {
				t.Run(name, func(t *testing.T) {
					if vendor == "MinIO" && !slices.Contains([]string{"histories", "unusual keys", "refusals"}, name) {
						testcluster.Soak(t)
					}
					r := &rig{Rig: new(stores.New(t)), minio: vendor == "MinIO"}
					r.use(newSite(r.Rig, objstore, false).versioned(), newSite(r.Rig, destination, false).versioned())
					test(r)
				})
			}
		})
	}
}
