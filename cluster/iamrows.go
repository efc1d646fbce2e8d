package cluster

import (
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// The size methods return what a row counts toward MaxDirectoryBytes or MaxAccessBytes. A nil row counts nothing. Flags
// are free, so a full directory never prevents disabling a user.
const (
	rowOverhead  = 128
	itemOverhead = 32 // of each element of a list
)

func listSize(names []string) int {
	n := 0
	for _, name := range names {
		n += itemOverhead + len(name)
	}
	return n
}

func (r Rights) size() int {
	n := listSize(r.Policies) + listSize(r.KMSKeys)
	for _, g := range r.Grants {
		n += itemOverhead + len(g.Bucket)
	}
	return n
}

func (u *User) size() int {
	if u == nil {
		return 0
	}
	return rowOverhead + len(u.Name) + u.Rights.size() + listSize(u.Groups) + itemOverhead*len(u.RDMANetworks)
}

func (g *UserGroup) size() int {
	if g == nil {
		return 0
	}
	return rowOverhead + len(g.Name) + g.Rights.size()
}

func (p *Policy) size() int {
	if p == nil {
		return 0
	}
	return rowOverhead + len(p.Name) + len(p.Document)
}

func (a *BucketAccess) size() int {
	if a == nil {
		return 0
	}
	return len(a.Policy) + len(a.CORS)
}

// checkDirectoryRoom refuses a change that would exceed MaxDirectoryBytes.
func (s *State) checkDirectoryRoom(growth int) CommandResult {
	if s.directoryBytes+growth > MaxDirectoryBytes {
		return refuse(oerr.InvalidArgument, "users, groups and policies would exceed %d MiB in all: delete unused ones", MaxDirectoryBytes>>20)
	}
	return CommandResult{}
}

func (s *State) putUser(u *User) {
	s.own(partUsers)
	key := FoldName(u.Name)
	s.directoryBytes += u.size() - s.view.Users[key].size()
	s.view.Users[key], s.view.UsersByID[u.ID] = u, u
	s.put(textKey(rowUser, key), u)
}

func (s *State) dropUser(u *User) {
	s.own(partUsers)
	s.directoryBytes -= u.size()
	delete(s.view.Users, FoldName(u.Name))
	delete(s.view.UsersByID, u.ID)
	s.del(textKey(rowUser, FoldName(u.Name)))
}

func (s *State) putUserGroup(g *UserGroup) {
	s.own(partUserGroups)
	key := FoldName(g.Name)
	s.directoryBytes += g.size() - s.view.UserGroups[key].size()
	s.view.UserGroups[key] = g
	s.put(textKey(rowUserGroup, key), g)
}

func (s *State) dropUserGroup(g *UserGroup) {
	s.own(partUserGroups)
	s.directoryBytes -= g.size()
	delete(s.view.UserGroups, FoldName(g.Name))
	s.del(textKey(rowUserGroup, FoldName(g.Name)))
}

func (s *State) putPolicy(p *Policy) {
	s.own(partPolicies)
	key := FoldName(p.Name)
	s.directoryBytes += p.size() - s.view.Policies[key].size()
	s.view.Policies[key] = p
	s.put(textKey(rowPolicy, key), p)
}

func (s *State) dropPolicy(p *Policy) {
	s.own(partPolicies)
	s.directoryBytes -= p.size()
	delete(s.view.Policies, FoldName(p.Name))
	s.del(textKey(rowPolicy, FoldName(p.Name)))
}

func (s *State) putAccess(a *BucketAccess) {
	s.own(partAccess)
	s.accessBytes += a.size() - s.view.Access[a.Bucket].size()
	s.charge(s.view.ByID[a.Bucket], 0, a.size()-s.view.Access[a.Bucket].size())
	s.view.Access[a.Bucket] = a
	s.put(textKey(rowAccess, string(a.Bucket[:])), a)
}

// dropAccess writes nothing for a bucket without access settings, so removing one is the same at every format level.
func (s *State) dropAccess(bucket ident.ID) {
	a := s.view.Access[bucket]
	if a == nil {
		return
	}
	s.own(partAccess)
	s.accessBytes -= a.size()
	s.charge(s.view.ByID[bucket], 0, -a.size())
	delete(s.view.Access, bucket)
	s.del(textKey(rowAccess, string(bucket[:])))
}

func (s *State) dropCredential(accessKey string) {
	s.own(partKeys)
	delete(s.view.Keys, accessKey)
	s.del(textKey(rowKey, accessKey))
}

func (c *Credential) row() credentialRow {
	return credentialRow{AccessKey: c.AccessKey, Secret: string(c.Secret), Root: c.Root, Disabled: c.Disabled,
		User: c.User, Sealed: c.Sealed, Created: c.Created, Expires: c.Expires, Generation: c.Generation,
		CreatedUnder: c.CreatedUnder, SealedUnder: c.SealedUnder}
}
