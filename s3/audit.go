package s3

import (
	"cmp"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"

	"objstore/iam/audit"
	"objstore/internal/edge/forwarded"
	"objstore/s3/apierr"
)

// denials counts the permissions that a request was refused and keeps the first. DeleteObjects adds to it concurrently.
type denials struct {
	count atomic.Int32
	first *denial // read only after the handler has returned
}

type denial struct {
	action, resource string
	reason           error
}

func (d *denials) add(p *permission, reason error) {
	if d.count.Add(1) == 1 {
		d.first = &denial{p.action, p.arn(), reason}
	}
}

// audit records a finished request if it was denied, or if it changed a bucket. It makes at most one event.
// auditdetail.go adds those for locks and sessions.
func (q *request) audit() {
	if q.h.deps.Audit == nil {
		return
	}
	var failure *apierr.Error
	if q.err != nil {
		failure = apierr.From(q.err)
	}
	var e audit.Event
	switch first := q.access.denials.first; {
	case first != nil:
		e = audit.Event{Outcome: audit.Denied, Action: first.action, Resource: first.resource, Detail: q.opName() + ": " + first.reason.Error()}
		if more := q.access.denials.count.Load() - 1; more > 0 {
			e.Detail += fmt.Sprintf(" (%d more keys were denied)", more)
		}
	case failure != nil && isDenial(failure.Code):
		e = q.event(audit.Denied, failure)
	case !q.access.authorized || !q.op.changesBucket():
		return
	case failure != nil:
		e = q.event(audit.Failed, failure)
	default:
		e = q.event(audit.Changed, nil)
	}
	if failure == nil || failure.Code.Status() == http.StatusServiceUnavailable {
		e.Detail += q.access.document.detail() // a refused body may be anything, even a credential
	}
	e.AccessKey = claimedKey(failure)
	q.record(e)
}

// record adds the caller to an event, and logs it. It is safe for concurrent use.
func (q *request) record(e audit.Event) {
	if q.h.deps.Audit == nil {
		return
	}
	e.Time = q.start
	e.API = "s3"
	e.Remote = forwarded.Of(q.r).Remote
	e.RequestID = q.id
	if strings.HasPrefix(e.Action, "sts:") {
		e.API = "sts"
	}
	if q.grant != nil && q.grant.Identity != nil {
		who := q.grant.Identity
		e.User = who.Name
		e.Role = who.Role
		e.Subject = who.Subject
	}
	if !q.anonymous() {
		e.AccessKey = q.grant.AccessKey
	}
	q.h.deps.Audit(e)
}

func (q *request) event(outcome audit.Outcome, failure *apierr.Error) audit.Event {
	e := audit.Event{Outcome: outcome, Action: q.opName(), Resource: q.arn(), Detail: q.opName()}
	if q.checkNames() != nil { // the names are not bounded yet
		e.Resource = printable(e.Resource)
	}
	if q.op != nil {
		e.Action = cmp.Or(q.op.action, e.Action)
	}
	if failure != nil {
		e.Detail += ": " + failure.Code.String()
	}
	// The other texts may quote a malformed credential.
	if failure != nil && (failure.Code == apierr.AccessDenied || outcome == audit.Failed) {
		e.Detail += ": " + failure.Text()
	}
	return e
}

// isDenial reports whether an error refuses the caller's credentials or rights.
func isDenial(code apierr.Code) bool {
	switch code {
	case apierr.AccessDenied, apierr.InvalidAccessKeyID, apierr.SignatureDoesNotMatch, apierr.InvalidToken, apierr.ExpiredToken,
		apierr.RequestTimeTooSkewed, apierr.AuthorizationHeaderMalformed, apierr.AuthorizationQueryParametersError:
		return true
	default:
		return false
	}
}

// claimedKey returns the access key of a failed authentication. An unknown key is left out unless it has the form of a
// generated one, because people do swap the access key and the secret.
func claimedKey(failure *apierr.Error) string {
	if failure == nil {
		return ""
	}
	for _, f := range failure.Fields {
		generated := len(f.Value) <= 20 && strings.Trim(f.Value, "ABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789") == ""
		if f.Name == "AWSAccessKeyId" && (generated || failure.Code == apierr.SignatureDoesNotMatch) {
			return f.Value
		}
	}
	return ""
}

// changesBucket reports whether the operation creates, deletes or configures a bucket.
func (op *operation) changesBucket() bool {
	return op.level == onBucket && op.writes() && op.handle != nil && op.name != "DeleteObjects" && !op.storesObject()
}
