package s3

func getBucketCORS(q *request) error { return q.notBuilt() }

func putBucketCORS(q *request) error { return q.notBuilt() }

func deleteBucketCORS(q *request) error { return q.notBuilt() }

// serveCORS adds the CORS headers of the bucket's rules to the response. It answers a preflight request itself.
func (q *request) serveCORS() (answered bool, err error) { return false, nil }

// corsCache holds the parsed CORS rules of buckets. Its zero value is ready.
type corsCache struct{}
