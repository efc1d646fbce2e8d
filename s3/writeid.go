package s3

import (
	"net/http"
	"strconv"

	"objstore/internal/edge/portprobe"
	"objstore/internal/ident"
	"objstore/metadata"
)

// A client that gets no answer may repeat a write with the same ID on any node. Other servers
// ignore the ID, so every response says whether it is supported. A write that has one either honors
// it or fails. See docs/formats/write-id.md.
const (
	writeIDHeader       = "X-Amz-Objstore-Write-Id"
	writeDeadlineHeader = "X-Amz-Objstore-Write-Deadline"
	writeRepeatedHeader = "X-Objstore-Write-Repeated"
	featuresHeader      = "X-Objstore-Features"
)

var (
	writeIDHeaders   = patterns{"x-amz-objstore-write-id", "x-amz-objstore-write-deadline"}
	repeatableWrites = scope{"PutObject, DeleteObject", func(op *operation) bool {
		return op.name == "PutObject" || op.name == "DeleteObject"
	}}
	unrepeatableWrites = scope{"writes other than PutObject and DeleteObject", func(op *operation) bool {
		return op.writes() && !repeatableWrites.includes(op)
	}}

	featureList = []string{"write-id, " + portprobe.Feature}
)

// writeID returns the request's write ID, which is zero if it has none. Only the metadata leader
// judges the deadline, because nothing verifies the clock of a gateway.
func (q *request) writeID() (metadata.WriteID, error) {
	h := q.r.Header
	if !hasWriteID(h) {
		return metadata.WriteID{}, nil
	}
	return parseWriteID(h.Get(writeIDHeader), h.Get(writeDeadlineHeader))
}

func hasWriteID(h http.Header) bool { return h[writeIDHeader] != nil || h[writeDeadlineHeader] != nil }

func parseWriteID(idText, deadlineText string) (metadata.WriteID, error) {
	id, err := ident.Parse(idText)
	if err != nil || id.IsZero() {
		return metadata.WriteID{}, invalidHeader(writeIDHeader, "32 random hexadecimal digits, without hyphens")
	}
	deadline, err := strconv.ParseInt(deadlineText, 10, 64)
	if err != nil || deadline <= 0 {
		return metadata.WriteID{}, invalidHeader(writeDeadlineHeader, "a time in whole Unix seconds, at most 15 minutes ahead")
	}
	return metadata.WriteID{ID: id, Deadline: deadline}, nil
}

// reportWriteID echoes the ID, which an error response drops again, and marks a repeated outcome.
func (q *request) reportWriteID(repeated bool) {
	if id := q.r.Header[writeIDHeader]; id != nil {
		q.w.Header()[writeIDHeader] = id
	}
	if !repeated {
		return
	}
	q.w.set(writeRepeatedHeader, "true")
	q.h.deps.Metrics.ObserveRepeatedWrite(q.opName())
}
