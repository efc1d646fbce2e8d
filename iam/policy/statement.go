package policy

import (
	"slices"
	"strings"
)

// statement is one entry of a policy's Statement list.
type statement struct {
	effect Decision

	principals   principals
	notPrincipal bool

	actions     []pattern // in lower case
	notAction   bool
	actionNames []string // each of actions, as written
	foreign     []string // actions of other products, which match no request

	anyResource bool      // the list has "*", the only resource of actions outside S3
	resources   []pattern // for "bucket" or "bucket/key"
	notResource bool
	paths       []string // each of resources, as written

	conditions []condition
}

// principals is the value of Principal or NotPrincipal.
type principals struct {
	everyone bool // including anonymous callers
	account  bool // the account's root ARN, or an account number
	users    []string
	ids      []string // canonical IDs
}

func (s *statement) hasPrincipal(who Principal) bool {
	p := &s.principals
	// As in AWS, a Deny for the account covers its users. An Allow or an exception for it covers only root.
	wholeAccount := s.effect == Deny && !s.notPrincipal
	listed := p.everyone ||
		(p.account && (who.Root || (wholeAccount && who != Principal{}))) ||
		slices.ContainsFunc(p.users, who.hasName) || slices.Contains(p.ids, who.ID)
	return listed != s.notPrincipal
}

// hasName ignores the case of ASCII letters, as every comparison of user names does.
func (p Principal) hasName(name string) bool {
	return len(name) == len(p.Name) && strings.EqualFold(name, p.Name)
}

// hasAction's result means nothing if it leaves steps negative.
func (s *statement) hasAction(steps *int, action []byte) bool {
	for _, p := range s.actions {
		if matchWithin(steps, p, action) {
			return !s.notAction
		}
	}
	if former, grants := formerAction(action); former != "" && (grants || s.restricts()) {
		return s.hasAction(steps, []byte(former))
	}
	return s.notAction
}

// namesAction reports whether the list of actions has this one in full.
func (s *statement) namesAction(action string) bool {
	return !s.notAction && slices.ContainsFunc(s.actionNames, func(name string) bool { return strings.EqualFold(name, action) })
}

// restricts reports whether the statement's list of actions takes rights away.
func (s *statement) restricts() bool { return (s.effect == Deny) != s.notAction }

// maxResource is the length of the longest bucket name, a slash and the longest key.
const maxResource = 63 + 1 + 1024

func (c candidate) hasResource(e *evaluation, req *Request, s3 bool) (bool, error) {
	s := c.statement
	if s.anyResource || !s3 {
		return s.anyResource != s.notResource, nil
	}
	var buf [maxResource]byte
	name := append(buf[:0], req.Bucket...)
	if req.Key != "" {
		name = append(append(name, '/'), req.Key...)
	}
	for _, p := range c.resources {
		if ok, err := matchIn(e, p, name); ok || err != nil {
			return !s.notResource, err
		}
	}
	return s.notResource, nil
}
