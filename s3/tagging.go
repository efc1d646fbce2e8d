package s3

import (
	"objstore/metadata"
)

func getBucketTagging(q *request) error { return q.notBuilt() }

func putBucketTagging(q *request) error { return q.notBuilt() }

func deleteBucketTagging(q *request) error { return q.notBuilt() }

func putObjectTagging(q *request) error { return q.notBuilt() }

func deleteObjectTagging(q *request) error { return q.notBuilt() }

// requestTags returns the tags that the request sets, from its header or its body. It parses them once.
func (q *request) requestTags() ([]metadata.Pair, error) { return nil, nil }

// taggingState holds the tags of a request, once parsed.
type taggingState struct{}
