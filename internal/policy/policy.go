// Package policy parses and evaluates access policies in the AWS IAM policy language. It is pure: it has no clock and
// does no I/O. A parsed Policy is immutable and safe for concurrent use.
package policy

import "objstore/internal/oerr"

// Kind says where a policy is attached, which decides the elements that it may have.
type Kind uint8

// The kinds of policy.
const (
	Identity Kind = iota // attached to a user or group, or passed to AssumeRole; it has no Principal
	Bucket               // attached to a bucket; every statement has a Principal
)

// MaxSize is the size limit of a policy document in bytes.
const MaxSize = 20 << 10

// Policy is a parsed policy document.
type Policy struct {
	kind       Kind
	statements []statement
}

// Parse parses a document. It refuses, by name, every element that Evaluate would not enforce. For a Bucket policy,
// every resource must be in the named bucket. The error is InvalidArgument, with a text for the policy's author.
func Parse(document []byte, kind Kind, bucket string) (*Policy, error) {
	statements, err := parseDocument(document, kind, bucket)
	if err != nil {
		return nil, oerr.E("policy.parse", oerr.InvalidArgument, err)
	}
	return &Policy{kind: kind, statements: statements}, nil
}

// Principal is the caller, as a bucket policy sees it. The zero value is anonymous.
type Principal struct {
	Root bool
	Name string // of a user
	ID   string // canonical ID
}

// ARN returns the value of KeyPrincipalARN, or "" for an anonymous caller. Its account part is empty, and Parse removes
// the account from the values that a policy compares it with.
func (p Principal) ARN() string {
	switch {
	case p.Root:
		return "arn:aws:iam:::root"
	case p.Name != "":
		return "arn:aws:iam:::user/" + p.Name
	}
	return ""
}

// Context supplies the values of condition keys and policy variables.
type Context interface {
	// Values returns the values of a key, or none if the request does not have it. The key is in lower case, except for
	// the tag name after a slash. An error means that the value is unknown, and ends the evaluation.
	Values(key string) ([]string, error)
}

// Request is what a policy is asked about.
type Request struct {
	Principal   Principal
	Action      string // such as "s3:GetObject" or "admin:ServerInfo"
	Bucket, Key string // both empty if the action has no resource; Key is empty for an action on a bucket
	// Context may be nil, if the request has no condition keys.
	Context Context
}

// Decision is a policy's answer.
type Decision uint8

// The decisions. Of several, the greatest wins.
const (
	NotApplicable Decision = iota
	Allow
	Deny
)

// Evaluate returns the policy's decision. A matching Deny statement wins over every Allow. It asks the Context only for
// the keys of statements whose principal and action match. Only S3 actions have a resource. With an error, the decision
// is Deny. The error is PermissionDenied if comparing the request with the policy takes too much work.
func (p *Policy) Evaluate(req *Request) (Decision, error) {
	var buf [64]byte
	action := appendLower(buf[:0], req.Action)
	s3 := isS3(action)
	if p.kind == Bucket && !s3 {
		return NotApplicable, nil
	}
	e := &evaluation{ctx: req.Context, steps: maxSteps}
	decision := NotApplicable
	for i := range p.statements {
		s := &p.statements[i]
		if s.effect <= decision || !s.hasPrincipal(req.Principal) || !s.hasAction(action) {
			continue
		}
		ok, err := s.hasResource(e, req, s3)
		for j := 0; ok && err == nil && j < len(s.conditions); j++ {
			ok, err = s.conditions[j].holds(e, s.effect)
		}
		if err != nil {
			return Deny, oerr.Wrap("policy.evaluate", err)
		}
		if ok {
			decision = s.effect
		}
	}
	return decision, nil
}

const (
	// maxSteps bounds the work of one Evaluate to a few milliseconds. A caller can choose both a session policy and the
	// headers that it is compared with, and DeleteObjects evaluates it 1,000 times.
	maxSteps = 1 << 20
	// bytesPerStep is how much of a literal is compared in the time of one step.
	bytesPerStep = 64
)

// evaluation is the state of one Evaluate.
type evaluation struct {
	ctx   Context // may be nil
	steps int     // that remain
}

func (e *evaluation) lookup(key string) ([]string, error) {
	if e.ctx == nil {
		return nil, nil
	}
	return e.ctx.Values(key)
}

func (e *evaluation) checkSteps() error {
	if e.steps < 0 {
		return oerr.Errorf("policy.match", oerr.PermissionDenied, "comparing the request with a policy takes too long; use fewer wildcards or shorter values")
	}
	return nil
}

// appendLower appends s with its ASCII letters in lower case.
func appendLower(dst []byte, s string) []byte {
	for i := range len(s) {
		c := s[i]
		if 'A' <= c && c <= 'Z' {
			c += 'a' - 'A'
		}
		dst = append(dst, c)
	}
	return dst
}

func lower(s string) string { return string(appendLower(nil, s)) }
