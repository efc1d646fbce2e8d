package replication

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/must"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
)

func (l *link) serves(want map[string]string) {
	l.Helper()
	for key, body := range want {
		if got := l.served(l.to, l.replica+"/"+key); got != body {
			l.Errorf("the destination serves %q for %s, want %q", got, key, body)
		}
	}
}

// purgedSource deletes every version by its ID, in the order of the listing.
func purgedSource(l *link) {
	l.Set(l.from.Server, l.bucket, "replication", withoutMarkers(rule(l.arn, l.replica, "")))
	l.put("k", "old")
	l.put("k", "new")
	l.drain()
	want := l.Contents(l.to.Server, l.replica)
	for _, v := range l.versions(l.from, l.bucket, "") {
		l.remove(v.Key, "versionId="+v.VersionID)
		l.drain()
		l.control("resync")
		l.drain()
	}
	l.HasContents(l.to.Server, l.replica, want)
	l.put("k", "next")
	l.drain()
	l.serves(map[string]string{"k": "next"})
}

// repeatedWork lets the old site return before it is shut out.
func repeatedWork(l *link) {
	l.start()
	l.put("latest", "step10")
	l.drain()
	l.control("pause")
	l.put("blob", "bytes")
	l.remove("blob", "")
	l.put("latest", "step20")
	l.put("latest", "step30")
	live := map[string]string{"blob": "bytes", "latest": "step20"}
	for key, body := range live {
		l.Put(l.to.Server, l.replica+"/"+key, body)
	}
	l.control("resume")
	l.wait(l.from, l.bucket, blocked)
	l.serves(live)
	out := l.admin(l.from, "replication", "failed", l.bucket)
	l.Mentions(out, "\nblob", "\nlatest", "Do not resolve the conflicts here")
	if strings.Contains(out, "--sender-wins") {
		l.Errorf("the old site offers to replace the live site's data:\n%s", out)
	}
}

// silentDestination has nothing to copy, so only the wait itself calls the destination.
func silentDestination(l *link) {
	l.start()
	l.put("k", "x")
	l.drain()
	answering := func(status int, body string) stores.Fault {
		return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		}
	}
	var waits []*testcluster.Process
	for cause, fault := range map[string]stores.Fault{
		"closed the connection":   unreachable,
		"unknown or disabled":     answering(http.StatusForbidden, "<Error><Code>InvalidAccessKeyId</Code></Error>"),
		"503":                     answering(http.StatusServiceUnavailable, ""),
		"not that of an S3 store": answering(http.StatusOK, "<html>Welcome</html>"),
	} {
		l.inject(fault)
		wait, err := testcluster.StartProcess(l.adminCommand(l.from, "replication", "wait", l.bucket), must.TempFile(l, ""))
		l.Check(err)
		defer wait.Kill()
		waits = append(waits, wait)
		l.await(l.from, cause, func() bool {
			l.Check(wait.Err())
			return strings.Contains(wait.Output(), cause)
		})
	}
	// A slow answer counts. This one takes longer than release 0.5 waited for it.
	l.inject(func(w http.ResponseWriter, q *http.Request, pass http.Handler) {
		retry.Pause(q.Context(), 4*time.Second)
		pass.ServeHTTP(w, q)
	})
	for _, wait := range waits {
		l.await(l.from, "the end of the wait", func() bool { return strings.Contains(wait.Output(), "has arrived") })
	}
}

// ownBucket moves a target to the source's own address, as a changed DNS name can.
func ownBucket(r *rig, source, dr *site) {
	l := r.newLink(source, dr)
	r.LockedBucket(dr.Server, l.bucket)
	r.Set(source.Server, l.bucket, "replication", rule(l.arn, l.bucket, ""))
	l.put("k", "x")
	l.drain()
	r.admin(source, "target", "set", l.bucket, "--s3", source.URL, "--key-file", r.keyFile(source.AccessKey, source.SecretKey))
	r.await(source, "the end of the walk, or its failure", func() bool {
		b := l.backlog()
		return b.Walk == nil || b.State == admin.BacklogFailing
	})
	r.Mentions(l.backlog().LastError, "the source bucket itself")
	r.admin(source, "target", "set", l.bucket, "--s3", dr.URL, "--key-file", dr.keyFile)
	l.drain()
}

// unlistedKey shows what the manual says of MinIO.
func unlistedKey(l *link) {
	l.start()
	l.drain()
	for _, key := range []string{"run", "run/w"} {
		l.put(key, "first")
		l.drain()
	}
	l.serves(map[string]string{"run/w": "first"})
	if listed := l.versions(l.to, l.replica, "run/"); listed != nil {
		l.Errorf("MinIO lists %+v", listed)
	}
	l.put("run/w", "second")
	l.await(l.from, "the refusal", func() bool { return l.status("run/w", "") == "FAILED" })
	l.Mentions(l.admin(l.from, "replication", "failed", l.bucket), "does not list it")
}

func TestAnIdleBucketNoticesThatItsDestinationWasInstalledAnew(t *testing.T) {
	testcluster.Soak(t) // the first check comes after a minute
	t.Parallel()
	r := newRig(t)
	main, dr := r.startSite(1, "OBJ_METRICS_BUCKET_LABEL=name"), r.startDestination()
	r.admin(main, "target", "add", "dr", "--s3", dr.URL, "--key-file", dr.keyFile, "--ca-file", r.cert.File)
	r.VersionedBucket(main.Server, "photos")
	r.VersionedBucket(dr.Server, "photos")
	r.Set(main.Server, "photos", "replication", rule("dr", "photos", ""))
	r.Put(main.Server, "photos/k", "x")
	r.wait(main, "photos", arrived)

	r.destroy(dr)
	r.wait(main, "photos", timedOut)
	r.hosts-- // the same address
	dr = r.startDestination()
	r.VersionedBucket(dr.Server, "photos")
	r.wait(main, "photos", timedOut)
	r.await(main, "a finding and the alert's metric", func() bool {
		return strings.Contains(r.admin(main, "info"), "replication of bucket photos to dr is failing") &&
			strings.Contains(r.fetch(main.Nodes[0].Admin()+"/metrics"), `objstore_backlog_failing{bucket="photos",kind="replication",target="dr"} 1`)
	})
	r.Mentions(r.admin(main, "replication", "status"), "failing", "unknown or disabled")

	r.admin(main, "target", "set", "dr", "--key-file", dr.keyFile)
	r.await(main, "the copy", func() bool { return r.served(dr, "photos/k") == "x" })
	r.wait(main, "photos", arrived)
	r.await(main, "the end of the failure", func() bool { return strings.Contains(r.admin(main, "replication", "status"), "current") })
}
