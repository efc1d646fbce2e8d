package s3

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

const (
	maxLifecycleXML = 2 << 20 // bytes
	// lifecycleAnswerBytes covers the largest rules as stored, as decoded, and as escaped XML.
	lifecycleAnswerBytes = 16 * metadata.MaxLifecycle
	// lifecycleWait is how long a response waits for the rules before it goes without its expiry headers.
	lifecycleWait = 2 * time.Second
	// transitionSizeHeader has no effect, but Terraform waits until it reads the value that it sent.
	transitionSizeHeader = "X-Amz-Transition-Default-Minimum-Object-Size"
)

// lifecycleCache holds the parsed lifecycle rules of buckets. Its zero value is ready.
type lifecycleCache = lifecycle.Cache

func getBucketLifecycle(q *request) error {
	if err := q.hold(lifecycleAnswerBytes); err != nil {
		return err
	}
	status, err := q.bucketStatus()
	if err != nil {
		return err
	}
	if len(status.Settings.Lifecycle) == 0 {
		return apierr.New(apierr.NoSuchLifecycleConfiguration)
	}
	config, err := lifecycle.Decode(status.Settings.Lifecycle)
	if err != nil {
		return &apierr.Error{Code: apierr.InternalError, Err: err,
			Detail: "This node cannot read the bucket's lifecycle rules. Upgrade it, or put the rules again."}
	}
	q.w.set(transitionSizeHeader, config.TransitionHeader())
	document := config.XML()
	q.shrink(int64(cap(document)))
	q.send(http.StatusOK, "application/xml", document)
	return nil
}

func putBucketLifecycle(q *request) error {
	var root lifecycle.Element
	if err := q.readRequiredXML(maxLifecycleXML, true, &root); err != nil {
		return err
	}
	config, err := lifecycle.FromXML(&root)
	if err != nil {
		return lifecycleError(err)
	}
	config.MinTransitionSize = q.r.Header.Get(transitionSizeHeader)
	stored, err := config.Encode()
	if err != nil {
		return lifecycleError(err)
	}
	if err := q.configureBucket(metadata.SetLifecycle, metadata.BucketSettings{Lifecycle: stored}); err != nil {
		return err
	}
	q.w.set(transitionSizeHeader, config.TransitionHeader())
	return q.sendEmpty(http.StatusOK)
}

func deleteBucketLifecycle(q *request) error {
	if err := q.configureBucket(metadata.SetLifecycle, metadata.BucketSettings{}); err != nil {
		return err
	}
	return q.sendEmpty(http.StatusNoContent)
}

// lifecycleError turns a refusal of the rules into the client's error.
func lifecycleError(err error) error {
	if e, ok := errors.AsType[*lifecycle.Error](err); ok {
		for _, code := range []apierr.Code{apierr.MalformedXML, apierr.InvalidArgument, apierr.InvalidRequest, apierr.NotImplemented} {
			if code.String() == string(e.Code) {
				return apierr.Errorf(code, "%s", e.Message)
			}
		}
	}
	return err
}

// setExpiration adds x-amz-expiration for a current version that was read or written.
func (q *request) setExpiration(v *metadata.Version) {
	if v.Bucket.Lifecycle.IsZero() || v.DeleteMarker {
		return
	}
	schedule := q.lifecycleSchedule(v.Bucket.Lifecycle)
	if schedule == nil {
		return
	}
	expiry := schedule.Current(lifecycle.Version{Key: q.key, Size: v.Size, Tags: v.Tags}, v.ModTime)
	if due, ok := expiry.Time(); ok {
		q.w.set("X-Amz-Expiration", `expiry-date="`+due.Format(http.TimeFormat)+`", rule-id="`+escapeRuleID(expiry.Rule.ID)+`"`)
	}
}

// setAbortDate adds x-amz-abort-date and x-amz-abort-rule-id for an upload created at a time in Unix milliseconds. An
// upload does not name its bucket's rules, so this costs a query.
func (q *request) setAbortDate(created int64) {
	schedule := q.lifecycleSchedule(ident.ID{})
	if schedule == nil {
		return
	}
	expiry := schedule.Upload(q.key, created)
	if due, ok := expiry.Time(); ok {
		q.w.set("X-Amz-Abort-Date", due.Format(http.TimeFormat))
		q.w.set("X-Amz-Abort-Rule-Id", escapeRuleID(expiry.Rule.ID))
	}
}

func escapeRuleID(id string) string { return string(auth.AppendEscaped(nil, id, false)) }

// lifecycleSchedule returns the cached rules with an ID, or else the bucket's present rules. It returns nil if there are
// none or they cannot be read: the headers are only advice, and must not fail a request that has succeeded.
func (q *request) lifecycleSchedule(id ident.ID) *lifecycle.Schedule {
	if cached := q.h.lifecycle.Get(id); cached != nil {
		return cached.Schedule
	}
	if !q.h.lifecycle.ShouldLoad(id, q.h.now()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(q.ctx(), lifecycleWait)
	defer cancel()
	status, err := q.readStatus(ctx, q.bucket)
	if err != nil || status.LifecycleID.IsZero() {
		return nil
	}
	if status.LifecycleID != id && !q.h.lifecycle.ShouldLoad(status.LifecycleID, q.h.now()) {
		return nil
	}
	return q.h.lifecycle.Load(status.LifecycleID, status.Settings.Lifecycle, cmp.Or(q.h.cfg.LifecycleDay, lifecycle.Day)).Schedule
}
