package s3

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"objstore/internal/edge/pace"
)

// responseWriter counts, and limits the time of a response: a client that takes nothing for the idle time
// loses its connection, and so does one that after the idle time has not kept up minRate. Only the time spent in writing
// counts, not that in which the answer is being made. On the node's own connections, a pace.Writer does that for all
// but the shortest bodies (download.go). Otherwise each stretch of writing has a deadline.
type responseWriter struct {
	http.ResponseWriter
	rc     *http.ResponseController
	r      *http.Request
	idle   time.Duration
	armed  time.Time
	spent  time.Duration // in writing the body
	status int
	bytes  int64
	err    error // of the first write that the connection failed

	// readExpired says that the node has stopped reading the body. net/http then cancels the
	// request's context, just as it does when the client hangs up.
	readExpired atomic.Bool

	// clientWait is the time spent waiting for the client, other than that in spent and in paced.
	clientWait waitClock

	observer Metrics // nil unless the body is object data
	slot     requestSlot

	paced  pace.Writer     // without a Conn until beginPaced finds one
	caller context.Context // whose share pays for its allowance
}

func newResponseWriter(w http.ResponseWriter, r *http.Request, idle time.Duration) *responseWriter {
	rw := &responseWriter{ResponseWriter: w, rc: http.NewResponseController(w), r: r, idle: idle, caller: r.Context()}
	rw.arm(time.Now()) // an older request on this connection may have left a deadline that has passed
	return rw
}

// arm renews the deadline when a good part of it is used; it costs a timer, so not at every write.
func (w *responseWriter) arm(now time.Time) {
	if now.Sub(w.armed) < w.idle/4 {
		return
	}
	w.armed = now
	fair := w.idle + time.Duration(w.bytes/minRate)*time.Second - w.spent
	// The last write under this deadline must have the whole time too. A test's recorder does without deadlines.
	_ = w.rc.SetWriteDeadline(now.Add(min(w.idle, fair) + w.idle/4))
}

func (w *responseWriter) WriteHeader(status int) {
	w.arm(time.Now())
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *responseWriter) Write(p []byte) (int, error) {
	w.slot.pause() // the answer has been made, and only waits for its client
	if w.status == 0 {
		w.status = http.StatusOK
	}
	if !w.beginPaced(int64(len(p)), false) {
		return w.writeBlocking(p)
	}
	n, err := w.paced.Offer(p, time.Time{})
	return n, w.note(cmp.Or(err, w.paced.Finish()))
}

// writeBlocking writes pieces that a client at minRate takes within the idle time.
func (w *responseWriter) writeBlocking(p []byte) (int, error) {
	w.slot.pause()
	total, piece := 0, min(writePiece, minRate*max(1, int(w.idle.Seconds())))
	for began := time.Now(); ; {
		w.arm(began)
		n, err := w.pass(p[:min(len(p), piece)])
		now := time.Now()
		w.spent, began = w.spent+now.Sub(began), now
		total += n
		if p = p[n:]; err != nil || len(p) == 0 {
			return total, w.note(err)
		}
	}
}

// pass hands bytes to net/http, and counts them.
func (w *responseWriter) pass(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	w.countSent(n)
	if w.observer != nil {
		w.observer.ObserveSent(n)
	}
	return n, err
}

// note records the connection's first error, and returns err.
func (w *responseWriter) note(err error) error {
	// These two are mistakes of the handler.
	if w.err == nil && !errors.Is(err, http.ErrContentLength) && !errors.Is(err, http.ErrBodyNotAllowed) {
		w.err = err
	}
	return err
}

// set sets a header whose name is canonical already.
func (w *responseWriter) set(name, value string) { w.Header()[name] = []string{value} }

// send writes a whole answer.
func (q *request) send(status int, contentType string, body []byte) {
	q.w.set("Content-Type", contentType)
	q.w.set("Content-Length", itoa(int64(len(body))))
	q.w.WriteHeader(status)
	if q.r.Method != http.MethodHead {
		_, _ = q.w.Write(body) // a client that went away cannot be told
	}
}

// sendXML writes a buffer made by newXML and gives it back.
func (q *request) sendXML(status int, x *xmlBuf) error {
	if x.begun {
		_, _ = q.w.Write(x.b) // as in send
	} else {
		q.send(status, "application/xml", x.b)
	}
	x.release()
	return nil
}

// sendEmpty writes an answer without a body.
func (q *request) sendEmpty(status int) error {
	if status != http.StatusNoContent {
		q.w.set("Content-Length", "0")
	}
	q.w.WriteHeader(status)
	return nil
}
