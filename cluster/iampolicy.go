package cluster

import (
	"slices"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

func (s *State) applyPutPolicy(c *IAMChange) CommandResult {
	if res := checkName("policy", c.Name); res.Code != 0 {
		return res
	}
	p, old := &Policy{Name: c.Name, Document: c.Document}, s.view.Policies[FoldName(c.Name)]
	switch {
	case c.Document == "" || len(c.Document) > MaxPolicyBytes:
		return refuse(oerr.InvalidArgument, "a policy must have 1 to %d bytes", MaxPolicyBytes)
	case old != nil && old.Name != c.Name:
		return refuse(oerr.Conflict, "policy %s already exists: use that spelling to replace it", old.Name)
	case old == nil && len(s.view.Policies) >= MaxPolicies:
		return tooMany("policies", MaxPolicies)
	}
	if res := s.checkDirectoryRoom(p.size() - old.size()); res.Code != 0 {
		return res
	}
	s.putPolicy(p)
	return CommandResult{}
}

func (s *State) applyDeletePolicy(name string) CommandResult {
	key := FoldName(name)
	p := s.view.Policies[key]
	if p == nil {
		return noSuchEntity("policy", name)
	}
	if u := firstMatch(s.view.Users, func(u *User) bool { return slices.Contains(u.Policies, key) }); u != nil {
		return refuse(oerr.Conflict, "policy %s is attached to user %s: detach it first", p.Name, u.Name)
	}
	if g := firstMatch(s.view.UserGroups, func(g *UserGroup) bool { return slices.Contains(g.Policies, key) }); g != nil {
		return refuse(oerr.Conflict, "policy %s is attached to group %s: detach it first", p.Name, g.Name)
	}
	s.dropPolicy(p)
	return CommandResult{}
}

// applyBucketAccess sets a bucket's policy, public access block or CORS rules.
func (s *State) applyBucketAccess(cmd *Command) CommandResult {
	b, res := s.bucketOf(cmd)
	if b == nil {
		return res
	}
	c := cmd.IAM
	old := s.view.Access[b.ID]
	next := BucketAccess{Bucket: b.ID}
	if old != nil {
		next = *old
	}
	switch cmd.Op {
	case OpSetBucketPolicy:
		next.Policy, next.Public = c.Document, c.Public && c.Document != ""
		if next.Public && next.Block != nil && next.Block.BlockPublicPolicy {
			return refuse(oerr.PermissionDenied, "the policy is public, and bucket %s has BlockPublicPolicy set", b.Name)
		}
	case OpSetPublicAccessBlock:
		next.Block = c.Block
	case OpSetOwnership:
		if s.head.Format < format.Ownership {
			return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.Ownership)
		}
		next.NoOwnershipControls = c.Disabled != nil && *c.Disabled
	default:
		next.CORS = c.Document
	}
	if res := s.checkAccessRoom(b, c, next.size()-old.size()); res.Code != 0 {
		return res
	}
	switch {
	case len(next.Policy) > MaxPolicyBytes:
		return refuse(oerr.InvalidArgument, "a policy may have at most %d bytes", MaxPolicyBytes)
	case len(next.CORS) > MaxCORSBytes:
		return refuse(oerr.InvalidArgument, "CORS rules may have at most %d bytes", MaxCORSBytes)
	case s.accessBytes+next.size()-old.size() > MaxAccessBytes:
		return refuse(oerr.InvalidArgument, "bucket policies and CORS rules would exceed %d MiB in all: delete unused ones", MaxAccessBytes>>20)
	case next == BucketAccess{Bucket: b.ID}:
		s.dropAccess(b.ID)
	default:
		s.putAccess(&next)
	}
	return CommandResult{}
}
