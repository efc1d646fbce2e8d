package cluster

import (
	"encoding/hex"
	"net/netip"
	"slices"
	"strings"

	"objstore/internal/format"
	"objstore/internal/oerr"
)

func (s *State) applyCreateUser(cmd *Command) CommandResult {
	c := cmd.IAM
	if res := checkName("user", c.Name); res.Code != 0 {
		return res
	}
	key := FoldName(c.Name)
	id, err := hex.DecodeString(c.UserID)
	switch old := s.view.Users[key]; {
	case key == RootName:
		return refuse(oerr.InvalidArgument, "the user name root is reserved: choose another")
	case old != nil:
		return refuse(oerr.Conflict, "user %s already exists", old.Name)
	case err != nil || len(id) != 32 || c.UserID == RootID || s.view.UsersByID[c.UserID] != nil:
		return refuse(oerr.InvalidArgument, "a user needs an unused ID of 64 hexadecimal digits")
	case len(s.view.Users) >= MaxUsers:
		return tooMany("users", MaxUsers)
	}
	u, res := s.editUser(User{Name: c.Name, ID: c.UserID, Created: cmd.Now}, c)
	if res.Code != 0 {
		return res
	}
	if !c.NoKey || s.head.Format < format.WebIdentity {
		if res := s.addKey(cmd, key); res.Code != 0 {
			return res
		}
	}
	s.putUser(u)
	return CommandResult{}
}

func (s *State) applyUpdateUser(cmd *Command) CommandResult {
	key := FoldName(cmd.IAM.Name)
	old := s.view.Users[key]
	if old == nil {
		return noSuchUser(cmd.IAM.Name)
	}
	u, res := s.editUser(*old, cmd.IAM)
	if res.Code != 0 {
		return res
	}
	if u.Disabled && !old.Disabled {
		for _, c := range s.view.KeysOf(key) {
			row := c.row()
			row.Generation = cmd.RequestID
			s.putCredential(row)
		}
		s.endSessions(s.view.rolesOfUser(key), cmd.RequestID)
	}
	s.putUser(u)
	return CommandResult{}
}

func (s *State) applyDeleteUser(name string) CommandResult {
	u := s.view.Users[FoldName(name)]
	if u == nil {
		return noSuchUser(name)
	}
	for _, c := range s.view.KeysOf(FoldName(name)) {
		s.dropCredential(c.AccessKey)
	}
	s.dropRoles(s.view.rolesOfUser(name)...)
	s.dropUser(u)
	return CommandResult{}
}

func noSuchUser(name string) CommandResult {
	if FoldName(name) == RootName {
		return refuse(oerr.InvalidArgument, "root cannot be changed or deleted, only its access keys")
	}
	return noSuchEntity("user", name)
}

// editUser returns u with the change applied. It does not change the state.
func (s *State) editUser(u User, c *IAMChange) (*User, CommandResult) {
	var res CommandResult
	if u.Rights, res = s.editRights(u.Rights, c); res.Code != 0 {
		return nil, res
	}
	if u.Limits, res = u.Limits.edit(c.Limits); res.Code != 0 {
		return nil, res
	}
	for _, name := range c.Join {
		if s.view.UserGroups[FoldName(name)] == nil {
			return nil, noSuchEntity("group", name)
		}
	}
	for _, name := range c.Leave {
		if !slices.Contains(u.Groups, FoldName(name)) {
			return nil, refuse(oerr.NoSuchEntity, "user %s is not in group %s", u.Name, quoteShort(name))
		}
	}
	if u.Groups = editNames(u.Groups, c.Join, c.Leave); len(u.Groups) > MaxGroupsPerUser {
		return nil, tooMany("groups for one user", MaxGroupsPerUser)
	}
	if c.Disabled != nil {
		u.Disabled = *c.Disabled
	}
	if c.RDMANetworks != nil {
		u.RDMANetworks = append([]netip.Prefix(nil), *c.RDMANetworks...)
	}
	switch {
	case len(u.RDMANetworks) > MaxRDMANetworks:
		return nil, tooMany("RDMA networks for one user", MaxRDMANetworks)
	case slices.ContainsFunc(u.RDMANetworks, func(p netip.Prefix) bool { return !p.IsValid() }):
		return nil, refuse(oerr.InvalidArgument, "invalid RDMA network: use the form 10.1.0.0/16")
	}
	return &u, s.checkDirectoryRoom(u.size() - s.view.Users[FoldName(u.Name)].size())
}

// editRights returns r with the change applied. Removing a right that r lacks is refused, because a misspelled name would
// otherwise look like a successful revocation. A right that is both given and removed is removed.
func (s *State) editRights(r Rights, c *IAMChange) (Rights, CommandResult) {
	if len(c.Attach) > MaxAttached {
		return r, tooMany("policies for one user or group", MaxAttached)
	}
	if len(c.Grant) > MaxGrants {
		return r, tooMany("grants for one user or group", MaxGrants)
	}
	for _, name := range c.Attach {
		if s.view.Policies[FoldName(name)] == nil && !slices.Contains(c.BuiltIn, name) {
			return r, noSuchEntity("policy", name)
		}
	}
	for _, name := range c.Detach {
		if !slices.Contains(r.Policies, FoldName(name)) {
			return r, refuse(oerr.NoSuchEntity, "policy %s is not attached to %s", quoteShort(name), c.Name)
		}
	}
	grants := map[string]Grant{}
	for _, g := range r.Grants {
		grants[g.Bucket] = g
	}
	for _, g := range c.Grant {
		if frozenBucketNameError(g.Bucket) != nil {
			return r, refuse(oerr.InvalidArgument, "invalid bucket name %s in a grant", quoteShort(g.Bucket))
		}
		grants[g.Bucket] = g
	}
	for _, bucket := range c.Revoke {
		if _, ok := r.GrantFor(bucket); !ok {
			return r, refuse(oerr.NoSuchEntity, "%s has no grant for bucket %s", c.Name, quoteShort(bucket))
		}
		delete(grants, bucket)
	}
	keys, res := s.editKeyGrants(r.KMSKeys, c)
	if res.Code != 0 {
		return r, res
	}
	next := Rights{Policies: editNames(r.Policies, c.Attach, c.Detach), KMSKeys: keys}
	for _, bucket := range sortedKeys(grants) {
		next.Grants = append(next.Grants, grants[bucket])
	}
	switch {
	case len(next.Policies) > MaxAttached:
		return r, tooMany("policies for one user or group", MaxAttached)
	case len(next.Grants) > MaxGrants:
		return r, tooMany("grants for one user or group", MaxGrants)
	}
	return next, CommandResult{}
}

// GrantFor returns the grant for a bucket.
func (r Rights) GrantFor(bucket string) (Grant, bool) {
	i, ok := slices.BinarySearchFunc(r.Grants, bucket, func(g Grant, name string) int { return strings.Compare(g.Bucket, name) })
	if !ok {
		return Grant{}, false
	}
	return r.Grants[i], true
}

// editNames returns a new sorted set of folded names. A name in both add and remove is removed.
func editNames(have, add, remove []string) []string {
	set := map[string]bool{}
	for _, name := range slices.Concat(have, add) {
		set[FoldName(name)] = true
	}
	for _, name := range remove {
		delete(set, FoldName(name))
	}
	return sortedKeys(set)
}

// applyPutGroup creates or updates a group.
func (s *State) applyPutGroup(cmd *Command) CommandResult {
	c := cmd.IAM
	if res := checkName("group", c.Name); res.Code != 0 {
		return res
	}
	g, old := UserGroup{Name: c.Name}, s.view.UserGroups[FoldName(c.Name)]
	switch {
	case len(c.Join)+len(c.Leave) > 0 || c.Disabled != nil || c.RDMANetworks != nil || c.Limits != OwnerLimitsChange{}:
		return refuse(oerr.InvalidArgument, "a group has only policies and grants: make this change to a user")
	case cmd.Op == OpUpdateGroup && old == nil:
		return noSuchEntity("group", c.Name)
	case cmd.Op == OpUpdateGroup:
		g = *old
	case old != nil:
		return refuse(oerr.Conflict, "group %s already exists", old.Name)
	case len(s.view.UserGroups) >= MaxUserGroups:
		return tooMany("groups", MaxUserGroups)
	}
	var res CommandResult
	if g.Rights, res = s.editRights(g.Rights, c); res.Code != 0 {
		return res
	}
	if res := s.checkDirectoryRoom(g.size() - old.size()); res.Code != 0 {
		return res
	}
	s.putUserGroup(&g)
	return CommandResult{}
}

func (s *State) applyDeleteGroup(name string) CommandResult {
	key := FoldName(name)
	g := s.view.UserGroups[key]
	if g == nil {
		return noSuchEntity("group", name)
	}
	if u := firstMatch(s.view.Users, func(u *User) bool { return slices.Contains(u.Groups, key) }); u != nil {
		return refuse(oerr.Conflict, "group %s still has members, such as %s: remove them first", g.Name, u.Name)
	}
	s.dropUserGroup(g)
	return CommandResult{}
}

// firstMatch returns the matching row with the lowest key, or nil.
func firstMatch[T any](rows map[string]*T, match func(*T) bool) *T {
	var first *T
	var firstKey string
	for key, row := range rows {
		if (first == nil || key < firstKey) && match(row) {
			first, firstKey = row, key
		}
	}
	return first
}
