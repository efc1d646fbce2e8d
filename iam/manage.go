package iam

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"net/netip"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/iam/policy"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Every change in this file is one group 0 command. A missing entity is NoSuchEntity. One that exists already, or is
// still in use, is Conflict. Names are compared without regard to case and surrounding space.

// CreateUser creates a user with the rights in change and a first access key, all or nothing.
func (a *Authority) CreateUser(ctx context.Context, name string, change Change, key KeyRequest) (User, Key, error) {
	args := arguments(name, change)
	args.UserID = newUserID()
	created, err := a.createKey(ctx, cluster.OpCreateUser, args, key)
	if err != nil {
		return User{}, Key{}, err
	}
	user, err := a.user(name)
	return user, created, err
}

func newUserID() string {
	var id [32]byte
	_, _ = rand.Read(id[:]) // it never fails
	return hex.EncodeToString(id[:])
}

// UpdateUser changes a user.
func (a *Authority) UpdateUser(ctx context.Context, name string, change Change) (User, error) {
	if err := a.change(ctx, cluster.OpUpdateUser, arguments(name, change)); err != nil {
		return User{}, err
	}
	return a.user(name)
}

// DeleteUser removes a user, its access keys and its roles. Its buckets and objects stay.
func (a *Authority) DeleteUser(ctx context.Context, name string) error {
	return a.change(ctx, cluster.OpDeleteUser, named(name))
}

// CreateGroup creates a group with the rights in change.
func (a *Authority) CreateGroup(ctx context.Context, name string, change Change) (Group, error) {
	return a.putGroup(ctx, cluster.OpCreateGroup, name, change)
}

// UpdateGroup changes a group.
func (a *Authority) UpdateGroup(ctx context.Context, name string, change Change) (Group, error) {
	return a.putGroup(ctx, cluster.OpUpdateGroup, name, change)
}

// DeleteGroup removes a group that has no members.
func (a *Authority) DeleteGroup(ctx context.Context, name string) error {
	return a.change(ctx, cluster.OpDeleteGroup, named(name))
}

// CreateKey adds an access key to a user, or to root if user is RootName. Root's keys cannot expire.
func (a *Authority) CreateKey(ctx context.Context, user string, req KeyRequest) (Key, error) {
	return a.createKey(ctx, cluster.OpCreateKey, named(user), req)
}

// SetKeyDisabled disables or enables an access key. Root always keeps one enabled key.
func (a *Authority) SetKeyDisabled(ctx context.Context, accessKey string, disabled bool) error {
	args := named(accessKey)
	args.Disabled = &disabled
	return a.change(ctx, cluster.OpUpdateKey, args)
}

// DeleteKey revokes an access key and its sessions. Root always keeps one enabled key.
func (a *Authority) DeleteKey(ctx context.Context, accessKey string) error {
	return a.change(ctx, cluster.OpDeleteKey, named(accessKey))
}

// PutPolicy creates or replaces a named policy. Built-in policies cannot be changed.
func (a *Authority) PutPolicy(ctx context.Context, name, document string) error {
	if err := a.checkNotBuiltIn(name); err != nil {
		return err
	}
	document = string(policy.Unwrap([]byte(document)))
	if _, err := a.admitPolicy(ctx, document, policy.Identity, ""); err != nil {
		return err
	}
	args := named(name)
	args.Document = cluster.Bytes(document)
	return a.change(ctx, cluster.OpPutPolicy, args)
}

// DeletePolicy removes a policy that is not attached to anyone.
func (a *Authority) DeletePolicy(ctx context.Context, name string) error {
	if err := a.checkNotBuiltIn(name); err != nil {
		return err
	}
	return a.change(ctx, cluster.OpDeletePolicy, named(name))
}

func (a *Authority) checkNotBuiltIn(name string) error {
	if name = foldName(name); builtIn(name) != "" && a.cfg.Source.View().Policies[name] == nil {
		return oerr.Errorf("iam.policy", oerr.InvalidArgument, "policy %s is built in and cannot be changed: store a copy under another name", name)
	}
	return nil
}

func foldName(name string) string { return cluster.FoldName(strings.TrimSpace(name)) }

func named(name string) *cluster.IAMChange { return &cluster.IAMChange{Name: strings.TrimSpace(name)} }

func trimAll(names []string) []string {
	var trimmed []string
	for _, name := range names {
		trimmed = append(trimmed, strings.TrimSpace(name))
	}
	return trimmed
}

// arguments returns a change as the arguments of a command.
func arguments(name string, c Change) *cluster.IAMChange {
	args := named(name)
	args.Attach = trimAll(c.Attach)
	args.Detach = trimAll(c.Detach)
	args.Revoke = trimAll(c.Revoke)
	args.Join = trimAll(c.Join)
	args.Leave = trimAll(c.Leave)
	args.Disabled = c.Disabled
	args.GrantKMSKeys, args.RevokeKMSKeys = trimAll(c.GrantKMSKeys), trimAll(c.RevokeKMSKeys)
	args.Limits = cluster.OwnerLimitsChange{Buckets: c.Limits.MaxBuckets, AccessBytes: c.Limits.MaxPolicyBytes, BucketQuota: c.Limits.BucketQuota}
	for _, name := range args.Attach {
		if builtIn(foldName(name)) != "" {
			args.BuiltIn = append(args.BuiltIn, name)
		}
	}
	for _, g := range c.Grant {
		args.Grant = append(args.Grant, cluster.Grant{Bucket: strings.TrimSpace(g.Bucket), Write: g.Write})
	}
	if c.RDMANetworks != nil {
		networks := []netip.Prefix{}
		for _, p := range *c.RDMANetworks {
			networks = append(networks, p.Masked())
		}
		args.RDMANetworks = &networks
	}
	return args
}

// user returns a user after a change.
func (a *Authority) user(name string) (User, error) {
	v := a.cfg.Source.View()
	if u := v.Users[foldName(name)]; u != nil {
		return userOf(v, u), nil
	}
	return User{}, deletedMeanwhile("user", name)
}

func (a *Authority) putGroup(ctx context.Context, op cluster.Op, name string, change Change) (Group, error) {
	if err := a.change(ctx, op, arguments(name, change)); err != nil {
		return Group{}, err
	}
	v := a.cfg.Source.View()
	if g := v.UserGroups[foldName(name)]; g != nil {
		return groupOf(v, g, membersOf(v)[foldName(name)]), nil
	}
	return Group{}, deletedMeanwhile("group", name)
}

func deletedMeanwhile(kind, name string) error {
	return oerr.Errorf("iam.change", oerr.NoSuchEntity, "another request has deleted %s %s", kind, name)
}

// createKey proposes a command with a new access key, whose secret it seals first.
func (a *Authority) createKey(ctx context.Context, op cluster.Op, args *cluster.IAMChange, req KeyRequest) (Key, error) {
	v := a.cfg.Source.View()
	accessKey, secret := strings.TrimSpace(req.AccessKey), strings.TrimSpace(req.Secret)
	if accessKey == "" {
		accessKey = NewAccessKey()
	}
	if secret == "" {
		secret = newSecret()
	}
	err := v.CheckAccessKey(accessKey)
	if err != nil {
		return Key{}, err
	}
	args.Key = &cluster.NewKey{AccessKey: accessKey, Disabled: req.Disabled}
	if !req.Expires.IsZero() {
		if !req.Expires.After(a.cfg.Now()) || req.Expires.UTC().Year() > 9999 { // JSON cannot hold a later year
			return Key{}, oerr.Errorf("iam.create_key", oerr.InvalidArgument, "the expiry %s must be in the future and before the year 10000",
				req.Expires.UTC().Format(time.RFC3339))
		}
		args.Key.Expires = req.Expires.UnixMilli()
	}
	current := a.cfg.Keys().Current
	if args.Key.Sealed, err = cluster.SealSecret(current.SealKey, v.ClusterID, accessKey, secret); err != nil {
		return Key{}, err
	}
	if err := a.exec(ctx, &cluster.Command{Op: op, IAM: args, KeyGeneration: current.Number}); err != nil {
		return Key{}, err
	}
	v = a.cfg.Source.View()
	c := v.Keys[accessKey]
	if c == nil {
		return Key{}, deletedMeanwhile("access key", accessKey)
	}
	key := keyOf(v, c)
	key.Secret = secret
	return key, nil
}

// NewAccessKey returns a random access key ID.
func NewAccessKey() string { return "OBJ" + rand.Text()[:17] }

// newSecret returns 40 characters with 200 random bits.
func newSecret() string { return rand.Text() + rand.Text()[:14] }

func (a *Authority) change(ctx context.Context, op cluster.Op, args *cluster.IAMChange) error {
	return a.exec(ctx, &cluster.Command{Op: op, IAM: args})
}

// exec proposes a command. A stale node proposes nothing: the root key that it accepted may have been revoked.
func (a *Authority) exec(ctx context.Context, cmd *cluster.Command) error {
	if err := a.Stale(); err != nil {
		return err
	}
	cmd.RequestID = ident.New()
	if _, err := cmd.Encode(); err != nil { // too large
		return err
	}
	_, err := cluster.Exec(ctx, a.cfg.Source, cmd)
	if oerr.Is(err, oerr.NoSuchEntity) && cmd.IAM != nil {
		return cmp.Or(a.checkPoliciesExist(cmd.IAM.Attach), err)
	}
	return err
}

// checkPoliciesExist explains a refusal. The command's own error cannot list the built-in policies, because it is
// replicated state and the list may change.
func (a *Authority) checkPoliciesExist(names []string) error {
	v := a.cfg.Source.View()
	for _, name := range names {
		if policyDocument(v, foldName(name)) == "" {
			return oerr.Errorf("iam.change", oerr.NoSuchEntity, "there is no policy %.64q: store it first, or use a built-in policy (%s)",
				name, strings.Join(builtInNames(), ", "))
		}
	}
	return nil
}
