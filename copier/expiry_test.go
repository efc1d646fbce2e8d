package copier

import (
	"errors"
	"slices"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/stores"
	"objstore/internal/test/testwait"
)

// expireAll lets a lifecycle rule put a marker on each key.
func (s *site) expireAll(keys ...string) {
	s.Set(s.server, s.bucket, "lifecycle", "<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>"+
		"<Expiration><Date>2020-01-01T00:00:00Z</Date></Expiration></Rule></LifecycleConfiguration>")
	for _, key := range keys {
		testwait.Until(s, key+" to expire", func() bool {
			return slices.ContainsFunc(s.versions(key), func(v minio.ObjectInfo) bool { return v.IsDeleteMarker })
		})
	}
	s.Remove(s.server, s.bucket, "lifecycle")
}

// listsKeptVersions fails back from b to a, which has expired what users have kept at b.
func listsKeptVersions(r *rig) {
	r.withLocks()
	keys := []string{"untagged", "held", "retained"}
	for _, key := range keys {
		r.a.write(key, "a", "X-Amz-Tagging", "tmp=1")
		r.sync(r.forward, Request{Key: key})
	}
	r.Remove(r.b.server, r.b.bucket+"/untagged", "tagging")
	r.Set(r.b.server, r.b.bucket+"/held", "legal-hold", "<LegalHold><Status>ON</Status></LegalHold>")
	r.b.retain("retained", r.b.versions("retained")[0].VersionID, governance, 1)
	r.a.expireAll(keys...)
	for _, key := range keys {
		walk := Request{Key: key, Markers: true, Full: true}
		logged := Request{Key: key, Markers: true, Changed: []string{r.b.versions(key)[0].VersionID}}
		for _, q := range []Request{logged, walk, walk} { // a retry must find it again
			if _, err := r.back.Sync(r.Context(), q); !errors.Is(err, ErrConflict) {
				r.Fatalf("%+v: got %v, want a conflict", q, err)
			}
		}
		r.sync(r.back, Request{Key: key, Full: true, SenderWins: time.Now()})
		r.idle(r.back, walk)
		r.idle(r.forward, Request{Key: key})
		r.idle(r.forward, walk)
		r.a.has(key, "a-a")
		r.b.has(key, "a")
	}
	r.a.isRetained("retained", governance, 1)
}

// ignoresOrdinaryExpiry has copies that differ from their stamps, although nobody has kept them.
func ignoresOrdinaryExpiry(r *rig) {
	r.withLocks()
	r.a.write("untouched", "a")
	r.a.write("released", "a", holdHeader, "ON")
	id := r.a.write("tagged", "a")
	r.a.write("ended", "z")
	end := time.Now().Add(5 * time.Second)
	r.a.write("ended", "a", modeHeader, governance, untilHeader, end.UTC().Format(TimeLayout))
	keys := []string{"ended", "untouched", "released", "tagged"}
	for _, key := range keys {
		r.sync(r.forward, Request{Key: key})
	}
	r.Set(r.a.server, r.a.bucket+"/tagged", "tagging", stores.TagSet("tmp", "1"))
	r.sync(r.forward, Request{Key: "tagged", Changed: []string{id}})
	r.Set(r.b.server, r.b.bucket+"/released", "legal-hold", "<LegalHold><Status>OFF</Status></LegalHold>")
	r.a.expireAll(keys...)
	testwait.Until(r, "the end of the retention", func() bool { return time.Now().After(end) })
	r.a.purge("ended", 1) // so only the stamp shows what the original had
	for _, key := range keys {
		r.idle(r.back, Request{Key: key, Full: true})
	}

	r.withLocks()
	r.b.retainByDefault()
	r.a.write("k", "a")
	r.sync(r.forward, Request{Key: "k"})
	r.a.expireAll("k")
	r.idle(r.back, Request{Key: "k", Full: true})
}
