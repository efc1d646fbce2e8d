package copier

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// transferTests are the cases of TestAgainstRealStores that concern how one version travels.
var transferTests = map[string]func(*rig){
	"transfer: encoded metadata":  keepsEncodedMetadata,
	"transfer: full metadata":     stampsFullMetadata,
	"transfer: default key":       usesTheDefaultKey,
	"transfer: fast parts":        sendsFastPartsOnce,
	"transfer: lost parts":        repeatsOnlyLostParts,
	"transfer: late parts":        outlivesALatePart,
	"transfer: adoption":          adoptsUploads,
	"transfer: old uploads":       adoptsNoOldRetention,
	"transfer: abandoned uploads": abortsAbandonedUploads,
	"transfer: damaged parts":     commitsNoDamagedPart,
	"transfer: long requests":     cutsLongRequests,
}

func (s *site) hasUploads(prefix string, want int) {
	s.Helper()
	if got := s.uploads(prefix); got != want {
		s.Fatalf("%d uploads are open, want %d", got, want)
	}
}

func isPart(q *http.Request, number string) bool {
	return q.Method == http.MethodPut && q.URL.Query().Get("partNumber") == number
}

// leader returns the Replicator of a term, which sends one part at a time, and its count of bytes.
func (r *rig) leader(term uint64) (*Replicator, *atomic.Int64) {
	cfg, sent := r.forward.cfg, new(atomic.Int64)
	cfg.Term, cfg.Parts = term, 1
	cfg.Pace = func(_ context.Context, n int) error {
		sent.Add(int64(n))
		return nil
	}
	leader, err := NewReplicator(cfg)
	r.Check(err)
	r.Cleanup(leader.Close)
	return leader, sent
}

// sends requires the leader of a term to copy a key with so many bytes, and to leave no upload.
func (r *rig) sends(term uint64, key string, want int64) {
	r.Helper()
	leader, sent := r.leader(term)
	r.sync(leader, Request{Key: key, Fresh: true})
	if sent.Load() != want {
		r.Errorf("%s: sent %d bytes, want %d", key, sent.Load(), want)
	}
	r.b.hasUploads(key, 0)
}

// interrupt cancels the copy of a key at one of its parts.
func (r *rig) interrupt(leader *Replicator, key, part string) {
	r.Helper()
	ctx, cancel := context.WithCancel(r.Context())
	defer cancel()
	r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if isPart(q, part) {
			cancel()
			panic(http.ErrAbortHandler)
		}
		pass.ServeHTTP(w, q)
	})
	defer r.b.heal()
	if _, err := leader.Sync(ctx, Request{Key: key}); !errors.Is(err, ErrUnavailable) {
		r.Fatalf("%s: got %v", key, err)
	}
}

// pending answers as a bucket with a rule does.
func pending(w http.ResponseWriter, q *http.Request, pass http.Handler) {
	w.Header().Set("X-Amz-Replication-Status", "PENDING")
	pass.ServeHTTP(w, q)
}

func sendsFastPartsOnce(r *rig) {
	const size = 40 << 10
	core := minio.Core{Client: r.a.server.Client}
	id, err := core.NewMultipartUpload(r.Context(), r.a.bucket, "opaque", minio.PutObjectOptions{})
	r.Check(err)
	parts := []minio.CompletePart{{PartNumber: 1, ETag: r.putFast("opaque", partQuery(id, 1), size, http.Header{})}}
	_, err = core.CompleteMultipartUpload(r.Context(), r.a.bucket, "opaque", id, parts, minio.PutObjectOptions{})
	r.Check(err)
	r.sends(5, "opaque", size)
	r.equal()
}

func repeatsOnlyLostParts(r *rig) {
	r.a.upload("lost", minio.ChecksumCRC32, nil, minPartBytes, 9)
	var first, second, completion atomic.Bool
	r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		switch {
		case isPart(q, "1") && !first.Swap(true):
			pass.ServeHTTP(httptest.NewRecorder(), q) // only the response is lost
		case isPart(q, "2") && !second.Swap(true):
		case q.Method == http.MethodPost && q.URL.Query().Has("uploadId") && !completion.Swap(true):
		default:
			pass.ServeHTTP(w, q)
			return
		}
		w.WriteHeader(http.StatusBadGateway)
	})
	r.sends(5, "lost", minPartBytes+2*9)
	r.equal()
}

func outlivesALatePart(r *rig) {
	kms, err := encrypt.NewSSEKMS("default", nil)
	r.Check(err)
	r.a.upload("opaque late", minio.ChecksumNone, kms, minPartBytes, 9)
	r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		stores.Edit(w, q, pass, func(h http.Header, _ []byte) {
			if isPart(q, "1") {
				h.Set("Etag", cannedETag) // as if a late request had replaced the part since
			}
		})
	})
	r.sends(5, "opaque late", minPartBytes+9)
}

func adoptsUploads(r *rig) {
	kms, err := encrypt.NewSSEKMS("default", nil)
	r.Check(err)
	r.a.inject(pending)
	old, _ := r.leader(4)
	for key, c := range map[string]struct {
		sum minio.ChecksumType
		e   encrypt.ServerSide
	}{"plain": {}, "checksum": {sum: minio.ChecksumCRC64NVME}, "opaque S3": {e: encrypt.NewSSE()}, "opaque KMS": {e: kms}} {
		r.a.upload(key, c.sum, c.e, minPartBytes, 9)
		r.interrupt(old, key, "2")
		r.Check(r.forward.AbortStaleUploads(r.Context()))
		r.sends(5, key, 9)
	}
	r.a.upload("retagged", minio.ChecksumNone, nil, minPartBytes, 9)
	r.interrupt(old, "retagged", "2")
	r.a.tag("retagged", r.a.versions("retagged")[0].VersionID, "new")
	r.sends(5, "retagged", minPartBytes+9)
	r.equal()
}

func adoptsNoOldRetention(r *rig) {
	r.withLocks()
	r.a.retainByDefault()
	r.b.retainByDefault()
	r.a.inject(pending)
	old, _ := r.leader(4)
	for century, want := range map[string]int64{"20": 9, "19": minPartBytes + 9} {
		r.a.upload(century, minio.ChecksumNone, nil, minPartBytes, 9)
		r.interrupt(old, century, "2")
		r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
			stores.Edit(w, q, pass, func(_ http.Header, body []byte) {
				copy(body, bytes.ReplaceAll(body, []byte("<Initiated>20"), []byte("<Initiated>"+century)))
			})
		})
		r.sends(5, century, want)
	}
}

func abortsAbandonedUploads(r *rig) {
	const key = "abandoned"
	next, _ := r.leader(6)
	for _, notice := range []func(){
		func() { r.sync(r.forward, Request{Key: key}) },
		func() { r.Check(next.AbortStaleUploads(r.Context())) },
	} {
		r.a.upload(key, minio.ChecksumNone, nil, 9)
		r.a.heal() // the rule has been removed
		r.interrupt(r.forward, key, "1")
		r.b.hasUploads(key, 0)

		r.a.inject(pending)
		r.interrupt(r.forward, key, "1")
		r.b.hasUploads(key, 1)
		r.a.purge(key, 0)
		notice()
		r.b.hasUploads(key, 0)
	}
}

func commitsNoDamagedPart(r *rig) {
	r.b.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		if isPart(q, "1") {
			q.Body = io.NopCloser(strings.NewReader("different"))
		}
		pass.ServeHTTP(w, q)
	})
	for _, sum := range []minio.ChecksumType{minio.ChecksumNone, minio.ChecksumCRC32, minio.ChecksumCRC64NVME} {
		key := "damaged" + sum.String()
		r.a.upload(key, sum, nil, len("different"))
		r.fails(r.forward, key, nil, "")
		r.b.has(key, "")
		r.b.hasUploads(key, 0)
	}
}

func cutsLongRequests(r *rig) {
	testcluster.Soak(r)
	const size = 2*usualPartBytes + 1
	data := stores.Noise(size)
	with := func(sum minio.ChecksumType) []string { return []string{sum.Key(), sum.EncodeToString(data)} }
	r.Put(r.a.server, r.a.bucket+"/short", string(data[1:]))
	r.sends(5, "short", size-1)
	r.Put(r.a.server, r.a.bucket+"/SHA", string(data), with(minio.ChecksumSHA256)...)
	r.sends(5, "SHA", size)

	r.Put(r.a.server, r.a.bucket+"/opaque CRC", string(data), with(minio.ChecksumCRC32)...)
	r.putFast("opaque fast", nil, size, http.Header{})
	r.a.upload("opaque part", minio.ChecksumCRC32, nil, size)
	for _, key := range []string{"opaque CRC", "opaque fast", "opaque part"} {
		r.sends(5, key, size)
		r.Mentions(ETagOf(r.b.head(key)), "-3")
	}
	r.equal()
}

func TestOnlyAnUploadForTheSameCopyHasTheSamePlan(t *testing.T) {
	plan := func(change func(*upload, http.Header)) []byte {
		u := &upload{Transfer: &Transfer{}, original: &Original{stamp: NewStamp(Version{ID: "v"}, Attributes{})}}
		h := http.Header{StampHeader: {u.original.stamp.Attempt}, untilHeader: {time.Now().String()}}
		change(u, h)
		return u.describe(h)
	}
	first := plan(func(*upload, http.Header) {})
	for name, change := range map[string]func(*upload, http.Header){
		"nothing":       func(*upload, http.Header) {},
		"version":       func(u *upload, _ http.Header) { u.original.stamp = NewStamp(Version{ID: "w"}, Attributes{}) },
		"attributes":    func(u *upload, _ http.Header) { u.original.stamp = NewStamp(Version{ID: "v"}, Attributes{Hold: true}) },
		"kind of stamp": func(u *upload, _ http.Header) { u.original.stamp.Attempt = keptTimePrefix + "ABC234D" },
		"lock":          func(_ *upload, h http.Header) { h.Set(modeHeader, governance) },
		"parts":         func(u *upload, _ http.Header) { u.parts = evenParts(1) },
		"ETag below":    func(u *upload, _ http.Header) { u.current = "other" },
		"time below":    func(u *upload, _ http.Header) { u.below = time.Now() },
	} {
		if same := slices.Equal(plan(change), first); same != (name == "nothing") {
			t.Errorf("after a change of %s, the plans are equal: %t", name, same)
		}
	}
}
