package admin

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"strings"
	"time"

	"objstore/internal/audit"
	"objstore/internal/oerr"
	"objstore/internal/terminal"
)

// Caller is the sender of a request.
type Caller struct {
	User      string // "" unless the signature is valid
	AccessKey string
	Root      bool // the request is signed with one of root's own keys, not with temporary credentials
	// BodySHA256 is the hash of the body that the signature covers. It is zero if the signature covers no body.
	BodySHA256 [sha256.Size]byte
}

// call is one request to a route.
type call struct {
	*http.Request
	caller Caller
	route  route
	audit  audit.Recorder // may be nil

	authorize func(r *http.Request, action string) (Caller, error)

	resource, detail string // for the audit log; never a secret
}

// guard lets only authorized requests reach a route's handler.
func (a *api) guard(rt route) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r.Body = http.MaxBytesReader(w, r.Body, maxAdminBody)
		c := &call{Request: r, route: rt, audit: a.cfg.Audit, authorize: a.authorize}
		var err error
		if c.caller, err = a.authorize(r, rt.action); err != nil {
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

func (a *api) authorize(r *http.Request, action string) (Caller, error) {
	if a.cfg.Authorize != nil {
		return a.cfg.Authorize(r, action)
	}
	return Caller{}, a.cfg.Authenticate(r)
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
	if outcome == unlogged || c.audit == nil {
		return
	}
	if err != nil {
		detail = strings.TrimSuffix(oerr.Message(err)+"; "+detail, "; ")
	}
	c.audit(audit.Event{Time: time.Now(), API: "admin", Outcome: outcome, Action: c.route.action, Resource: c.resource,
		User: c.caller.User, AccessKey: c.caller.AccessKey, Remote: c.RemoteAddr, Detail: detail})
}

// fail ends the call with an error response.
func (c *call) fail(w http.ResponseWriter, err error) {
	c.finish(err)
	writeError(w, err)
}

// target returns the name parameter, and makes it the audit log's resource.
func (c *call) target(kind string) string {
	name := c.URL.Query().Get("name")
	c.resource, c.detail = kind+"/"+name, ""
	return name
}

// body returns the request's body if the signature covers it. The body may take minutes to arrive, so the caller is
// authorized again.
func (c *call) body() ([]byte, error) {
	const op = "admin.body"
	b, err := io.ReadAll(c.Body)
	switch {
	case errors.As(err, new(*http.MaxBytesError)):
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "the body is larger than %d bytes", maxAdminBody)
	case err != nil:
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "cannot read the body: %w", err)
	case sha256.Sum256(b) != c.caller.BodySHA256:
		return nil, oerr.Errorf(op, oerr.PermissionDenied, "the signature does not cover the body; send its SHA-256 as x-amz-content-sha256")
	}
	if _, err := c.authorize(c.Request, c.route.action); err != nil {
		return nil, err
	}
	return b, nil
}

// decode reads a signed JSON body into v. An unknown field is an error, because ignoring it could grant too much.
func (c *call) decode(v any) error {
	b, err := c.body()
	if err != nil {
		return err
	}
	d := json.NewDecoder(bytes.NewReader(b))
	d.DisallowUnknownFields()
	if !json.Valid(b) {
		return oerr.Errorf("admin.body", oerr.InvalidArgument, "the body must be one JSON object")
	}
	if err := d.Decode(v); err != nil {
		return oerr.Errorf("admin.body", oerr.InvalidArgument, "invalid body: %w", err)
	}
	return nil
}
