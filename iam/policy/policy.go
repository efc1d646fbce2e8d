// Package policy parses and evaluates access policies in the AWS IAM policy language. It is pure: it has no clock and
// does no I/O. A parsed Policy is immutable and safe for concurrent use.
//
//	parse.go   the grammar; json.go reads the text, and foreign.go what was written for other products
//	policy.go  Evaluate; index.go selects its statements, and budget.go bounds its work
//	check.go   Check: what parses, but cannot mean what its author intended
package policy

import (
	"errors"
	"strings"

	"objstore/internal/oerr"
)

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
	bucket     string // of a Bucket policy
	size       int    // of the document, in bytes
	statements []statement
	index      index
}

// Parse parses a document. It refuses, by name, every element that Evaluate would not enforce. For a Bucket policy,
// every resource must be in the named bucket. The error is InvalidArgument, with a text for the policy's author.
func Parse(document []byte, kind Kind, bucket string) (*Policy, error) {
	statements, err := parseDocument(document, kind, bucket)
	if err != nil {
		return nil, oerr.E("policy.parse", oerr.InvalidArgument, err)
	}
	return &Policy{kind: kind, bucket: bucket, size: len(document), statements: statements, index: newIndex(kind, statements)}, nil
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
		return rootARN
	case p.Name != "":
		return userPrefix + p.Name
	}
	return ""
}

// Context supplies the values of condition keys and policy variables.
type Context interface {
	// Values returns the values of a key, or none if the request does not have it. The key is in lower case, except for
	// the tag name after a slash, which is for MatchesTag. An error means that the value is unknown,
	// and ends the evaluation.
	Values(key string) ([]string, error)
}

// ErrUnrecorded is a Context's answer for a key of an earlier request, which was allowed, if nobody
// has kept its value. It does not end the evaluation: what depends on the key matches in an Allow,
// and not in a Deny.
var ErrUnrecorded = errors.New("the value was not recorded")

// Request is what a policy is asked about.
type Request struct {
	Principal   Principal
	Action      string // such as "s3:GetObject" or "admin:ServerInfo"
	Bucket, Key string // both empty if the action has no resource; Key is empty for an action on a bucket
	// Context may be nil, if the request has no condition keys.
	Context Context
	// Budget is shared by all evaluations for one client request. With nil, each has its own.
	Budget *Budget
	// Survey marks a question about a bucket that the caller did not choose, as in ListBuckets.
	Survey bool
	// ByName leaves out each Allow that covers the action only by a wildcard or by NotAction.
	ByName bool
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
// is Deny. The error is the Context's, or PermissionDenied with the cause ErrTooMuchWork.
func (p *Policy) Evaluate(req *Request) (Decision, error) {
	var buf [64]byte
	action := appendLower(buf[:0], req.Action)
	s3 := isS3(action)
	if p.kind == Bucket && !s3 {
		return NotApplicable, nil
	}
	granted := req.Budget.grant(p, req)
	e := &evaluation{ctx: req.Context, steps: granted - callSteps - len(p.index.lengths)}
	var lists [4][]candidate
	decision, err := e.decide(p.index.appendCandidates(lists[:0], req.Bucket), req, action)
	req.Budget.spend(p, req, granted-e.steps)
	if err != nil {
		return Deny, oerr.Wrap("policy.evaluate", err)
	}
	return decision, nil
}

// evaluation is the state of one Evaluate.
type evaluation struct {
	ctx   Context // may be nil
	steps int     // that remain
}

func (e *evaluation) decide(lists [][]candidate, req *Request, action []byte) (Decision, error) {
	decision := NotApplicable
	for _, list := range lists {
		for _, c := range list {
			s := c.statement
			e.steps -= 1 + len(s.principals.users) + len(s.principals.ids)
			if e.steps < 0 || s.effect <= decision || !s.hasPrincipal(req.Principal) || !s.hasAction(&e.steps, action) {
				continue
			}
			if req.ByName && s.effect == Allow && !s.namesAction(req.Action) {
				continue
			}
			ok, err := s.assume(c.hasResource(e, req, isS3(action)))
			for j := 0; ok && err == nil && j < len(s.conditions); j++ {
				ok, err = s.assume(s.conditions[j].holds(e, s.effect))
			}
			if err != nil {
				return Deny, err
			}
			if ok {
				decision = s.effect
			}
		}
	}
	return decision, e.checkSteps()
}

// assume replaces ErrUnrecorded in the result of a match.
func (s *statement) assume(matches bool, err error) (bool, error) {
	if err != nil && errors.Is(err, ErrUnrecorded) {
		return s.effect == Allow, nil
	}
	return matches, err
}

func (e *evaluation) lookup(key string) ([]string, error) {
	if err := e.checkSteps(); err != nil || e.ctx == nil {
		return nil, err
	}
	values, err := e.ctx.Values(key)
	e.steps -= callSteps
	for _, v := range values {
		e.steps -= 1 + len(v)/valueBytesPerStep
	}
	return values, err
}

func (e *evaluation) checkSteps() error {
	if e.steps < 0 {
		return oerr.E("policy.match", oerr.PermissionDenied, ErrTooMuchWork)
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

func lower(s string) string {
	if !strings.ContainsFunc(s, func(r rune) bool { return 'A' <= r && r <= 'Z' }) {
		return s
	}
	return string(appendLower(make([]byte, 0, len(s)), s))
}
