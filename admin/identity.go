package admin

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"objstore/iam/iamapi"
	"objstore/internal/oerr"
)

// The documents of the routes for users, groups, access keys and policies.
type (
	// Identities is every user, group, access key, policy, provider and role. It has no secrets.
	Identities = iamapi.Directory
	// User is a person or program with its own access keys.
	User = iamapi.User
	// UserGroup gives its rights to its members.
	UserGroup = iamapi.Group
	// Grant gives access to the objects of one bucket.
	Grant = iamapi.Grant
	// AccessChange edits a user or a group.
	AccessChange = iamapi.Change
	// Key is an access key. Only the call that creates it returns its secret.
	Key = iamapi.Key
	// KeyRequest describes a new access key.
	KeyRequest = iamapi.KeyRequest
	// Policy is a named identity policy.
	Policy = iamapi.Policy
)

// IdentityManager stores users, groups, access keys and policies. A missing entity is NoSuchEntity, and one that exists
// already or is still in use is Conflict.
type IdentityManager interface {
	Directory(ctx context.Context) (Identities, error)

	CreateUser(ctx context.Context, name string, change AccessChange, key KeyRequest) (User, Key, error)
	UpdateUser(ctx context.Context, name string, change AccessChange) (User, error)
	DeleteUser(ctx context.Context, name string) error

	CreateGroup(ctx context.Context, name string, change AccessChange) (UserGroup, error)
	UpdateGroup(ctx context.Context, name string, change AccessChange) (UserGroup, error)
	DeleteGroup(ctx context.Context, name string) error

	CreateKey(ctx context.Context, user string, req KeyRequest) (Key, error)
	SetKeyDisabled(ctx context.Context, accessKey string, disabled bool) error
	DeleteKey(ctx context.Context, accessKey string) error

	PutPolicy(ctx context.Context, name, document string) error
	DeletePolicy(ctx context.Context, name string) error
}

// identityIndex is an optional extension of IdentityManager, for directories that are large.
type identityIndex interface {
	KeyOwner(ctx context.Context, accessKey string) (string, error) // "" if there is no such key
	DirectoryBytes() int
}

// UserRequest describes a new user and its first access key.
type UserRequest struct {
	AccessChange
	Key KeyRequest `json:"key,omitzero"`
	// NoKey creates a user that only roles act as. NewUser.Key is then zero.
	NoKey bool `json:"no_key,omitempty"`
}

// NewUser is a user that was just created, with its first access key.
type NewUser struct {
	User User `json:"user"`
	Key  Key  `json:"key"`
}

// done is the answer of a change that has nothing to report.
type done struct{}

func (a *api) identities(ctx context.Context, _ *call) (any, error) {
	if index, ok := a.cfg.Authority.(identityIndex); ok {
		if err := Reserve(ctx, index.DirectoryBytes()); err != nil {
			return nil, err
		}
	}
	return a.cfg.Authority.Directory(ctx)
}

func (a *api) createUser(ctx context.Context, c *call) (any, error) {
	name := c.target("user")
	var req UserRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	c.detail = describeChange(req.AccessChange)
	if req.NoKey {
		return a.createUserWithoutKey(ctx, name, req)
	}
	user, key, err := a.cfg.Authority.CreateUser(ctx, name, req.AccessChange, req.Key)
	if err == nil {
		c.detail = strings.TrimSpace(describeKey(key) + " " + c.detail)
	}
	return NewUser{user, key}, err
}

// applyChange calls f with the request's name and change.
func applyChange[T any](ctx context.Context, c *call, kind string, f func(context.Context, string, AccessChange) (T, error)) (any, error) {
	name := c.target(kind)
	var change AccessChange
	if err := c.decode(&change); err != nil {
		return nil, err
	}
	c.detail = describeChange(change)
	return f(ctx, name, change)
}

func (a *api) updateUser(ctx context.Context, c *call) (any, error) {
	return applyChange(ctx, c, "user", func(ctx context.Context, name string, change AccessChange) (User, error) {
		user, err := a.cfg.Authority.UpdateUser(ctx, name, change)
		if err == nil && change.Disabled != nil && *change.Disabled {
			user.Rules = a.rulesOf(ctx, user.ID)
		}
		return user, err
	})
}

func (a *api) deleteUser(ctx context.Context, c *call) (any, error) {
	name := c.target("user")
	var id string
	if a.rules != nil {
		lookup, cancel := context.WithTimeout(ctx, rulesTimeout)
		defer cancel()
		id, _ = a.rules.UserID(lookup, name) // without it, the rules are unknown
	}
	if err := a.cfg.Authority.DeleteUser(ctx, name); err != nil {
		return nil, err
	}
	return removedUser{*a.rulesOf(ctx, id)}, nil
}

func (a *api) createGroup(ctx context.Context, c *call) (any, error) {
	return applyChange(ctx, c, "group", a.cfg.Authority.CreateGroup)
}

func (a *api) updateGroup(ctx context.Context, c *call) (any, error) {
	return applyChange(ctx, c, "group", a.cfg.Authority.UpdateGroup)
}

func (a *api) deleteGroup(ctx context.Context, c *call) (any, error) {
	return done{}, a.cfg.Authority.DeleteGroup(ctx, c.target("group"))
}

func (a *api) createKey(ctx context.Context, c *call) (any, error) {
	user := c.target("user")
	if err := c.mayChangeKeysOf(user); err != nil {
		return nil, err
	}
	var req KeyRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	key, err := a.cfg.Authority.CreateKey(ctx, user, req)
	if err == nil {
		c.detail = describeKey(key)
	}
	return key, err
}

func (a *api) updateKey(ctx context.Context, c *call) (any, error) {
	key, err := a.changeableKey(ctx, c)
	if err != nil {
		return nil, err
	}
	text := c.URL.Query().Get("disabled")
	disabled, err := strconv.ParseBool(text)
	if err != nil {
		return nil, oerr.Errorf("admin.key", oerr.InvalidArgument, "disabled: invalid value %.40q; use true or false", text)
	}
	c.detail += fmt.Sprintf(" disabled=%t", disabled)
	return done{}, a.cfg.Authority.SetKeyDisabled(ctx, key, disabled)
}

func (a *api) deleteKey(ctx context.Context, c *call) (any, error) {
	key, err := a.changeableKey(ctx, c)
	if err != nil {
		return nil, err
	}
	return done{}, a.cfg.Authority.DeleteKey(ctx, key)
}

// changeableKey returns the access key that the request names, if the caller may change it. An unknown name stays out
// of errors and the audit log, because it may be a secret that was pasted by mistake.
func (a *api) changeableKey(ctx context.Context, c *call) (string, error) {
	c.detail = ""
	name := c.URL.Query().Get("name")
	user, err := a.keyOwner(ctx, name)
	if err != nil {
		return "", err
	}
	if user != "" {
		c.resource, c.detail = "key/"+name, "user="+user
		return name, c.mayChangeKeysOf(user)
	}
	return "", oerr.Errorf("admin.key", oerr.NoSuchEntity, "no such access key; check the list of keys in the console or with objstore admin key list")
}

func (a *api) keyOwner(ctx context.Context, accessKey string) (string, error) {
	if index, ok := a.cfg.Authority.(identityIndex); ok {
		return index.KeyOwner(ctx, accessKey)
	}
	all, err := a.cfg.Authority.Directory(ctx)
	for _, key := range all.Keys {
		if key.AccessKey == accessKey {
			return key.User, err
		}
	}
	return "", err
}

func (c *call) mayChangeKeysOf(user string) error {
	if iamapi.IsRootName(user) && !c.caller.Root {
		return oerr.Errorf("admin.key", oerr.PermissionDenied, "only a root key may change root's keys")
	}
	return nil
}

func (a *api) putPolicy(ctx context.Context, c *call) (any, error) {
	name := c.target("policy")
	document, err := c.body()
	if err != nil {
		return nil, err
	}
	c.detail = fmt.Sprintf("sha256=%x", sha256.Sum256(document))
	if err := a.cfg.Authority.PutPolicy(ctx, name, string(document)); err != nil {
		return nil, err
	}
	c.detail = string(document) // only now: a refused file may be anything, even a credential
	return done{}, nil
}

func (a *api) deletePolicy(ctx context.Context, c *call) (any, error) {
	return done{}, a.cfg.Authority.DeletePolicy(ctx, c.target("policy"))
}

// describeChange returns a change for the audit log, or "" if it is empty.
func describeChange(change AccessChange) string {
	b, _ := json.Marshal(change) //nolint:errchkjson // it was decoded from JSON
	if string(b) == "{}" {
		return ""
	}
	return string(b)
}

func describeKey(key Key) string {
	if key.Expires.IsZero() {
		return "key=" + key.AccessKey
	}
	return "key=" + key.AccessKey + " expires=" + key.Expires.UTC().Format(time.RFC3339)
}
