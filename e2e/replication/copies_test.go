package replication

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/encrypt"

	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

// The cases share three servers, and each has its own buckets and target. Those that stop the
// source come last.
func TestOneNodeReplicates(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	source := r.startSite(1, smallLog, "OBJ_LIFECYCLE_INTERVAL=1s")
	dr, other := r.startDestination(), r.startMinIO()
	r.subtest("to", func(r *rig) {
		for _, c := range []struct {
			name string
			test func(*link)
			ci   *site // the soak uses both destinations
		}{
			{"existing objects and later changes arrive", existingObjects, dr},
			{"a new version costs at most 10 requests", longHistory, other},
			{"permanent deletions are followed and remove nothing", permanentDeletions, dr},
			{"a purge leaves an archive alone", purgedSource, dr},
			{"older changes do not cover a write of the same bytes", repeatedWork, dr},
			{"what the live site keeps outlasts expiry at the old one", keptThroughExpiry, dr},
			{"a wait needs an answer from the destination", silentDestination, dr},
			{"a resync finds the keys that differ", unloggedDeletions, dr},
			{"a replaced bucket is filled again", replacedBucket, dr},
			{"versions behind a new rule do not expire", pendingBehindNewRule, dr},
			{"versions behind a gap do not expire", pendingBehindGap, dr},
			{"a refused key delays no other", refusedKey, dr},
			{"encrypted objects do not travel over HTTP", encryptedOverHTTP, dr},
			{"conflicts are listed and can be resolved", conflicts, dr},
			{"only named users may use a target", grants, dr},
			{"a wrong destination is named", wrongDestination, dr},
			{"a wrong address or key is named", wrongTarget, nil},
			{"a version with a customer key is listed", customerKey, nil},
		} {
			for name, to := range map[string]*site{"objstore": dr, "MinIO": other} {
				if testcluster.SoakSize(to == c.ci, true) {
					r.subtest(name+"/"+c.name, func(r *rig) {
						r.Parallel()
						c.test(r.newLink(source, to))
					})
				}
			}
		}
	})
	r.subtest("a target that leads back to the source", func(r *rig) { ownBucket(r, source, dr) })
	r.subtest("MinIO does not list a key below another", func(r *rig) { unlistedKey(r.newLink(source, other)) })
	r.subtest("through a kill, lost responses and a gap", func(r *rig) {
		testcluster.Soak(r) // CI applies these faults to three nodes
		survivesFaults(r, source, 1, r.newLink(source, dr))
	})
	r.subtest("an old backup changes nothing at the destination", func(r *rig) { restoredBackup(r, source, dr) })
	r.subtest("until it is destroyed", func(r *rig) { destroyedUnderLoad(r, source, 24, dr, other) })
}

func existingObjects(l *link) {
	for _, key := range []string{"a b+c%20&d?#", "日本語/ü", "<x>"} {
		l.put(key, key)
	}
	l.put("empty", "")
	l.put("folder/", "")
	l.put("headers", "not really gzip", "Content-Encoding", "gzip", "Content-Type", "text/css",
		"Cache-Control", "max-age=1", "X-Amz-Meta-Who", "Zoë", tagsHeader, "a=b%20c&d=e%2Bf")
	l.PutParts(l.from.Server, l.bucket, "parts", 5<<20, 7)
	held := l.put("history", "twin", holdHeader, "ON", tagsHeader, "n=1")
	locked := l.put("history", "twin", stores.Retained("COMPLIANCE")...)
	l.remove("history", "")
	l.put("history", "twin", stores.Retained("GOVERNANCE")...)
	l.hasStatus("history", held, "")
	l.start()
	l.converges()
	l.hasStatus("history", held, "COMPLETED")
	l.Mentions(l.mc(l.from, "stat", "site/"+l.bucket+"/parts"), "COMPLETED")
	l.Mentions(l.mc(l.from, "replicate", "export", "site/"+l.bucket), l.replica)

	l.set("history", "legal-hold&"+held, "<LegalHold><Status>OFF</Status></LegalHold>")
	l.set("history", "tagging&"+held, stores.TagSet("n", "2"))
	l.set("history", "retention&"+locked,
		"<Retention><Mode>COMPLIANCE</Mode><RetainUntilDate>2090-01-01T00:00:00Z</RetainUntilDate></Retention>")
	l.remove("headers", "tagging")
	l.put("copied", "", "X-Amz-Copy-Source", l.bucket+"/headers")
	l.remove("empty", "")
	l.converges()
	if l.to.Nodes != nil {
		l.sameTimes(l.versions(l.to, l.replica, ""), l.versions(l.from, l.bucket, ""))
	}
	l.resyncWritesNothing()
}

func longHistory(l *link) {
	history := testcluster.SoakSize(20, 200)
	for i := range history {
		l.put("k", fmt.Sprint(i))
	}
	l.start()
	l.drain()
	l.requests.Store(0)
	l.put("k", "one more", append(stores.Retained("COMPLIANCE"), tagsHeader, "a=b")...)
	// The count ends before the wait, whose own checks of the destination are no cost of the version.
	l.await(l.from, "the new version", func() bool { return l.status("k", "") == "COMPLETED" })
	requests := l.requests.Load()
	l.converges()
	l.Logf("version %d took %d requests", history+1, requests)
	if requests > 10 {
		l.Error("want at most 10")
	}
}

func permanentDeletions(l *link) {
	l.start()
	doomed := map[string]string{"noncurrent": l.put("noncurrent", "1"), "only": l.put("only", "1")}
	for _, key := range []string{"noncurrent", "current", "marker"} {
		l.put(key, "2")
	}
	doomed["current"], doomed["marker"] = l.put("current", "3"), l.remove("marker", "")
	l.converges()
	want := l.Contents(l.to.Server, l.replica)
	for key, version := range doomed {
		l.remove(key, version)
	}
	left := l.Contents(l.from.Server, l.bucket)
	for key, top := range map[string]string{"only": "marker\n", "current": left["current"], "marker": left["marker"]} {
		want[key] = top + want[key]
	}
	l.drain()
	l.HasContents(l.to.Server, l.replica, want)
	l.resyncWritesNothing()

	// The histories now differ, which must not stop the keys' next versions.
	for key := range doomed {
		l.put(key, "next")
	}
	for key, history := range l.Contents(l.from.Server, l.bucket) {
		newest, _, _ := strings.Cut(history, "\n")
		want[key] = newest + "\n" + want[key]
	}
	l.drain()
	l.HasContents(l.to.Server, l.replica, want)
}

func unloggedDeletions(l *link) {
	l.start()
	l.put("rolled back", "good")
	doomed := map[string]string{"rolled back": l.put("rolled back", "bad"), "emptied +": l.put("emptied +", "1")}
	l.Put(l.to.Server, l.replica+"/unrelated", "own")
	l.drain()
	l.Remove(l.from.Server, l.bucket, "replication")
	for key, version := range doomed {
		l.remove(key, version)
	}
	l.start()
	l.wait(l.from, l.bucket, blocked)
	if listed := l.failures(l.from, l.bucket); len(listed) != 1 || listed[0].Key != "emptied +" {
		l.Fatalf("listed %+v", listed)
	}
	l.admin(l.from, "replication", "resolve", l.bucket, "--sender-wins")
	l.drain()
	for key, want := range map[string]string{"rolled back": "good", "emptied +": "", "unrelated": "own"} {
		if got := l.served(l.to, l.replica+"/"+key); got != want {
			l.Errorf("%s is %q, want %q", key, got, want)
		}
	}
}

func replacedBucket(l *link) {
	l.start()
	l.put("old", "1")
	for _, noticed := range []bool{false, true} {
		l.converges()
		for _, v := range l.versions(l.to, l.replica, "") {
			l.Remove(l.to.Server, l.replica+"/"+v.Key, "versionId="+v.VersionID)
		}
		l.Remove(l.to.Server, l.replica, "")
		if noticed {
			l.put("new", "1")
			l.await(l.from, "the old object to be owed", func() bool { return l.status("old", "") == "PENDING" })
		}
		l.LockedBucket(l.to.Server, l.replica)
	}
	l.converges()
}

func refusedKey(l *link) {
	l.start()
	l.drain()
	l.inject(refusing("bad", http.StatusForbidden, "AccessDenied"))
	l.put("bad", "1")
	l.put("bad", "2")
	l.put("good", "1")
	l.await(l.from, "the later key", func() bool { return l.status("good", "") == "COMPLETED" })
	l.Call(l.to.Server, http.MethodHead, l.replica+"/good", "", "")
	l.hasStatus("bad", "", "FAILED")
	l.Mentions(l.admin(l.from, "replication", "failed", l.bucket), "bad", "injected fault")
	l.wait(l.from, l.bucket, timedOut)

	l.inject(healthy)
	l.converges()
	l.hasStatus("bad", "", "COMPLETED")
	if left := l.failures(l.from, l.bucket); len(left) > 0 {
		l.Errorf("still listed: %+v", left)
	}
}

func customerKey(l *link) {
	l.start()
	key, err := encrypt.NewSSEC(stores.Noise(32))
	l.Check(err)
	secret, err := l.from.PutObject(l.Context(), l.bucket, "k", strings.NewReader("x"), 1,
		minio.PutObjectOptions{ServerSideEncryption: key})
	l.Check(err)
	l.put("k", "newer")
	l.await(l.from, "the newer version", func() bool { return l.status("k", "") == "COMPLETED" })
	l.wait(l.from, l.bucket, blocked)
	l.Mentions(l.admin(l.from, "replication", "failed", l.bucket), secret.VersionID, "SSE-C")

	l.remove("k", "versionId="+secret.VersionID)
	l.await(l.from, "an empty list", func() bool { return len(l.failures(l.from, l.bucket)) == 0 })
	l.converges()
}

func encryptedOverHTTP(l *link) {
	l.admin(l.from, "target", "add", l.bucket+"-http", "--s3", l.Proxy(l.to.Server, healthy).URL, "--key-file", l.to.keyFile)
	l.Set(l.from.Server, l.bucket, "replication", rule(l.bucket+"-http", l.replica, ""))
	l.put("opaque", "secret", sseHeader, "AES256")
	l.put("public", "x")
	l.await(l.from, "both keys", func() bool {
		return l.status("opaque", "") != "PENDING" && l.status("public", "") == "COMPLETED"
	})
	l.Mentions(strings.ToUpper(l.admin(l.from, "replication", "failed", l.bucket)), "OPAQUE", "HTTPS")
	if len(l.versions(l.to, l.replica, "opaque")) > 0 {
		l.Fatal("an encrypted object was sent")
	}
	l.start()
	l.converges()
}
