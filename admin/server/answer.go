package server

import (
	"bufio"
	jsonv1 "encoding/json"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"
	"slices"
	"time"

	"objstore/admin"
)

const (
	answerPartBytes = 32 << 10
	answerTimeout   = maxProfileTime + time.Minute // for a whole answer that is no stream
)

// stallWriter drops a client that stops reading, so that its request frees what it holds. A
// ResponseWriter without deadlines, such as the console's buffer, cannot stall.
type stallWriter struct {
	http.ResponseWriter
	end time.Time
}

func newStallWriter(w http.ResponseWriter) stallWriter {
	return stallWriter{w, time.Now().Add(answerTimeout)}
}

func (s stallWriter) Write(p []byte) (written int, _ error) {
	control := http.NewResponseController(s.ResponseWriter)
	for part := range slices.Chunk(p, answerPartBytes) {
		_ = control.SetWriteDeadline(time.Now().Add(min(stallTimeout, time.Until(s.end))))
		n, err := s.ResponseWriter.Write(part)
		written += n
		if err != nil {
			return written, err
		}
	}
	_ = control.SetWriteDeadline(s.end) // HTTP/2 ends a stream at the deadline even between writes
	return written, nil
}

// writeJSON sends the text of json.MarshalIndent while it is produced. That function would keep the
// whole document in memory three times over, and the list of all buckets has 40 MB.
func writeJSON(w http.ResponseWriter, status int, v any) {
	w.Header().Set("Content-Type", contentTypeJSON)
	w.Header().Set("Cache-Control", "no-store")
	answer := &answerWriter{out: newStallWriter(w), status: status}
	parts := bufio.NewWriterSize(answer, answerPartBytes)
	// The options of version 1 keep null for nil lists, the meaning of omitempty, and durations in nanoseconds.
	switch err := json.MarshalWrite(parts, v, jsonv1.DefaultOptionsV1(), jsontext.WithIndent("  ")); {
	case err == nil:
		_ = parts.WriteByte('\n')
		_ = parts.Flush() // the client has left
	case !answer.started: // otherwise the client has left, or finds the document incomplete
		writeJSON(w, http.StatusInternalServerError, admin.Error{Kind: "internal", Message: "the answer has no JSON form"})
	}
}

// answerWriter sends the status with the first part, so that a failure before that can change it.
type answerWriter struct {
	out     stallWriter
	status  int
	started bool
}

func (a *answerWriter) Write(p []byte) (int, error) {
	if !a.started {
		a.started = true
		a.out.WriteHeader(a.status)
	}
	return a.out.Write(p)
}
