package s3

// isSTS reports whether the request is for the STS API, which shares the S3 port.
func (q *request) isSTS() bool { return false }

// serveSTS authenticates and serves an STS request.
func (q *request) serveSTS(path string) error { return q.notBuilt() }
