package server

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"time"

	"objstore/iam/audit"
	"objstore/iam/policy"
	"objstore/internal/base/cli/terminal"
	"objstore/internal/base/parse"
	"objstore/internal/edge/forwarded"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Caller is the sender of a request.
type Caller struct {
	User      string // "" unless the signature is valid
	AccessKey string
	Root      bool // the request is signed with one of root's own keys, not with temporary credentials
	// BodySHA256 is the hash of the body that the signature covers. It is zero if the signature covers no body.
	BodySHA256 [sha256.Size]byte
	// Permit is required if the request is authorized.
	Permit Permit
	// Role and Subject are set if the caller signed in with a provider's token.
	Role, Subject string
}

// Permit is the authorization of a request. Unlike the request's signature, it does not age.
type Permit interface {
	// Revoked returns a PermissionDenied error if the caller has lost the right, and otherwise nil. That ends a stream.
	Revoked() error
	// AuthorizeCreation decides one more action of the call, as the S3 port would for CreateBucket. An admin action has no bucket.
	AuthorizeCreation(action, bucket string) error
	// MayList reports whether the caller could list the key, or with "" the whole bucket. All questions of a request share one budget.
	MayList(bucket string, id ident.ID, key string, budget *policy.Budget) bool
}

// call is one request to a route.
type call struct {
	*http.Request
	caller Caller
	route  route
	audit  audit.Recorder

	nodeNames func() ident.NodeNames
	admission admission
	received  []byte // the body; see call.body

	resource, detail string // for the audit log; never a secret
}

// guard lets only authorized requests reach a route's handler.
func (a *api) guard(rt route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxAdminBody)
		c := &call{Request: r, route: rt, audit: a.cfg.Audit, nodeNames: a.node.NodeNames}
		defer c.admission.release()
		if err := a.accept(c); err != nil {
			if oerr.Is(err, oerr.PermissionDenied) {
				c.finish(err)
			}
			writeError(w, err)
			return
		}
		c.detail = terminal.Redact(r.URL.RawQuery, nil) // only now: the query of a refused request may be a presigned credential
		rt.handler(w, c)
	})
}

// accept authorizes and admits a call, and reads its body. Routes that need no body read it too,
// because net/http notices only after the body that a client has left.
func (a *api) accept(c *call) (err error) {
	const op = "admin.body"
	if c.caller, err = a.cfg.Authorize(c.Request, c.route.action); err != nil {
		return err
	}
	if err := a.admit(c); err != nil || c.ContentLength == 0 {
		return err
	}
	switch c.received, err = io.ReadAll(c.Body); {
	case errors.As(err, new(*http.MaxBytesError)):
		return oerr.Errorf(op, oerr.InvalidArgument, "the body is larger than %d bytes", maxAdminBody)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return oerr.Errorf(op, oerr.Unavailable, "the body did not arrive within %s", stallTimeout)
	case err != nil:
		return oerr.Errorf(op, oerr.InvalidArgument, "cannot read the body: %w", err)
	}
	_, err = a.cfg.Authorize(c.Request, c.route.action) // the caller may have lost its rights meanwhile
	return err
}

// finish records the call's result in the audit log.
func (c *call) finish(err error) {
	outcome, detail := c.route.success, c.detail
	switch {
	case oerr.Is(err, oerr.PermissionDenied):
		outcome = audit.Denied
	case err != nil && outcome != unlogged:
		outcome = audit.Failed
	}
	if outcome == unlogged {
		return
	}
	if err != nil {
		detail = strings.TrimSuffix(oerr.Message(err)+"; "+detail, "; ")
	}
	c.audit(audit.Event{Time: time.Now(), API: "admin", Outcome: outcome, Action: c.route.action, Resource: c.resource,
		User: c.caller.User, Role: c.caller.Role, Subject: c.caller.Subject, AccessKey: c.caller.AccessKey, Remote: forwarded.Of(c.Request).Remote, Detail: detail})
}

// fail ends the call with an error response.
func (c *call) fail(w http.ResponseWriter, err error) {
	c.finish(err)
	writeError(w, nameNodesInError(c.nodeNames(), err))
}

// target returns the name parameter, and makes it the audit log's resource.
func (c *call) target(kind string) string {
	name := c.URL.Query().Get("name")
	c.resource, c.detail = kind+"/"+name, ""
	return name
}

// flag returns an optional boolean parameter, and makes it the audit log's detail.
func (c *call) flag(name string) (bool, error) {
	text := cmp.Or(c.URL.Query().Get(name), "false")
	on, err := strconv.ParseBool(text)
	if err != nil {
		return false, oerr.Errorf("admin", oerr.InvalidArgument, "%s: invalid value %.40q; use true or false", name, text)
	}
	c.detail = fmt.Sprintf("%s=%t", name, on)
	return on, nil
}

// body returns the request's body if the signature covers it.
func (c *call) body() ([]byte, error) {
	if sha256.Sum256(c.received) != c.caller.BodySHA256 {
		return nil, oerr.Errorf("admin.body", oerr.PermissionDenied, "the signature does not cover the body; send its SHA-256 as x-amz-content-sha256")
	}
	return c.received, nil
}

// decode reads a signed JSON body into v. An unknown field is an error, because ignoring it could grant too much.
func (c *call) decode(v any) error {
	b, err := c.body()
	if err != nil {
		return err
	}
	b = parse.TrimBOM(b)
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if err := checkJSON(b); err != nil {
		return oerr.E("admin.body", oerr.InvalidArgument, err)
	}
	if err := d.Decode(v); err != nil {
		return oerr.Errorf("admin.body", oerr.InvalidArgument, "invalid body: %w", err)
	}
	return nil
}
