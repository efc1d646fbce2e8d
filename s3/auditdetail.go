package s3

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"objstore/iam"
	"objstore/iam/audit"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/s3/apierr"
)

// Requests for objects are too many to audit, except those that take a protection away. Each such
// version gets an event of its own, before the response begins.

// auditDelete records a deletion that was allowed to bypass governance retention. The engine does
// not report whether the version needed that. It is safe for concurrent use.
func (q *request) auditDelete(req *object.DeleteRequest, res object.DeleteResult, err error) {
	if req.BypassGovernance && !req.Version.IsZero() && (err != nil || !res.Version.IsZero()) {
		q.auditVersion("s3:DeleteObjectVersion", req.Key, req.Version, bypassDetail, err)
	}
}

const bypassDetail = "bypass-governance-retention=true"

// auditUpdate records the release of a legal hold, or a retention that was set with the bypass.
func (q *request) auditUpdate(req *object.UpdateRequest, updated metadata.VersionID, err error) {
	var detail string
	switch r := req.Retention; {
	case req.Hold != nil && *req.Hold == metadata.HoldOff:
		detail = "legal-hold=OFF"
	case r == nil || !req.BypassGovernance:
		return
	case r.Mode == metadata.NoRetention:
		detail = bypassDetail + " retention=none"
	default:
		detail = fmt.Sprintf("%s retention=%s until=%s", bypassDetail, retentionModeName(r.Mode),
			time.UnixMilli(r.Until).UTC().Format(retainUntilLayout))
	}
	q.auditVersion(q.op.action, req.Key, cmp.Or(updated, req.Version), detail, err)
}

func (q *request) auditVersion(action, key string, id metadata.VersionID, detail string, err error) {
	if oerr.Is(err, oerr.ObjectLocked) {
		return // request.audit records it as a denial
	}
	e := audit.Event{Outcome: audit.Changed, Action: action, Resource: target{q.bucket, key}.arn(),
		Detail: fmt.Sprintf("%s: version=%s %s", q.opName(), cmp.Or(id.String(), "current"), detail)}
	if err != nil {
		e.Outcome, e.Detail = audit.Failed, e.Detail+": "+apierr.From(err).Code.String()
	}
	q.record(e)
}

// auditSession links a session's access key, which later events carry, to the key that made it.
// Any user may make sessions, so the event is short: it leaves out the text of the session policy.
func (q *request) auditSession(req *iam.SessionRequest, accessKey string, expires time.Time) {
	detail := "key=" + accessKey + " expires=" + expires.UTC().Format(time.RFC3339)
	if req.Name != "" {
		detail += " name=" + req.Name
	}
	if len(req.PolicyNames) > 0 {
		detail += " policies=" + printable(strings.Join(req.PolicyNames, ","))
	}
	if req.Policy != "" {
		detail += " inline-policy=true"
	}
	q.record(audit.Event{Outcome: audit.Allowed, Action: "sts:" + q.opName(),
		Resource: callerARN(q.grant.Identity), Detail: detail})
}

// maxAuditedBody is in bytes. Every policy fits.
const maxAuditedBody = 32 << 10

// auditedBody keeps the start of a document that configures a bucket. Lifecycle rules remove data
// as surely as a policy exposes it, so all settings are treated alike. Nil keeps nothing.
type auditedBody struct {
	start   []byte
	omitted int
}

// auditBody returns the place for a copy of the request's body, or nil if the log needs none.
func (q *request) auditBody() *auditedBody {
	if q.op != nil && q.op.changesBucket() && q.op.body {
		q.access.document = new(auditedBody)
	}
	return q.access.document
}

func (b *auditedBody) tee(r io.Reader) io.Reader {
	if b == nil {
		return r
	}
	return io.TeeReader(r, b)
}

func (b *auditedBody) Write(p []byte) (int, error) {
	n := min(len(p), maxAuditedBody-len(b.start))
	b.start, b.omitted = append(b.start, p[:n]...), b.omitted+len(p)-n
	return len(p), nil
}

// detail returns the text that ends the event's detail.
func (b *auditedBody) detail() string {
	switch {
	case b == nil || len(b.start) == 0:
		return ""
	case b.omitted > 0:
		return fmt.Sprintf(": %s... (%d more bytes)", b.start, b.omitted)
	}
	return ": " + string(b.start)
}
