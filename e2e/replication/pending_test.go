package replication

import (
	"net/http"
)

const expireNoncurrent = `<LifecycleConfiguration><Rule><Status>Enabled</Status><Filter/>
<NoncurrentVersionExpiration><NoncurrentDays>1</NoncurrentDays></NoncurrentVersionExpiration>
</Rule></LifecycleConfiguration>`

// putOverdue writes two versions, and returns the one that has been noncurrent for years.
func (l *link) putOverdue(key string) string {
	old := l.put(key, "old", "X-Amz-Objstore-Last-Modified", "2020-01-01T00:00:00Z")
	l.put(key, "new", "X-Amz-Objstore-Last-Modified", "2020-01-02T00:00:00Z")
	return old
}

func (l *link) awaitExpiry(key string) {
	l.Helper()
	l.await(l.from, key+" to expire", func() bool { return len(l.versions(l.from, l.bucket, key)) == 1 })
}

func pendingBehindNewRule(l *link) {
	old := l.putOverdue("x-due")
	l.inject(refusing("x-due", http.StatusServiceUnavailable, "SlowDown"))
	l.Set(l.from.Server, l.bucket, "replication", rule(l.arn, l.replica, "x"))
	l.expiresOnlyAfterItsCopy(old)
}

func pendingBehindGap(l *link) {
	l.Set(l.from.Server, l.bucket, "replication", rule(l.arn, l.replica, "x"))
	l.drain()
	l.inject(unreachable)
	old := l.putOverdue("x-due")
	l.overflow()
	l.expiresOnlyAfterItsCopy(old)
}

// expiresOnlyAfterItsCopy starts with a version of x-due that is in no log, and that a fault keeps
// from the destination. The rule covers the prefix x.
func (l *link) expiresOnlyAfterItsCopy(old string) {
	l.hasStatus("x-due", old, "PENDING")
	want := l.Contents(l.from.Server, l.bucket)
	// Lifecycle scans in key order, so the expiry of a later key shows that it has passed x-due.
	l.hasStatus("z-uncovered", l.putOverdue("z-uncovered"), "")
	l.Set(l.from.Server, l.bucket, "lifecycle", expireNoncurrent)
	l.awaitExpiry("z-uncovered")
	l.wait(l.from, l.bucket, timedOut)
	l.hasStatus("x-due", old, "PENDING")
	l.await(l.from, "the error in the status", func() bool { return l.backlog().LastError != "" })

	l.inject(healthy)
	l.drain()
	l.HasContents(l.to.Server, l.replica, want)
	l.awaitExpiry("x-due")
	l.drain()
	l.HasContents(l.to.Server, l.replica, want)
}
