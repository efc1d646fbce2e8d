package cluster

import (
	"reflect"
	"slices"

	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// A workload that holds a token of an OpenID Connect provider needs no stored key. A role says
// which tokens of a provider may act as which user.
//
// Invariant: a role's provider and user exist. A role is deleted with either, so a later provider
// or user of the same name inherits no role.

// Limits of providers and roles, which also count toward MaxDirectoryBytes. Apply enforces them.
const (
	MaxProviders     = 64
	MaxProviderBytes = 96 << 10
	MaxRoles         = 4000
	MaxRoleBytes     = 4 << 10
)

// Provider is an OpenID Connect issuer. Apply reads neither its URLs nor its keys.
type Provider struct {
	Name      string   `json:"name"`
	Issuer    string   `json:"issuer"`
	Audiences []string `json:"audiences"`
	// Keys is a JSON Web Key Set. Without it, nodes fetch KeysURL, or discover that from Issuer.
	Keys    Bytes  `json:"keys,omitempty"`
	KeysURL string `json:"keys_url,omitempty"`
	CA      Bytes  `json:"ca,omitempty"` // PEM; replaces the system's roots for those requests
}

// Role lets a provider's tokens act as a user, if they match one of Subjects and all of Claims.
// One of the two lists may be empty.
type Role struct {
	Name       string      `json:"name"`
	Provider   string      `json:"provider"` // by FoldName
	User       string      `json:"user"`     // by FoldName
	Subjects   []string    `json:"subjects,omitempty"`
	Claims     []RoleClaim `json:"claims,omitempty"`
	MaxSession int64       `json:"max_session"` // seconds
	// Generation is the request ID of the last entry that created the role or ended its sessions.
	Generation ident.ID `json:"generation,omitzero"`
}

// RoleClaim is a value that a token's claim must equal or, if it is a list, contain.
type RoleClaim struct {
	Name  string `json:"name"`
	Value string `json:"value"`
	// Pattern makes * and ? in Value wildcards. Earlier roles mean them literally, so it is a field
	// of its own. It needs format.ClaimPatterns.
	Pattern bool `json:"pattern,omitempty"`
}

// HasClaimPatterns reports whether the role needs format.ClaimPatterns. r may be nil.
func (r *Role) HasClaimPatterns() bool {
	return r != nil && slices.ContainsFunc(r.Claims, func(c RoleClaim) bool { return c.Pattern })
}

// WebIdentityChange is the part of an IAMChange that needs format.WebIdentity.
type WebIdentityChange struct {
	Provider     *Provider `json:"provider,omitempty"`
	Role         *Role     `json:"role,omitempty"`
	KeepSessions bool      `json:"keep_sessions,omitempty"` // OpPutProvider, OpPutRole
	WithRoles    bool      `json:"with_roles,omitempty"`    // OpDeleteProvider
	NoKey        bool      `json:"no_key,omitempty"`        // OpCreateUser
}

func (s *State) applyWebIdentity(cmd *Command) CommandResult {
	switch c := cmd.IAM; {
	case s.head.Format < format.WebIdentity:
		return refuse(oerr.NotImplemented, "%s needs cluster format level %d", cmd.Op, format.WebIdentity)
	case c == nil:
	case cmd.Op == OpPutProvider && c.Provider != nil:
		return s.applyPutProvider(cmd, *c.Provider)
	case cmd.Op == OpPutRole && c.Role != nil:
		return s.applyPutRole(cmd, *c.Role)
	case cmd.Op == OpDeleteProvider:
		return s.applyDeleteProvider(c)
	case cmd.Op == OpDeleteRole:
		r := s.view.Roles[FoldName(c.Name)]
		if r == nil {
			return noSuchEntity("role", c.Name)
		}
		s.dropRoles(r)
		return CommandResult{}
	}
	return refuse(oerr.InvalidArgument, "%s: no arguments", cmd.Op)
}

func (s *State) applyPutProvider(cmd *Command, p Provider) CommandResult {
	if res := checkName("provider", p.Name); res.Code != 0 {
		return res
	}
	old := s.view.Providers[FoldName(p.Name)]
	switch {
	case p.Issuer == "" || len(p.Audiences) == 0:
		return refuse(oerr.InvalidArgument, "a provider needs an issuer and an audience")
	case p.size() > MaxProviderBytes:
		return refuse(oerr.InvalidArgument, "a provider may take at most %d KiB with its keys or CA", MaxProviderBytes>>10)
	case old != nil && old.Name != p.Name:
		return refuse(oerr.Conflict, "provider %s already exists: use that spelling to replace it", old.Name)
	case old == nil && len(s.view.Providers) >= MaxProviders:
		return tooMany("providers", MaxProviders)
	}
	if res := s.checkDirectoryRoom(p.size() - old.size()); res.Code != 0 {
		return res
	}
	if !cmd.IAM.KeepSessions && !reflect.DeepEqual(old, &p) {
		s.endSessions(s.view.rolesOfProvider(p.Name), cmd.RequestID)
	}
	s.putProvider(&p)
	return CommandResult{}
}

func (s *State) applyDeleteProvider(c *IAMChange) CommandResult {
	key := FoldName(c.Name)
	p, roles := s.view.Providers[key], s.view.rolesOfProvider(key)
	switch {
	case p == nil:
		return noSuchEntity("provider", c.Name)
	case len(roles) > 0 && !c.WithRoles:
		return refuse(oerr.Conflict, "provider %s still has roles, such as %s: remove them first, or pass --with-roles",
			p.Name, roles[0].Name)
	}
	s.dropRoles(roles...)
	s.own(partWebIdentity)
	s.directoryBytes -= p.size()
	delete(s.view.Providers, key)
	s.del(textKey(rowProvider, key))
	return CommandResult{}
}

func (s *State) applyPutRole(cmd *Command, r Role) CommandResult {
	if res := checkName("role", r.Name); res.Code != 0 {
		return res
	}
	r.Provider = FoldName(r.Provider)
	r.User = FoldName(r.User)
	r.Generation = cmd.RequestID
	old := s.view.Roles[FoldName(r.Name)]
	switch {
	case r.User == RootName:
		return refuse(oerr.InvalidArgument, "a role cannot act as root: create a user for it")
	case s.view.Users[r.User] == nil:
		return noSuchEntity("user", r.User)
	case s.view.Providers[r.Provider] == nil:
		return noSuchEntity("provider", r.Provider)
	case len(r.Subjects)+len(r.Claims) == 0:
		return refuse(oerr.InvalidArgument, "a role needs a subject or a claim, or every token of its provider could assume it")
	case r.size() > MaxRoleBytes:
		return refuse(oerr.InvalidArgument, "a role may take at most %d KiB: use a pattern or several roles", MaxRoleBytes>>10)
	case old != nil && old.Name != r.Name:
		return refuse(oerr.Conflict, "role %s already exists: use that spelling to replace it", old.Name)
	case old == nil && len(s.view.Roles) >= MaxRoles:
		return tooMany("roles", MaxRoles)
	case old != nil && cmd.IAM.KeepSessions && (old.User != r.User || old.Provider != r.Provider):
		return refuse(oerr.InvalidArgument, "role %s cannot keep its sessions when it gets another user or provider", old.Name)
	}
	if res := s.checkDirectoryRoom(r.size() - old.size()); res.Code != 0 {
		return res
	}
	if old != nil && (cmd.IAM.KeepSessions || r.sameTerms(old)) {
		r.Generation = old.Generation
	}
	s.putRole(&r)
	return CommandResult{}
}

func (r *Role) sameTerms(o *Role) bool {
	return r.Provider == o.Provider && r.User == o.User && r.MaxSession == o.MaxSession &&
		slices.Equal(r.Subjects, o.Subjects) && slices.Equal(r.Claims, o.Claims)
}

func (v *View) rolesOfProvider(name string) []*Role {
	return v.rolesWhere(func(r *Role) bool { return r.Provider == FoldName(name) })
}

func (v *View) rolesOfUser(name string) []*Role {
	return v.rolesWhere(func(r *Role) bool { return r.User == FoldName(name) })
}

// rolesWhere returns the matching roles, in the order of their folded names.
func (v *View) rolesWhere(match func(*Role) bool) (roles []*Role) {
	for _, key := range sortedKeys(v.Roles) {
		if match(v.Roles[key]) {
			roles = append(roles, v.Roles[key])
		}
	}
	return roles
}

func (s *State) endSessions(roles []*Role, generation ident.ID) {
	for _, r := range roles {
		next := *r
		next.Generation = generation
		s.putRole(&next)
	}
}

func (p *Provider) size() int {
	if p == nil {
		return 0
	}
	return rowOverhead + len(p.Name) + len(p.Issuer) + listSize(p.Audiences) + len(p.Keys) + len(p.KeysURL) + len(p.CA)
}

func (r *Role) size() int {
	if r == nil {
		return 0
	}
	n := rowOverhead + len(r.Name) + len(r.Provider) + len(r.User) + listSize(r.Subjects)
	for _, c := range r.Claims {
		n += itemOverhead + len(c.Name) + len(c.Value)
	}
	return n
}

func (s *State) putProvider(p *Provider) {
	s.own(partWebIdentity)
	key := FoldName(p.Name)
	s.directoryBytes += p.size() - s.view.Providers[key].size()
	s.view.Providers[key] = p
	s.put(textKey(rowProvider, key), p)
}

func (s *State) putRole(r *Role) {
	s.own(partWebIdentity)
	key := FoldName(r.Name)
	s.directoryBytes += r.size() - s.view.Roles[key].size()
	s.view.Roles[key] = r
	s.put(textKey(rowRole, key), r)
}

func (s *State) dropRoles(roles ...*Role) {
	for _, r := range roles {
		s.own(partWebIdentity)
		s.directoryBytes -= r.size()
		delete(s.view.Roles, FoldName(r.Name))
		s.del(textKey(rowRole, FoldName(r.Name)))
	}
}
