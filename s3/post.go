package s3

func postObject(q *request) error { return q.notBuilt() }

// serveForm serves a POST upload. Its credentials are in the form, so it authenticates the request itself.
func (q *request) serveForm() error { return q.notBuilt() }
