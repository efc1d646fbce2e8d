package s3

import (
	"time"

	"objstore/s3/apierr"
	"objstore/s3/internal/httpdate"
)

// A tool that copies versions from another store states their times in a header. A write with that
// header either honors it or fails. Other stores ignore it, so a tool first sends it with
// HeadBucket or ListBuckets, whose response says what a write would do.

const (
	// statedTimeHeader has a prefix that makes every kind of signature cover it.
	statedTimeHeader  = "X-Amz-Objstore-Last-Modified"
	statedProbeHeader = "X-Amz-Objstore-Stated-Times"
	// actionStateTime is an admin action, so that neither s3:* nor a bucket policy can allow it. An
	// early time makes lifecycle rules remove versions, which a writer may have no right to do.
	actionStateTime  = "admin:SetObjectTime"
	statedTimeLayout = "2006-01-02T15:04:05.000Z"
)

var datedWrites = scope{"writes that add a version or delete marker", func(op *operation) bool {
	return op.name == "PutObject" || op.name == "CopyObject" || op.name == "CompleteMultipartUpload" || op.name == "DeleteObject"
}}

// authorizeStatedTime sets accessState.statedTime for a write, or answers a probe.
func (q *request) authorizeStatedTime() error {
	values := q.r.Header[statedTimeHeader]
	switch {
	case values == nil:
		return nil
	case q.op.name == "HeadBucket" || q.op.name == "ListBuckets":
		return q.answerStatedTimeProbe()
	case !q.op.writes():
		return nil
	case !datedWrites.includes(&q.op.operation) || (q.op.name == "DeleteObject" && q.query.Get("versionId") != ""):
		return apierr.Errorf(apierr.InvalidArgument, "Send x-amz-objstore-last-modified only with PutObject, CopyObject, "+
			"CompleteMultipartUpload, or DeleteObject without a version ID.").With("ArgumentName", "x-amz-objstore-last-modified")
	}
	if err := q.authorizeService(actionStateTime); err != nil {
		return err
	}
	at, ok := httpdate.Parse(values[0])
	if !ok || at.UnixMilli() <= 0 {
		return invalidHeader(statedTimeHeader, "a time after 1970-01-01, such as 2024-05-01T10:00:00.123Z")
	}
	q.access.statedTime = at.UnixMilli()
	return nil
}

func (q *request) answerStatedTimeProbe() error {
	if q.anonymous() { // it must not cost a read of group 0
		q.w.set(statedProbeHeader, "denied")
		return nil
	}
	allowed, err := q.may(permission{action: actionStateTime})
	if err != nil {
		return err
	}
	answer := "denied"
	if allowed {
		answer = "allowed"
	}
	q.w.set(statedProbeHeader, answer)
	return nil
}

// setStoredTime tells a write that stated a time which time its version or marker got.
func (q *request) setStoredTime(ms int64) {
	if q.access.statedTime != 0 && ms != 0 {
		q.w.set(statedTimeHeader, time.UnixMilli(ms).UTC().Format(statedTimeLayout))
	}
}
