package s3

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"io"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"objstore/iam"
	"objstore/internal/oerr"
	"objstore/s3/apierr"
	"objstore/s3/auth"
)

const (
	stsVersion = "2011-06-15"
	stsNS      = ` xmlns="https://sts.amazonaws.com/doc/` + stsVersion + `/"`
	// stsAccount is the account in ARNs. There is only one, and policies do not compare it.
	stsAccount = "000000000000"

	maxSTSBody = 64 << 10 // bytes; enough for a policy of policy.MaxSize with every byte escaped
)

// isSTS reports whether the request is for the STS API, which shares the S3 port. S3 itself has no POST /.
func (q *request) isSTS() bool {
	return q.r.Method == http.MethodPost && q.target == target{} &&
		(q.query.Has("Action") || patterns{"application/x-www-form-urlencoded*"}.match(q.r.Header.Get("Content-Type")))
}

// serveSTS authenticates and serves an STS request. It also sends the errors, because STS has its own format.
func (q *request) serveSTS(path string) error {
	q.op = nil
	if err := q.runSTS(path); err != nil {
		q.failSTS(err)
	}
	return nil
}

func (q *request) runSTS(path string) error {
	if auth.Anonymous(q.r.Header, q.query) {
		return q.runUnsignedSTS()
	}
	var body []byte
	hashBody := func() (_ [sha256.Size]byte, err error) {
		body, err = q.readSTSBody()
		return sha256.Sum256(body), err
	}
	var err error
	if q.grant, err = q.h.auth.VerifySTS(q.ctx(), &auth.Request{HTTP: q.r, Path: path, Query: q.query, HashBody: hashBody}); err != nil {
		return err
	}
	if err := q.takeSlot(); err != nil {
		return err
	}
	action, params, err := parseSTSParams(q.query, string(body))
	if err != nil {
		return err
	}
	var handle func(*request, auth.Query) error
	switch action {
	case "AssumeRole":
		handle = assumeRole
	case opWebIdentity:
		handle = assumeRoleWithWebIdentity
	case "GetCallerIdentity":
		handle = getCallerIdentity
	case "":
		return stsErrorf("MissingAction", apierr.InvalidArgument, "The request has no Action parameter.")
	default:
		return stsErrorf("InvalidAction", apierr.InvalidArgument,
			"The action %q is not supported. Use AssumeRole, AssumeRoleWithWebIdentity or GetCallerIdentity.", printable(action))
	}
	q.op = &route{name: strings.Clone(action), method: http.MethodPost, level: onService}
	return handle(q, params)
}

// runUnsignedSTS serves the one action that needs no signature.
func (q *request) runUnsignedSTS() error {
	body, err := q.readSTSBody()
	if err != nil {
		return err
	}
	action, params, err := parseSTSParams(q.query, string(body))
	if err != nil {
		return err
	}
	if action != opWebIdentity {
		return stsErrorf("MissingAuthenticationToken", apierr.AccessDenied, "The request must be signed with Signature Version 4 for the service sts.")
	}
	return assumeRoleWithWebIdentity(q, params)
}

func (q *request) readSTSBody() (body []byte, err error) {
	q.body = q.newBodyReader()
	err = q.readUnverified(q.body, "The fields of the form", func(r io.Reader) (err error) {
		body, err = io.ReadAll(io.LimitReader(r, maxSTSBody+1))
		return err
	})
	if err == nil && len(body) > maxSTSBody {
		err = stsInvalid("The request is larger than %d bytes.", maxSTSBody)
	}
	return body, err
}

// parseSTSParams merges the query and the form body. It returns the action and the action's own parameters.
func parseSTSParams(query auth.Query, body string) (action string, params auth.Query, err error) {
	form, err := auth.ParseQuery(body)
	if err != nil {
		return "", nil, stsErrorf("MalformedQueryString", apierr.InvalidArgument, "The body must be a URL-encoded form of at most %d parameters.", auth.MaxQueryParams)
	}
	seen := map[string]bool{}
	for _, p := range append(form, query...) {
		switch {
		case seen[p.Name]:
			return "", nil, stsInvalid("The parameter %q is given twice.", printable(p.Name))
		case p.Name == "Action":
			action = p.Value
		case p.Name != "Version":
			params = append(params, p)
		case p.Value != stsVersion:
			return "", nil, stsInvalid("Version must be %s.", stsVersion)
		}
		seen[p.Name] = true
	}
	return action, params, nil
}

var sessionName = regexp.MustCompile(`^[\w+=,.@-]{2,64}$`)

// inertParam matches the parameters that restrict nothing here. No policy can refer to a
// session's tags or source.
var inertParam = regexp.MustCompile(`^(ExternalId|SourceIdentity|Tags\.member\.\d+\.(Key|Value)|TransitiveTagKeys\.member\.\d+)$`)

// parseAssumeRole refuses every parameter that asks for more than it does, such as an MFA code.
func parseAssumeRole(params auth.Query) (*iam.SessionRequest, error) {
	req := &iam.SessionRequest{}
	for _, p := range params {
		switch {
		case inertParam.MatchString(p.Name):
		case p.Name == "RoleArn":
			req.Role = path.Base(p.Value) // as in AWS, a path before the name does not tell roles apart
		case p.Name == "RoleSessionName":
			req.Name = p.Value
			if !sessionName.MatchString(p.Value) {
				return nil, stsInvalid("RoleSessionName must have 2 to 64 letters, digits or characters of _+=,.@-")
			}
		case p.Name == "DurationSeconds":
			seconds, err := strconv.ParseInt(p.Value, 10, 32)
			if req.Duration = time.Duration(seconds) * time.Second; err != nil || req.Duration < iam.MinSession || req.Duration > iam.MaxSession {
				return nil, stsInvalid("DurationSeconds must be between %.0f and %.0f. For longer work, renew the session or use an access key that expires.",
					iam.MinSession.Seconds(), iam.MaxSession.Seconds())
			}
		case p.Name == "Policy":
			if _, err := iam.ParseSessionPolicy(p.Value); err != nil {
				return nil, stsErrorf("MalformedPolicyDocument", apierr.MalformedPolicy, "%s", causeText(err))
			}
			req.Policy = p.Value
		case strings.HasPrefix(p.Name, "PolicyArns.member.") && strings.HasSuffix(p.Name, ".arn"):
			name := p.Value
			if strings.HasPrefix(name, "arn:") {
				_, name, _ = strings.Cut(name, ":policy/")
			}
			req.PolicyNames = append(req.PolicyNames, name)
			if name == "" {
				return nil, stsInvalid("Each of PolicyArns must have the form arn:aws:iam::%s:policy/NAME.", stsAccount)
			}
		case p.Value == "" && slices.Contains([]string{"PolicyArns", "Tags", "TransitiveTagKeys", "ProvidedContexts"}, p.Name): // an empty list
		default:
			return nil, unsupportedSTSParam(p.Name)
		}
	}
	return req, nil
}

func unsupportedSTSParam(name string) error {
	return stsInvalid("The parameter %q is not supported. Remove it.", printable(name))
}

func assumeRole(q *request, params auth.Query) error {
	return q.startSession(params, func(*xmlBuf) {})
}

// startSession answers with a new session of the caller. more adds to the result.
func (q *request) startSession(params auth.Query, more func(*xmlBuf)) error {
	if err := q.authorizeService("sts:AssumeRole"); err != nil {
		return err
	}
	req, err := parseAssumeRole(params)
	if err != nil {
		return err
	}
	who := q.grant.Identity
	session, err := q.h.deps.Authority.NewSession(q.ctx(), who, req)
	switch {
	case oerr.Is(err, oerr.InvalidArgument), oerr.Is(err, oerr.NoSuchEntity):
		return stsInvalid("%s", causeText(err))
	case oerr.Is(err, oerr.PermissionDenied):
		return apierr.Errorf(apierr.AccessDenied, "%s", causeText(err))
	case err != nil:
		return err
	}
	q.auditSession(req, session.AccessKey, session.Expires)
	q.w.set("Cache-Control", "no-store")
	return q.sendSTS(func(x *xmlBuf) {
		x.open("Credentials")
		x.elem("AccessKeyId", session.AccessKey)
		x.elem("SecretAccessKey", string(session.Secret))
		x.elem("SessionToken", string(session.Token))
		x.elem("Expiration", session.Expires.UTC().Format(time.RFC3339))
		x.close("Credentials")
		x.open("AssumedRoleUser")
		x.elem("AssumedRoleId", who.ID+":"+cmp.Or(req.Name, session.AccessKey))
		x.elem("Arn", callerARN(who))
		x.close("AssumedRoleUser")
		more(x)
	})
}

// getCallerIdentity needs no permission, as in AWS.
func getCallerIdentity(q *request, params auth.Query) error {
	if len(params) > 0 {
		return unsupportedSTSParam(params[0].Name)
	}
	return q.sendSTS(func(x *xmlBuf) {
		x.elem("Arn", callerARN(q.grant.Identity))
		x.elem("UserId", q.grant.Identity.ID)
		x.elem("Account", stsAccount)
	})
}

// callerARN returns the principal that names the caller in a bucket policy. A session has the ARN of its user.
func callerARN(who *iam.Identity) string {
	if who.Root {
		return "arn:aws:iam::" + stsAccount + ":root"
	}
	return "arn:aws:iam::" + stsAccount + ":user/" + who.Name
}

func (q *request) sendSTS(result func(*xmlBuf)) error {
	x := newXML()
	defer x.release()
	x.raw("<" + q.op.name + "Response" + stsNS + ">")
	x.open(q.op.name + "Result")
	result(x)
	x.close(q.op.name + "Result")
	x.open("ResponseMetadata")
	x.elem("RequestId", q.id)
	x.close("ResponseMetadata")
	x.close(q.op.name + "Response")
	q.w.set("X-Amzn-Requestid", q.id)
	q.send(http.StatusOK, "text/xml", x.b)
	return nil
}

// causeText returns an error's text without the names of our operations.
func causeText(err error) string {
	for {
		e, ok := errors.AsType[*oerr.Error](err)
		if !ok || e.Unwrap() == nil {
			return err.Error()
		}
		err = e.Unwrap()
	}
}
