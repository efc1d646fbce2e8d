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
type Policy struct{}

// Parse parses a document. It refuses, by name, every element that Evaluate would not enforce. For a Bucket policy,
// every resource must be in the named bucket. The error is InvalidArgument, with a text for the policy's author.
func Parse(document []byte, kind Kind, bucket string) (*Policy, error) {
	return nil, oerr.Errorf("policy.parse", oerr.NotImplemented, "policies are not built")
}

// Principal is the caller, as a bucket policy sees it. The zero value is anonymous.
type Principal struct {
	Root bool
	Name string // of a user
	ID   string // canonical ID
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
	Context     Context
}

// Decision is a policy's answer.
type Decision uint8

// The decisions. Of several, the greatest wins.
const (
	NotApplicable Decision = iota
	Allow
	Deny
)

// Evaluate returns the policy's decision. A matching Deny statement wins over every Allow.
func (p *Policy) Evaluate(req *Request) (Decision, error) { return NotApplicable, nil }

// Public reports whether a bucket policy grants anything to everyone, by the rules of S3's public access block.
func (p *Policy) Public() bool { return false }
