package s3

import (
	"context"
	"fmt"
	"time"

	"github.com/dustin/go-humanize"

	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

const (
	// usageWait is how long the refusal of a write may wait for the bucket's usage.
	usageWait = 2 * time.Second
	// partsPerRead keeps a page of parts small, because a refusal reserves no memory for it.
	partsPerRead = 128
)

// explainQuota adds to a QuotaExceeded error what fills the quota, and how to free it. The parts of a
// killed job may fill it while the bucket lists no object. Only a caller who may see the bucket's
// usage gets the figures.
func (q *request) explainQuota(e *apierr.Error) *apierr.Error {
	if e.Code != apierr.QuotaExceeded {
		return e
	}
	abort := fmt.Sprintf("To list and abort them, run objstore uploads s3://%s or open the bucket's tab Unfinished uploads in the console. ", q.bucket)
	advice := "Unfinished uploads count too. " + abort + "Or delete objects and old versions, or ask"
	if status, own, ok := q.visibleUsage(); ok {
		size := func(bytes int64) string { return humanize.IBytes(uint64(bytes)) }
		advice = fmt.Sprintf("The quota is %s. ", size(status.Settings.QuotaBytes))
		if own > 0 {
			advice += fmt.Sprintf("This upload has stored %s so far. ", size(own))
		}
		if others := status.Usage.UploadBytes - own; others > 0 {
			advice += fmt.Sprintf("Other unfinished uploads hold %s. %s", size(others), abort)
		}
		if status.Usage.Bytes > 0 {
			advice += fmt.Sprintf("Objects and their old versions hold %s, which deleting them frees. ", size(status.Usage.Bytes))
		}
		advice += "For more room, ask"
	}
	return &apierr.Error{Code: e.Code, Err: e.Err, Detail: e.Text() + " " + advice + " an administrator to raise the quota."}
}

// visibleUsage returns the status of a bucket with a quota, if its usage is known and the caller may
// see it. own is the size of the request's own upload, which the caller must not take for a leftover.
// It is read last, so that a part which arrives meanwhile cannot count as another upload's.
func (q *request) visibleUsage() (status metadata.BucketStatus, own int64, ok bool) {
	ctx, cancel := context.WithTimeout(q.ctx(), usageWait)
	defer cancel()
	if q.h.deps.Authority.AuthorizeUsage(ctx, q.grant.Identity, q.bucket, &conditionKeys{q: q}) != nil {
		return status, 0, false
	}
	status, err := q.readStatus(ctx, q.bucket)
	id, notAPart := q.uploadID()
	for page := (object.ListPartsResult{Truncated: notAPart == nil}); page.Truncated && err == nil; {
		page, err = q.h.deps.Engine.ListParts(ctx, q.bucket, q.key, id, page.Next, partsPerRead)
		for i := range page.Parts {
			own += page.Parts[i].Size
		}
	}
	return status, own, err == nil && status.Usage.Complete && status.Settings.QuotaBytes > 0
}
