package auth

import (
	"context"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"objstore/iam"
	"objstore/s3/apierr"
	"objstore/s3/internal/httpdate"
)

// MaxSkew is how far a request's time may be from the server's, either way.
const MaxSkew = 15 * time.Minute

// Config is what a Verifier needs.
type Config struct {
	Region string
	// Identify finds the secret of an access key. It returns iam.ErrUnknownKey only when the key is known not to
	// exist. When that cannot be found out, the request is answered 503, never 403.
	Identify func(ctx context.Context, accessKey, sessionToken string) (*iam.Identity, error)
	Now      func() time.Time // the clock; nil is time.Now

	AnyRegion bool // accept signatures for every region, not only Region
	SigV2     bool // accept Signature Version 2; see Grant.SigV2
	RelaxedV4 bool // accept what curl 7.88 signs: no x-amz-content-sha256, and the query as sent instead of sorted
}

// Verifier checks signatures. It is safe for concurrent use.
type Verifier struct {
	region   string // "" accepts any
	identify func(ctx context.Context, accessKey, sessionToken string) (*iam.Identity, error)
	now      func() time.Time
	keys     keyCache

	sigV2, relaxedV4 bool
}

// New makes a Verifier.
func New(cfg Config) (*Verifier, error) {
	if cfg.Region == "" || cfg.Identify == nil {
		return nil, errors.New("s3/auth: Region and Identify must be set")
	}
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.AnyRegion {
		cfg.Region = ""
	}
	return &Verifier{region: cfg.Region, identify: cfg.Identify, now: cfg.Now, sigV2: cfg.SigV2, relaxedV4: cfg.RelaxedV4}, nil
}

// Grant says that a request is authentic, and how its body is protected.
type Grant struct {
	AccessKey string
	Identity  *iam.Identity // set if Config.Identify is
	Presigned bool
	Mode      Mode
	SHA256    [32]byte // of the body, when Mode is Literal
	// SigV2 is set for Signature Version 2. Of the query, it covers only the x-amz-* parameters and those that
	// IsV2Subresource lists. It does not cover Host.
	SigV2 bool

	key       [32]byte
	iso       string
	scope     string
	signature [64]byte // seed of the chunk signatures
	claim     *claim
	v2        *v2Signed
}

// Signed reports whether the signature covers a header. Verify guarantees this only for the x-amz-* headers that can
// change what a request does and, in V4, Host.
func (g *Grant) Signed(header string) bool {
	if g.v2 != nil {
		_, ok := g.v2.headers[strings.ToLower(header)]
		return ok
	}
	return g.claim != nil && slices.ContainsFunc(g.claim.signed, func(name string) bool { return strings.EqualFold(name, header) })
}

// Verify checks a request. path is the path as it is on the wire, q its parsed query. Every error is an *apierr.Error.
func (v *Verifier) Verify(ctx context.Context, r *http.Request, path string, q Query) (*Grant, error) {
	return v.VerifyRequest(ctx, &Request{HTTP: r, Path: path, Query: q})
}

// Request is the input of VerifyRequest.
type Request struct {
	HTTP          *http.Request
	Path          string // as on the wire
	Query         Query
	VirtualBucket string // the bucket that Host names; "" in path style
	// HashBody returns the SHA-256 of a body of 1 to MaxHashedBody bytes that came without x-amz-content-sha256. It is
	// called at most once, before the sender is authenticated. If it is nil, such a request is refused.
	HashBody func() ([sha256.Size]byte, error)
}

// VerifyRequest is Verify with the further input that Config.SigV2 and Config.RelaxedV4 need.
func (v *Verifier) VerifyRequest(ctx context.Context, r *Request) (*Grant, error) {
	s, err := schemeOf(r.HTTP.Header, r.Query)
	switch {
	case err != nil:
		return nil, err
	case s == v4Header || s == v4Query:
		return v.verifyV4(ctx, r, s == v4Query)
	case !v.sigV2:
		return nil, v2Disabled()
	}
	return v.verifyV2(ctx, r, s == v2Query)
}

func (v *Verifier) verifyV4(ctx context.Context, r *Request, presigned bool) (*Grant, error) {
	token, err := sessionToken(r.HTTP.Header, r.Query)
	if err != nil {
		return nil, err
	}
	c, payload, err := v.claim(r.HTTP, r.Query, presigned)
	if err != nil {
		return nil, err
	}
	g := &Grant{AccessKey: c.accessKey, Presigned: c.presigned, iso: c.iso, scope: c.scope, claim: c}
	if payload != "" {
		if g.Mode, g.SHA256, err = ParseMode(payload); err != nil {
			return nil, err
		}
	}
	if c.presigned && g.Mode.Streaming() {
		return nil, apierr.Errorf(apierr.InvalidRequest, "a presigned request cannot have x-amz-content-sha256 %s", payload)
	}
	if err := c.fresh(v.now()); err != nil {
		return nil, err
	}
	secret, err := v.secret(ctx, g, token)
	if err != nil {
		return nil, err
	}
	id := keyID{c.accessKey, c.day, c.region}
	var cached bool
	g.key, cached = v.keys.get(id, secret)
	if payload != "" {
		err = c.check(g, r, payload)
	} else if payload, err = c.inferPayload(g, r); err == nil {
		g.Mode, g.SHA256, err = ParseMode(payload)
	}
	if err == nil && !cached {
		v.keys.put(id, secret, g.key)
	}
	return g, err
}

// claim reads what the request says of itself, from the header or from the query, never from both.
func (v *Verifier) claim(r *http.Request, q Query, query bool) (*claim, string, error) {
	switch {
	case len(r.Header["X-Amz-Content-Sha256"]) > 1 || len(r.Header["X-Amz-Date"]) > 1:
		return nil, "", apierr.Errorf(apierr.InvalidArgument, "x-amz-content-sha256 and x-amz-date may be given once")
	case query:
		c, err := parseQuery(q, v.region)
		if err != nil {
			return nil, "", err
		}
		return c, c.presignedPayload(r, q), nil
	}
	c, err := parseHeader(r.Header.Get("Authorization"), v.region, service)
	if err != nil {
		return nil, "", err
	}
	payload := r.Header.Get("X-Amz-Content-Sha256")
	c.relaxed = v.relaxedV4
	if payload == "" && !c.relaxed {
		return nil, "", apierr.Errorf(apierr.InvalidRequest, "Missing required header for this request: x-amz-content-sha256")
	}
	iso, err := headerTime(r.Header)
	if err != nil {
		return nil, "", err
	}
	return c, payload, c.setTime(iso, apierr.AuthorizationHeaderMalformed)
}

// presignedPayload is UNSIGNED-PAYLOAD unless the signer said otherwise; a header that says so must be signed, which
// checkSigned sees to. An unsigned one that promises nothing is ignored.
func (c *claim) presignedPayload(r *http.Request, q Query) string {
	ignored := isVacuousPayload(r) && !slices.Contains(c.signed, "x-amz-content-sha256")
	if v := r.Header.Get("X-Amz-Content-Sha256"); v != "" && !ignored {
		return v
	}
	for _, p := range q { // in any case of letters: it is taken for the header, whose name has none
		if strings.EqualFold(p.Name, "X-Amz-Content-Sha256") && p.Value != "" {
			return p.Value
		}
	}
	return unsignedPayload
}

// headerTime is x-amz-date, else Date.
func headerTime(h http.Header) (string, error) {
	if v := h.Get("X-Amz-Date"); v != "" {
		return v, nil
	}
	at, ok := httpdate.Parse(h.Get("Date"))
	if !ok {
		return "", missingDate()
	}
	return at.UTC().Format(isoFormat), nil
}

// fresh checks the request's time.
func (c *claim) fresh(now time.Time) error {
	if c.presigned {
		switch {
		case now.Before(c.at.Add(-MaxSkew)):
			return apierr.Errorf(apierr.AccessDenied, "Request is not valid yet").
				With("X-Amz-Date", c.iso).With("ServerTime", now.UTC().Format(time.RFC3339))
		case now.After(c.at.Add(c.expires)):
			return expired(c.at.Add(c.expires), now)
		}
		return nil
	}
	return checkSkew(c.at, now)
}

func missingDate() error {
	return apierr.Errorf(apierr.AccessDenied, "AWS authentication requires a valid Date or x-amz-date header")
}

func expired(at, now time.Time) error {
	return apierr.Errorf(apierr.AccessDenied, "Request has expired").
		With("Expires", at.UTC().Format(time.RFC3339)).With("ServerTime", now.UTC().Format(time.RFC3339))
}

func checkSkew(at, now time.Time) error {
	if d := now.Sub(at); d > MaxSkew || d < -MaxSkew {
		return apierr.New(apierr.RequestTimeTooSkewed).
			With("RequestTime", at.Format(isoFormat)).With("ServerTime", now.UTC().Format(time.RFC3339)).
			With("MaxAllowedSkewMilliseconds", "900000")
	}
	return nil
}

// check compares the signature, over the path as it came and, if that differs, over its normal form. Both name the
// same key, so trying two grants nothing that one would not.
func (c *claim) check(g *Grant, req *Request, payload string) error {
	r, path, q := req.HTTP, req.Path, req.Query
	buf := scratch.Get().(*[]byte)
	defer func() {
		if cap(*buf) <= maxScratch {
			scratch.Put(buf)
		}
	}()
	wire, found := c.canonical((*buf)[:0], r, path, q, payload, false)
	*buf = wire[:0]
	if err := c.checkSigned(r, found); err != nil {
		return err
	}
	if g.matches(wire, c.signature) {
		return nil
	}
	if normal := appendPath(nil, path, true); string(normal) != path {
		again, _ := c.canonical((*buf)[:0], r, path, q, payload, true)
		if g.matches(again, c.signature) {
			return nil
		}
	}
	// The raw query determines the parsed one, so a signature over it covers every parameter.
	if c.relaxed && len(q) > 0 {
		raw, _ := c.appendSigned(append((*buf)[:0], r.Method+"\n"+path+"\n"+r.URL.RawQuery...), r, payload)
		if g.matches(raw, c.signature) {
			return nil
		}
	}
	if sent := c.beforeProxy(r); sent != nil {
		return c.check(g, &Request{HTTP: sent, Path: path, Query: q}, payload)
	}
	return c.mismatch(r)
}

func signatureMismatch(accessKey, signature string) *apierr.Error {
	return apierr.New(apierr.SignatureDoesNotMatch).With("AWSAccessKeyId", accessKey).With("SignatureProvided", signature)
}

func (g *Grant) matches(canonical []byte, signature string) bool {
	sum := sha256.Sum256(canonical)
	var stack [256]byte
	s := append(stack[:0], algorithm+"\n"...)
	s = append(s, g.iso...)
	s = append(s, '\n')
	s = append(s, g.scope...)
	s = append(s, '\n')
	s = hex.AppendEncode(s, sum[:])
	g.signature = signHex(&g.key, s)
	return subtle.ConstantTimeCompare(g.signature[:], []byte(signature)) == 1
}

// IsAuthParam reports whether a query parameter belongs to the presigned credential, so that no handler sees it.
func IsAuthParam(name string) bool {
	if !strings.HasPrefix(name, "X-Amz-") {
		return false
	}
	switch name {
	case "X-Amz-Security-Token", "X-Amz-Content-Sha256":
		return true
	}
	for _, p := range presignedParams {
		if name == p {
			return true
		}
	}
	return false
}
