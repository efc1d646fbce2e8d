package s3

// DataObserver is an optional extension of Metrics. It is told of the object data in HTTP bodies while a request runs, so that a
// long transfer shows as a steady rate. Its methods must not block.
type DataObserver interface {
	ObserveReceived(bytes int)
	ObserveSent(bytes int)
}

// newBodyReader returns a reader of the request's HTTP body.
func (q *request) newBodyReader() *bodyReader {
	b := &bodyReader{body: q.r.Body, w: q.w, idle: q.h.cfg.IdleTimeout}
	switch q.opName() {
	case "PutObject", "UploadPart", "PostObject":
		b.observer, b.upload = q.h.data, true
	}
	return b
}
