package s3

import (
	"context"
	"errors"
	"net/http"
	"time"

	"objstore/blob/read"
	"objstore/internal/base/fair"
	"objstore/internal/edge/pace"
	"objstore/s3/apierr"
)

// minPacedBytes is the length from which a body leaves net/http's buffer before its handler ends.
const minPacedBytes = 2 << 10

// download is the writer that the engine gets for object data over HTTP.
//
// It sends the status with the engine's first byte, so that a read that fails before it can still
// become an error. While the client delays it, the request holds no slot.
//
// Invariant: only Wait takes the slot again, because the engine holds no buffer then.
type download struct {
	w         *responseWriter
	status    int
	observer  Metrics
	prefix    []byte // what is left of the bytes that precede the engine's
	length    int64  // with the prefix
	fragments bool   // see pace.Writer.Begin
	begun     bool
	paced     bool // if not, Offer blocks like Write
}

// sendDownload sends a prefix, and then the n bytes that the engine writes.
func (q *request) sendDownload(status int, prefix []byte, n int64, engine func(read.Client) error) (err error) {
	d := &download{w: q.w, status: status, observer: q.h.deps.Metrics, prefix: prefix,
		length: int64(len(prefix)) + n, fragments: prefix != nil}
	defer func() { // also after a panic, which must not keep the allowance
		if !d.paced {
			return
		}
		tail := q.w.paced.Finish()
		if err == nil { // a fault of the node is never put down to the client
			err = q.w.note(tail)
		}
	}()
	if err := engine(read.Client{Writer: d, Paced: d}); err != nil {
		return err
	}
	if q.w.bytes != d.length {
		return apierr.Errorf(apierr.InternalError, "the engine wrote %d of %d bytes", q.w.bytes, d.length)
	}
	return nil
}

func (d *download) Write(p []byte) (int, error) { return d.Offer(p, time.Time{}) }

// Offer implements read.PacedWriter.
func (d *download) Offer(p []byte, deadline time.Time) (int, error) {
	if !d.begun {
		d.begun, d.w.observer = true, d.observer
		d.w.WriteHeader(d.status)
		d.paced = d.w.beginPaced(d.length, d.fragments)
	}
	if err := d.offerPrefix(deadline); err != nil || d.prefix != nil {
		return 0, err
	}
	return d.offer(p, deadline)
}

func (d *download) offerPrefix(deadline time.Time) error {
	if d.prefix == nil {
		return nil
	}
	n, err := d.offer(d.prefix, deadline)
	if d.prefix = d.prefix[n:]; len(d.prefix) == 0 {
		d.prefix = nil
	}
	return err
}

func (d *download) offer(p []byte, deadline time.Time) (int, error) {
	if pipe, ok := d.w.ResponseWriter.(*localPipe); ok {
		d.w.slot.pause()
		defer d.w.clientWait.addSince(time.Now())
		n, err := pipe.offer(p, deadline)
		d.w.countSent(n)
		return n, d.w.note(err)
	}
	if !d.paced {
		return d.w.writeBlocking(p)
	}
	n, err := d.w.paced.Offer(p, deadline)
	return n, d.w.note(err)
}

// Wait implements read.PacedWriter.
func (d *download) Wait(ctx context.Context) error {
	if pipe, ok := d.w.ResponseWriter.(*localPipe); ok {
		defer d.w.slot.resume()
		defer d.w.clientWait.addSince(time.Now())
		return pipe.wait(ctx)
	}
	if !d.paced {
		return nil
	}
	if err := d.offerPrefix(time.Time{}); err != nil {
		return err
	}
	err := d.w.paced.Wait(ctx)
	if err != nil && !errors.Is(err, ctx.Err()) {
		return d.w.note(err)
	}
	d.w.slot.resume()
	return err
}

// beginPaced starts a body, or a part of one, on w.paced. It reports false if the body is too short
// for that, or if the connection is not the node's own.
func (w *responseWriter) beginPaced(length int64, fragments bool) bool {
	if length < minPacedBytes {
		return false
	}
	if w.paced.Conn == nil {
		conn := pace.ConnOf(w.r.Context())
		if conn == nil || !reachesConnection(w.ResponseWriter) {
			return false
		}
		w.paced.Config = pace.Config{Conn: conn, Response: pacedResponse{w}, Secure: w.r.TLS != nil,
			IdleTimeout: w.idle, MinRate: minRate}
	}
	w.arm(time.Now()) // for what net/http writes after the handler
	w.paced.Begin(length, fragments)
	return true
}

// reachesConnection reports whether w is net/http's own writer, or wraps it. The console's requests
// have their browser's context, but most of them are answered into a buffer.
func reachesConnection(w http.ResponseWriter) bool {
	for {
		switch t := w.(type) {
		case http.Hijacker:
			return true
		case interface{ Unwrap() http.ResponseWriter }:
			w = t.Unwrap()
		default:
			return false
		}
	}
}

// pacedResponse implements pace.Response.
type pacedResponse struct{ w *responseWriter }

func (r pacedResponse) Write(p []byte) (int, error) { return r.w.pass(p) }
func (r pacedResponse) Flush() error                { return r.w.rc.Flush() }
func (r pacedResponse) Caller() string              { return fair.Of(r.w.caller) }
func (r pacedResponse) Delayed()                    { r.w.slot.pause() }
