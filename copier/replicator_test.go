package copier

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

func copiesHistories(r *rig) {
	r.use(newSite(r.Rig, r.a.server, false), r.b)
	r.a.write("k", "n") // the null version
	r.a.versioned().write("k", "aa-b", "Content-Type", "text/x", "Cache-Control", "no-store", "X-Amz-Meta-A", "b  c", "X-Amz-Tagging", "t=1")
	for _, key := range []string{"k", "absent"} {
		r.sync(r.forward, Request{Key: key, Fresh: true})
	}
	r.a.tag("k", NullVersion, "changed")
	r.sync(r.forward, Request{Key: "k", Changed: []string{NullVersion}})
	for range 2 { // these have no room for a stamp
		r.a.write("full", "a", "X-Amz-Meta-A", strings.Repeat("x", 1990))
		r.sync(r.forward, Request{Key: "full"})
	}
	r.equal()
	sameTime := func(a, b minio.ObjectInfo) bool { return a.LastModified.Equal(b.LastModified) }
	if !r.minio && !slices.EqualFunc(r.a.versions("k"), r.b.versions("k"), sameTime) {
		r.Error("the copies have other times")
	}
	for _, history := range []string{"-", "a-", "-", "b"} {
		r.a.write("markers", history)
		r.sync(r.forward, Request{Key: "markers"})
		r.idle(r.forward, Request{Key: "markers", Full: true})
	}
	r.b.has("markers", map[bool]string{false: "-a--b", true: "a-b"}[r.minio])
	r.a.write("unmarked", "a-b-")
	_, err := r.forward.Sync(r.Context(), Request{Key: "unmarked"})
	r.Check(err)
	r.b.has("unmarked", "ab")
}

func copiesUnusualKeys(r *rig) {
	for _, key := range []string{"a b+%&é?", "q/below", "q"} {
		r.a.write(key, "ab-")
		r.sync(r.forward, Request{Key: key})
		r.idle(r.forward, Request{Key: key, Full: true})
	}
	for _, key := range []string{"q/below", "q/new"} {
		r.a.write(key, "c-")
		if !r.minio {
			r.sync(r.forward, Request{Key: key})
			continue
		}
		r.fails(r.forward, key, nil, "does not list")
		r.fails(r.forward, key, nil, "does not list")
	}
	if r.minio {
		for range 3 {
			r.b.purge("q", 0)
		}
		r.sync(r.forward, Request{Key: "q/below"})
		r.sync(r.forward, Request{Key: "q/new"})
	}
	r.b.has("q/below", "ab-c-")
	r.b.has("q/new", "c-")
	for range 2 {
		r.Put(r.a.server, r.a.bucket+"/folder/", "")
		r.a.write("folder/", "-")
		r.sync(r.forward, Request{Key: "folder/"})
		r.idle(r.forward, Request{Key: "folder/", Full: true})
	}
	if len(r.b.versions("folder/")) == 0 {
		r.Error("the folder is missing")
	}
	r.withLocks()
	for key, header := range map[string][]string{"tagged/": {"X-Amz-Tagging", "t=1"}, "encrypted/": {sseHeader, "AES256"}} {
		r.Put(r.a.server, r.a.bucket+"/"+key, "", header...)
		r.sync(r.forward, Request{Key: key})
		r.skips(r.idle(r.forward, Request{Key: key, Full: true}))
		id := r.a.versions(key)[0].VersionID
		if key == "tagged/" {
			r.a.tag(key, id, "2")
		} else {
			r.Set(r.a.server, r.a.bucket+"/"+key, "legal-hold&versionId="+id, "<LegalHold><Status>ON</Status></LegalHold>")
		}
		result := r.sync(r.forward, Request{Key: key, Changed: []string{id}})
		if r.minio {
			r.skips(result, id)
		} else {
			r.equal()
		}
	}
}

// upload writes an object in parts of these sizes, with a checksum.
func (s *site) upload(key string, sum minio.ChecksumType, e encrypt.ServerSide, sizes ...int) {
	core := minio.Core{Client: s.server.Client}
	o := minio.PutObjectOptions{ServerSideEncryption: e}
	if sum.IsSet() {
		o.UserMetadata = map[string]string{"X-Amz-Checksum-Algorithm": sum.String()}
	}
	id, err := core.NewMultipartUpload(s.Context(), s.bucket, key, o)
	s.Check(err)
	var parts []minio.CompletePart
	for i, size := range sizes {
		h, _ := s.Call(s.server, http.MethodPut, s.bucket+"/"+key, partQuery(id, i+1).Encode(), string(stores.Noise(size)))
		parts = append(parts, minio.CompletePart{PartNumber: i + 1, ETag: ETagOf(h)})
	}
	_, err = core.CompleteMultipartUpload(s.Context(), s.bucket, key, id, parts, minio.PutObjectOptions{})
	s.Check(err)
}

func copiesPartsAndEncryption(r *rig) {
	kms, err := encrypt.NewSSEKMS("default", nil)
	r.Check(err)
	var paced, copied atomic.Int64
	r.forward.cfg.Pace = func(_ context.Context, n int) error {
		paced.Add(int64(n))
		return nil
	}
	for key, write := range map[string]func(key string){
		"parts":            func(key string) { r.a.upload(key, minio.ChecksumNone, nil, 9) },
		"composite":        func(key string) { r.a.upload(key, minio.ChecksumCRC32, nil, minPartBytes, 9) },
		"full object":      func(key string) { r.a.upload(key, minio.ChecksumCRC64NVME, nil, 9) },
		"opaque S3 parts":  func(key string) { r.a.upload(key, minio.ChecksumSHA256, encrypt.NewSSE(), 9) },
		"opaque KMS parts": func(key string) { r.a.upload(key, minio.ChecksumCRC32C, kms, 9) },
		"opaque S3":        func(key string) { r.a.write(key, "ab-c", sseHeader, "AES256") },
		"opaque KMS":       func(key string) { r.a.write(key, "ab-c", sseHeader, sseKMS) },
		"opaque fast": func(key string) {
			r.Put(r.a.server, r.a.bucket+"/"+key, string(stores.Noise(40<<10)), "X-Amz-Objstore-Etag", "fast")
		},
	} {
		write(key)
		copied.Add(r.sync(r.forward, Request{Key: key}).Bytes)
		a, b := r.a.head(key), r.b.head(key)
		if c := checksumOf(a); (c.value != "" && c != checksumOf(b)) || a.Get(sseHeader) != b.Get(sseHeader) {
			r.Errorf("%s: the copy has %v, and the original %v", key, b, a)
		}
		r.a.write(key, "z") // its condition is the copy's ETag
		copied.Add(r.sync(r.forward, Request{Key: key}).Bytes)
	}
	r.equal()
	if paced.Load() != copied.Load() {
		r.Errorf("paced %d bytes, and copied %d", paced.Load(), copied.Load())
	}

	r.a.write("customer", "a")
	secret, err := r.a.server.PutObject(r.Context(), r.a.bucket, "customer", strings.NewReader("c"), 1,
		minio.PutObjectOptions{ServerSideEncryption: customerKey(r)})
	r.Check(err)
	r.a.write("customer", "-")
	r.skips(r.sync(r.forward, Request{Key: "customer"}), secret.VersionID)
	r.a.write("customer", "b")
	r.sync(r.forward, Request{Key: "customer"})
	r.skips(r.idle(r.forward, Request{Key: "customer", Full: true}), secret.VersionID)
	r.b.has("customer", "a-b")
}

func customerKey(r *rig) encrypt.ServerSide {
	key, err := encrypt.NewSSEC(stores.Noise(32))
	r.Check(err)
	return key
}

func copiesLocks(r *rig) {
	r.withLocks()
	r.a.write("k", "c", stores.Retained(Compliance)...)
	r.sync(r.forward, Request{Key: "k", Fresh: true})
	r.equal()
	held := r.a.write("k", "h", holdHeader, "ON")
	governed := r.a.write("k", "g", stores.Retained(governance)...)
	r.a.write("k", "uv")
	r.sync(r.forward, Request{Key: "k"})
	r.equal()
	r.Set(r.a.server, r.a.bucket+"/k", "legal-hold&versionId="+held, "<LegalHold><Status>OFF</Status></LegalHold>")
	r.Set(r.a.server, r.a.bucket+"/k", "retention&versionId="+governed, "<Retention/>")
	r.sync(r.forward, Request{Key: "k", Changed: []string{held, governed},
		Unlocks: map[string]Locks{held: LegalHold, governed: Retention}})
	r.equal()
}

func outlivesDeletions(r *rig) {
	step := func(purged int, history, want string) {
		r.Helper()
		q := Request{Key: "k"}
		for range purged {
			versions := r.a.versions("k")
			v := versions[len(versions)-1]
			r.a.purge("k", len(versions)-1)
			q.Removed = append(q.Removed, Version{ID: v.VersionID, Marker: v.IsDeleteMarker, Modified: time.Now()})
		}
		r.a.write("k", history)
		r.skips(r.sync(r.forward, q))
		r.b.has("k", want)
		r.idle(r.forward, q)
		r.idle(r.forward, Request{Key: "k", Full: true})
	}
	step(0, "ab-c", "ab-c")
	step(1, "", "ab-c-")
	step(1, "", "ab-c-b")
	step(1, "", "ab-c-ba")
	r.b.purge("k", 0)
	step(0, "d", "b-c-bad")
	step(2, "", "b-c-bad-")
	step(0, "e", "b-c-bad-e")

	// A deposed leader has an old history, and must not take the newer copy for a deleted version.
	old := r.a.versions("k")[0]
	step(0, "f", "b-c-bad-ef")
	r.idle(r.forward, Request{Key: "k", Full: true,
		History: []Version{{ID: old.VersionID, ETag: old.ETag, Size: old.Size, Modified: old.LastModified}}})
}

func leavesLaterChanges(r *rig) {
	r.a.write("k", "ab-c")
	r.sync(r.forward, Request{Key: "k", BeforeSeq: 2, Fresh: true, OnlyNew: true})
	r.idle(r.forward, Request{Key: "k", BeforeSeq: 2, Full: true})
	r.a.purge("k", 0)
	r.idle(r.forward, Request{Key: "k", BeforeSeq: 2, Removed: []Version{{}}})
	if _, err := r.forward.Sync(r.Context(), Request{Key: "k", BeforeSeq: 3, Fresh: true, OnlyNew: true}); !errors.Is(err, ErrOverwrites) {
		r.Fatalf("got %v, want ErrOverwrites", err)
	}
	r.b.has("k", "a")
	r.sync(r.forward, Request{Key: "k", BeforeSeq: 4})
	r.b.has("k", "ab-")
	r.sync(r.forward, Request{Key: "k", OnlyNew: true})
	r.b.has("k", "ab-c")
}

func continuesWithoutAPlan(r *rig) {
	r.a.write("k", "abc")
	upTo := func(seq uint64) Request {
		return Request{Key: "k", BeforeSeq: seq + 1, Fresh: seq == 1, IsReplica: func(string) (bool, error) { return false, nil }}
	}
	r.sync(r.forward, upTo(1))
	before := r.b.requests.Load()
	r.sync(r.forward, upTo(2))
	if n := r.b.requests.Load() - before; n != 2 {
		r.Errorf("%d requests, want a write and its confirmation", n)
	}
	r.b.write("k", "x")
	if _, err := r.forward.Sync(r.Context(), upTo(3)); !errors.Is(err, ErrConflict) {
		r.Errorf("got %v, want a conflict", err)
	}
	r.b.has("k", "abx")
}

func readsPartsOnce(r *rig) {
	r.a.upload("k", minio.ChecksumNone, nil, minPartBytes, 9)
	var reads atomic.Int64
	r.a.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if q.Header.Get("Range") != "" {
			reads.Add(1)
		}
		pass.ServeHTTP(w, q)
	})
	r.sync(r.forward, Request{Key: "k"})
	if reads.Load() != 2 {
		r.Errorf("%d reads of two parts", reads.Load())
	}
}

func needsFewRequests(r *rig) {
	costs := func(limit int64, q Request) {
		r.Helper()
		r.forward.settings.Load().loaded = time.Now()
		before := r.b.requests.Load()
		result := r.sync(r.forward, q)
		if n := r.b.requests.Load() - before; n > limit || result.Versions+result.Updated != 1 {
			r.Errorf("%+v took %d requests, want %d: %+v", q, n, limit, result)
		}
	}
	oldest := r.a.write("k", "a")
	r.a.write("k", strings.Repeat("a", testcluster.SoakSize(firstEntries+2, 199)))
	r.sync(r.forward, Request{Key: "k"})
	r.a.write("k", "a")
	costs(5, Request{Key: "k"})
	r.a.tag("k", oldest, "1")
	costs(8, Request{Key: "k", Changed: []string{oldest}})
	r.a.write("n +", "a")
	costs(1, Request{Key: "n +", Fresh: true})
	r.b.write("m", "a-")
	absent, err := r.forward.Absent(r.Context(), []string{"k", "l", "m", "n +", "z"})
	if err != nil || !slices.Equal(absent, []bool{false, true, false, false, true}) {
		r.Errorf("absent: %v, %v", absent, err)
	}
}

func listsConflicts(r *rig) {
	r.a.write("k", "a")
	r.b.write("k", "x")
	if _, err := r.forward.Sync(r.Context(), Request{Key: "k", Fresh: true}); !errors.Is(err, ErrConflict) {
		r.Fatalf("got %v, want a conflict", err)
	}
	r.b.has("k", "x")
	r.b.write("k", "-")
	r.sync(r.forward, Request{Key: "k"})
	r.b.has("k", "x-a")
	if !r.minio {
		r.skips(r.idle(r.back, Request{Key: "k", Full: true}))
	}
}

func failsOverAndBack(r *rig) {
	r.a.write("k", "a-b")
	r.sync(r.forward, Request{Key: "k"})
	first := r.b.versions("k")[0].VersionID
	r.b.write("k", "b-")
	r.Put(r.b.server, r.b.bucket+"/k", "", "X-Amz-Copy-Source", r.b.bucket+"/k?versionId="+first)
	r.b.tag("k", first, "failed over")
	for _, home := range []*site{r.a, newSite(r.Rig, r.a.server, false).versioned()} {
		r.use(home, r.b)
		r.sync(r.back, Request{Key: "k", Full: true})
		r.equal()
		r.a.write("k", "c")
		r.sync(r.forward, Request{Key: "k"})
		r.idle(r.back, Request{Key: "k"})
	}
	r.b.has("k", "a-bb-acc")

	r.a.write("echo", "a")
	r.sync(r.forward, Request{Key: "echo"})
	r.a.write("echo", "-")
	r.idle(r.back, Request{Key: "echo", Fresh: true})
}

func failsBackRepeatedContent(r *rig) {
	for _, key := range []string{"restored", "written"} {
		r.a.write(key, "ab")
		r.sync(r.forward, Request{Key: key})
		path := r.b.bucket + "/" + key
		if key == "restored" {
			r.Put(r.b.server, path, "", "X-Amz-Copy-Source", path+"?versionId="+r.b.versions(key)[0].VersionID)
		} else {
			r.b.write(key, "a")
		}
		r.b.purge(key, 0)
		r.b.purge(key, 0)
		r.fails(r.back, key, ErrConflict, "written at the destination")
		r.a.write(key, "-")
		r.sync(r.back, Request{Key: key})
		r.a.has(key, "ab-a")
		r.idle(r.forward, Request{Key: key})
	}
}

func keepsNewerTags(r *rig) {
	original := []string{r.a.write("k", "a")}
	r.sync(r.forward, Request{Key: "k"})
	copied := []string{r.b.versions("k")[0].VersionID}
	r.a.tag("k", original[0], "1")
	r.sync(r.forward, Request{Key: "k", Changed: original})
	r.a.tag("k", original[0], "2")
	r.idle(r.back, Request{Key: "k", Relayed: copied})
	r.b.tag("k", copied[0], "3")
	r.sync(r.back, Request{Key: "k", Changed: copied})
	r.equal()
	r.b.tag("k", copied[0], "4")
	r.idle(r.forward, Request{Key: "k", Relayed: original})
	r.idle(r.forward, Request{Key: "k", Full: true, Restored: true})
	r.sync(r.forward, Request{Key: "k", Full: true, Changed: original, Restored: true})
	r.equal()
	r.b.tag("k", copied[0], "5")
	r.sync(r.forward, Request{Key: "k", Full: true})
	r.equal()
}
