package s3

import (
	"objstore/metadata"
)

func getBucketLifecycle(q *request) error { return q.notBuilt() }

func putBucketLifecycle(q *request) error { return q.notBuilt() }

func deleteBucketLifecycle(q *request) error { return q.notBuilt() }

// setExpiration adds x-amz-expiration for a current version that was read or written.
func (q *request) setExpiration(v *metadata.Version) {}

// setAbortDate adds x-amz-abort-date and x-amz-abort-rule-id for an upload created at a time in Unix milliseconds.
func (q *request) setAbortDate(created int64) {}

// lifecycleCache holds the parsed lifecycle rules of buckets. Its zero value is ready.
type lifecycleCache struct{}
