package s3

// newBodyReader returns a reader of the request's HTTP body.
func (q *request) newBodyReader() *bodyReader {
	b := &bodyReader{body: q.r.Body, w: q.w, idle: q.h.cfg.IdleTimeout}
	switch q.opName() {
	case "PutObject", "UploadPart", "PostObject":
		b.observer, b.upload = q.h.deps.Metrics, true
	}
	return b
}
