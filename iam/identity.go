package iam

import (
	"context"
	"errors"
	"net/netip"
	"slices"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

// RootID is the canonical ID of root, which owns the buckets that root created.
const RootID = cluster.RootID

// RootName is the user name that stands for root in commands and logs.
const RootName = cluster.RootName

// Identity is an authenticated caller. It is immutable. A nil *Identity is an anonymous caller.
type Identity struct {
	policy.Principal
	AccessKey string
	Secret    cluster.SecretString // what the caller signs with
	// Temporary is set for credentials from STS. Even root's are limited by their session policy.
	Temporary bool
	// RDMANetworks, unless empty, are the only networks that this caller's RDMA tokens may name. They narrow the
	// node's own rules and never widen them.
	RDMANetworks []netip.Prefix
	// Role and Subject are set if the caller signed in with a provider's token.
	Role, Subject string

	holder  string   // see Holder
	key     keyRef   // the stored key or role that the caller's rights depend on
	session *session // nil unless Temporary

	origin metadata.RuleOrigin // see From
}

// From returns the caller of a request that stores a rule, for ResolveTarget and AdmitRule.
func (who *Identity) From(origin metadata.RuleOrigin) *Identity {
	if who == nil {
		return nil
	}
	located := *who
	located.origin = origin
	return &located
}

// keyRef names one generation of a stored access key, or of a role.
type keyRef struct {
	accessKey  string
	role       string // folded; set instead of accessKey
	generation ident.ID
	userID     string
	keyless    bool // only the user counts; see IdentifyUser
}

// SameKey reports whether two identities come from the same access key, and neither that key nor
// its user was disabled or removed in between. A session lasts only while this holds between its
// first identity and the current one.
func (who *Identity) SameKey(other *Identity) bool {
	return who != nil && other != nil && who.key == other.key
}

// HasUserRights reports whether the caller has all rights of its user. A session policy narrows
// them, and a role's user is shared by everybody who may assume the role.
func (who *Identity) HasUserRights() bool {
	return who != nil && who.Role == "" && (who.session == nil || (who.session.inline == nil && len(who.session.policyNames) == 0))
}

// The causes of Identify's PermissionDenied errors.
var (
	ErrUnknownKey   = errors.New("the access key does not exist, is disabled or has expired")
	ErrInvalidToken = errors.New("the session token is not valid")
	ErrExpiredToken = errors.New("the session token has expired")
)

// Identify looks up an access key, with the session token of temporary credentials. The caller must still verify the
// signature. If the node cannot tell whether the key is valid, the error is Unavailable or Busy.
func (a *Authority) Identify(ctx context.Context, accessKey, sessionToken string) (*Identity, error) {
	var s *session
	if sessionToken != "" {
		var err error
		if s, err = a.openSession(accessKey, sessionToken); err != nil {
			return nil, err
		}
	}
	who, err := a.lookup(accessKey, s)
	if who != nil || err != nil {
		return who, err
	}
	if err := a.confirm(ctx, a.unknownKeys, a.fresh.now()); err != nil { // the key may be new
		return nil, err
	}
	if who, err = a.lookup(accessKey, s); who != nil || err != nil {
		return who, err
	}
	if s != nil {
		return nil, oerr.E("iam.identify", oerr.PermissionDenied, ErrInvalidToken)
	}
	return nil, oerr.E("iam.identify", oerr.PermissionDenied, ErrUnknownKey)
}

// IdentifyUser returns the identity with which the cluster itself acts for a user, given the
// canonical ID. It depends on no access key, and has no secret. The error is PermissionDenied.
func (a *Authority) IdentifyUser(id string) (*Identity, error) {
	return a.identifyUser(a.cfg.Source.View(), id)
}

func (a *Authority) identifyUser(v *cluster.View, id string) (*Identity, error) {
	ref := keyRef{userID: id, keyless: true}
	switch u, valid := a.resolve(v, ref); {
	case !valid && v.UsersByID[id] != nil:
		return nil, oerr.Errorf("iam.identify", oerr.PermissionDenied,
			"user %s, who set the rule, is disabled: enable it, or set the rule again as another user", v.UsersByID[id].Name)
	case !valid:
		return nil, oerr.Errorf("iam.identify", oerr.PermissionDenied, "the user who set the rule has been deleted: set the rule again as another user")
	case u == nil:
		return &Identity{Root: true, Name: RootName, ID: RootID, key: ref}, nil
	default:
		return &Identity{Name: u.Name, ID: u.ID, key: ref}, nil
	}
}

// StillValid reports whether Identify would still accept a caller's credentials. Authorize does not
// notice the end of a session, which matters to requests that last indefinitely.
func (a *Authority) StillValid(who *Identity) bool {
	_, valid := a.resolve(a.cfg.Source.View(), who.key)
	s := who.session
	return valid && (s == nil || (a.cfg.Now().Unix() < s.expires && a.cfg.Keys().Has(s.sealedUnder)))
}

// lookup returns the identity of an access key or a session, or nil if this node's copy has no valid key for it.
func (a *Authority) lookup(accessKey string, s *session) (*Identity, error) {
	v := a.cfg.Source.View()
	if s != nil {
		return a.sessionIdentity(v, s)
	}
	c, u := a.validKey(v, accessKey)
	if c == nil {
		return nil, nil
	}
	return a.identityOf(v, c, u)
}

// resolve is the one check of whether the key or role behind an identity is still valid. It returns
// the user, which is nil for root. A role is valid only with a user, so it never acts as root.
func (a *Authority) resolve(v *cluster.View, ref keyRef) (user *cluster.User, valid bool) {
	if ref.keyless {
		u := v.UsersByID[ref.userID]
		return u, ref.userID == RootID || (u != nil && !u.Disabled)
	}
	if ref.role == "" {
		c, u := a.validKey(v, ref.accessKey)
		return u, c != nil && refOf(c, u) == ref
	}
	r := v.Roles[ref.role]
	if r == nil || r.Generation != ref.generation {
		return nil, false
	}
	u := v.Users[r.User]
	return u, u != nil && !u.Disabled && u.ID == ref.userID
}

// validKey returns a key that may be used now, and its user. The user is nil for root.
func (a *Authority) validKey(v *cluster.View, accessKey string) (*cluster.Credential, *cluster.User) {
	c := v.Keys[accessKey]
	if c == nil || c.Disabled || (c.Expires != 0 && a.cfg.Now().UnixMilli() >= c.Expires) {
		return nil, nil
	}
	if c.Root {
		return c, nil
	}
	if u := v.Users[c.User]; u != nil && !u.Disabled {
		return c, u
	}
	return nil, nil
}

func refOf(c *cluster.Credential, u *cluster.User) keyRef {
	if u == nil {
		return keyRef{accessKey: c.AccessKey, generation: c.Generation, userID: RootID}
	}
	return keyRef{accessKey: c.AccessKey, generation: c.Generation, userID: u.ID}
}

// keyIdentity is an identity and the key that it was built from. Rows are compared by value, because the views of one node
// come from several replicas.
type keyIdentity struct {
	credential cluster.Credential
	identity   *Identity
}

func (a *Authority) identityOf(v *cluster.View, c *cluster.Credential, u *cluster.User) (*Identity, error) {
	principal := policy.Principal{Root: true, Name: RootName, ID: RootID}
	var networks []netip.Prefix
	if u != nil {
		principal, networks = policy.Principal{Name: u.Name, ID: u.ID}, u.RDMANetworks
	}
	if e, ok := a.identities.get(c.AccessKey); ok && e.credential == *c && e.identity.Principal == principal && slices.Equal(e.identity.RDMANetworks, networks) {
		return e.identity, nil
	}
	secret, err := c.OpenSecretWith(a.cfg.Keys(), v.ClusterID)
	if oerr.Is(err, oerr.Unavailable) {
		return nil, oerr.Wrap("iam.identify", err)
	}
	if err != nil {
		return nil, oerr.Errorf("iam.identify", oerr.Internal, "cannot read the secret of access key %s: %w", c.AccessKey, err)
	}
	who := &Identity{Principal: principal, AccessKey: c.AccessKey, Secret: secret, RDMANetworks: networks, key: refOf(c, u)}
	a.identities.put(c.AccessKey, keyIdentity{*c, who}, 1)
	return who, nil
}
