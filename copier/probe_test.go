package copier

import (
	"context"
	"fmt"
	"net/http"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

func skipsOnlyProbeObjects(r *rig) {
	const key = "p/" + probeName + "0123456789ABCDEF"
	r.Put(r.a.server, r.a.bucket+"/"+key, probeName)
	r.idle(r.forward, Request{Key: key, Fresh: true})
	r.a.purge(key, 0)
	r.a.write(key, "a")
	r.sync(r.forward, Request{Key: key})
	r.b.has(key, "a")
}

func probes(r *rig) {
	all := Needs{Prefix: "p/", Markers: true, Locks: true, Encryption: Encryption{Algorithm: "AES256"},
		InSource: func(_ context.Context, key string) (bool, error) { return r.a.versions(key) != nil, nil }}
	gives := func(s *site, want string) {
		r.Helper()
		r.Mentions(fmt.Sprint(Probe(r.Context(), s.endpoint, s.bucket, all)), want)
		if left := r.Contents(s.server, s.bucket); len(left) > 0 || s.uploads(all.Prefix) > 0 {
			r.Fatalf("the probe left %v and %d uploads", left, s.uploads(all.Prefix))
		}
	}
	gives(r.b, "<nil>") // without object lock
	gives(newSite(r.Rig, r.b.server, false), "versioning")
	r.withLocks()
	r.b.retainByDefault()
	gives(r.b, "<nil>")
	gives(r.a, "source bucket itself")
	r.b.refuse(http.StatusForbidden, "AccessDenied", func(q *http.Request) bool {
		return q.Method == http.MethodDelete && q.URL.Query().Has("versionId")
	})
	gives(r.b, "s3:DeleteObjectVersion")
	r.b.refuse(http.StatusOK, "", func(q *http.Request) bool { return q.Header.Get("If-Match") != "" })
	gives(r.b, "conditional writes")
	if testcluster.SoakSize(false, true) { // it waits for probeRetention
		r.b.refuse(http.StatusForbidden, "AccessDenied", func(q *http.Request) bool { return q.Header.Get(bypassHeader) != "" })
		gives(r.b, "s3:BypassGovernanceRetention")
	}
	r.b.refuse(http.StatusOK, "", stores.Reads)
	r.Mentions(fmt.Sprint(Check(r.Context(), r.b.endpoint)), "not that of an S3 store")
	r.b.heal()

	e := r.b.endpoint
	r.Check(Check(r.Context(), e))
	r.Mentions(fmt.Sprint(Probe(r.Context(), e, "absent", all)), "create the bucket")
	e.SecretKey += "x"
	r.Mentions(fmt.Sprint(Check(r.Context(), e)), "secret key is wrong")
	e.AccessKey += "X"
	r.Mentions(fmt.Sprint(Check(r.Context(), e)), "access key is unknown")
}

func usesTheDefaultKey(r *rig) {
	r.a.write("k", "a", sseHeader, sseKMS)
	r.a.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(h http.Header, _ []byte) { h.Set(kmsKeyHeader, "only-here") })
	})
	n := Needs{Encryption: Encryption{sseKMS, "only-here"}}
	wantError(r.T, Probe(r.Context(), r.b.endpoint, r.b.bucket, n), "default KMS key")
	r.Set(r.b.server, r.b.bucket, "encryption", "<ServerSideEncryptionConfiguration><Rule><"+DefaultElement+">"+
		"<SSEAlgorithm>aws:kms</SSEAlgorithm><KMSMasterKeyID>default</KMSMasterKeyID>"+
		"</"+DefaultElement+"></Rule></ServerSideEncryptionConfiguration>")
	r.Check(Probe(r.Context(), r.b.endpoint, r.b.bucket, n))
	r.a.write("k", "b", sseHeader, "AES256")
	r.sync(r.forward, Request{Key: "k"})
	r.b.has("k", "ab")
	r.Mentions(r.b.head("k").Get(kmsKeyHeader), "default")
}
