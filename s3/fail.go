package s3

import (
	"io"
	"net/http"
	"time"

	"objstore/s3/apierr"
)

// refusalWait is how long a refused request may take to deliver a body nobody wants.
const refusalWait = 5 * time.Second

// fail answers with an error. When part of a body has gone out already there is no honest answer left, and the
// connection is aborted: never short with 200.
func (q *request) fail(err error) {
	err = q.explainMinIOAdmin(err)
	q.err = q.attribute(err)
	if q.w.status != 0 {
		panic(http.ErrAbortHandler)
	}
	closeErr := q.closeRDMA() // no answer while work is posted
	e := q.failRDMA(q.explainQuota(apierr.From(err)), closeErr)
	q.hurryBody(e.Code)
	q.drainBody()
	h := q.w.Header()
	clearEntityHeaders(h, e.Code)
	status := q.replyRDMA(h, e.Code.Status())
	if status == http.StatusServiceUnavailable {
		apierr.SetRetryAfter(h, q.r.Header)
	}
	switch {
	case e.Code == apierr.NotModified:
		q.w.WriteHeader(http.StatusNotModified)
		return
	case e.Code == apierr.ClientClosed:
		q.w.WriteHeader(http.StatusServiceUnavailable) // nobody reads it
		return
	}
	x := newXML()
	x.raw("<Error>")
	x.elem("Code", e.Code.String())
	x.message(e.Text())
	if q.bucket != "" {
		x.elem("BucketName", q.bucket)
	}
	if q.key != "" {
		x.elem("Key", q.key)
	}
	for _, f := range e.Fields {
		x.elem(f.Name, f.Value)
		if f.Name == "Region" { // SDKs sign again for this region, and the answer to a HEAD has no body
			q.w.set("X-Amz-Bucket-Region", f.Value)
		}
	}
	if name := writeCondition(q.r.Header); e.Code == apierr.PreconditionFailed && e.Fields == nil && name != "" {
		x.elem("Condition", name)
	}
	path, _ := wirePath(q.r)
	x.elem("Resource", path)
	x.elem("RequestId", q.id)
	x.elem("HostId", q.h.cfg.HostID)
	x.raw("</Error>")
	_ = q.sendXML(status, x)
}

// hurryBody bounds the time in which net/http, before it writes the answer, reads what is left of a small body that
// the handler did not finish: a client that stopped sending gets none.
func (q *request) hurryBody(code apierr.Code) {
	if q.r.ContentLength == 0 || q.body != nil && q.body.ended {
		return
	}
	wait := min(refusalWait, q.h.cfg.IdleTimeout/2) // well before the deadline of the answer
	if code == apierr.RequestTimeout || q.body != nil && q.body.cut.Load() {
		wait = 0
	}
	_ = q.w.rc.SetReadDeadline(time.Now().Add(wait))
}

// drainBody reads a refused body that is on its way, as far as maxDrain and the deadline of hurryBody go. net/http reads
// a quarter of a MiB and then closes the connection, and a client that is still sending sees a reset instead of the answer.
// Only for clients who have shown a credential, and never for one that waits to be asked for its body.
func (q *request) drainBody() {
	if q.anonymous() || q.r.ContentLength == 0 || q.r.ContentLength > maxDrain || q.r.Header["Expect"] != nil || q.body != nil && q.body.ended {
		return
	}
	defer q.w.clientWait.addSince(time.Now())
	_, _ = io.CopyN(io.Discard, q.r.Body, maxDrain) // what fails here has been answered already
}

// clearEntityHeaders removes what described a body that will not come.
func clearEntityHeaders(h http.Header, code apierr.Code) {
	for name := range h {
		switch name {
		case "X-Amz-Request-Id", "X-Amz-Id-2", "Server", "X-Amz-Bucket-Region", featuresHeader, writeRepeatedHeader:
		case "Vary", "Access-Control-Allow-Origin", "Access-Control-Allow-Methods", "Access-Control-Allow-Headers",
			"Access-Control-Allow-Credentials", "Access-Control-Expose-Headers", "Access-Control-Max-Age":
		case "X-Amz-Delete-Marker", "X-Amz-Version-Id", "Last-Modified", "Allow": // they describe a delete marker too
			if code != apierr.NotModified && code != apierr.NoSuchKey && code != apierr.MethodNotAllowed {
				delete(h, name)
			}
		case "ETag", "Cache-Control", "Expires":
			if code != apierr.NotModified {
				delete(h, name)
			}
		case ownKeyHeaders.algorithm: // it explains that a key is missing
			if code != apierr.InvalidRequest {
				delete(h, name)
			}
		case "Content-Range":
			if code != apierr.InvalidRange && code != apierr.InvalidPartNumber {
				delete(h, name)
			}
		default:
			delete(h, name)
		}
	}
}
