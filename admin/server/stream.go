package server

import (
	"io"
	"net/http"
	"time"
)

// A stream has no time limit as a whole. Each side gives up when the other stalls.
const (
	streamWriteTimeout = time.Minute
)

// stream serves a response of any length to an authenticated request. An error from f becomes the response if f has written
// nothing. After that, the stream's own format must tell the client whether it is complete.
func stream(contentType string, f func(*http.Request, io.Writer) error) handler {
	return func(w http.ResponseWriter, c *call) {
		if err := c.admission.admitStream(); err != nil {
			c.fail(w, err)
			return
		}
		w.Header().Set("Content-Type", contentType)
		w.Header().Set("Cache-Control", "no-store")
		out := &streamWriter{w: w, permit: c.caller.Permit}
		err := f(c.Request, out)
		c.finish(err)
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(streamWriteTimeout)) // for the end of the response
		if err != nil && !out.started {
			writeError(w, nameNodesInError(c.nodeNames(), err))
		}
	}
}

// streamWriter sends each write at once, under its own deadline.
type streamWriter struct {
	w       http.ResponseWriter
	permit  Permit
	started bool
}

func (s *streamWriter) Write(p []byte) (int, error) {
	if err := s.permit.Revoked(); err != nil {
		return 0, err
	}
	s.started = true
	control := http.NewResponseController(s.w)
	if err := control.SetWriteDeadline(time.Now().Add(streamWriteTimeout)); err != nil {
		return 0, err
	}
	n, err := s.w.Write(p)
	if err == nil {
		err = control.Flush()
	}
	if err == nil { // HTTP/2 would end the stream at the deadline even between two writes
		err = control.SetWriteDeadline(time.Time{})
	}
	return n, err
}
