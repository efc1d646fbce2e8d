package server

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"strconv"
	"strings"
	"time"

	"objstore/admin"
	"objstore/iam/iamapi"
	"objstore/internal/oerr"
)

// IdentityManager stores users, groups, access keys and policies. A missing entity is NoSuchEntity, and one that exists
// already or is still in use is Conflict.
type IdentityManager interface {
	Directory(ctx context.Context) (admin.Identities, error)

	// CheckNewUser refuses a name that has rights in a bucket, unless a pattern in accept matches that.
	CheckNewUser(ctx context.Context, name string, accept []string) error
	CreateUser(ctx context.Context, name string, change admin.AccessChange, key admin.KeyRequest) (admin.User, admin.Key, error)
	UpdateUser(ctx context.Context, name string, change admin.AccessChange) (admin.User, error)
	DeleteUser(ctx context.Context, name string) error

	CreateGroup(ctx context.Context, name string, change admin.AccessChange) (admin.UserGroup, error)
	UpdateGroup(ctx context.Context, name string, change admin.AccessChange) (admin.UserGroup, error)
	DeleteGroup(ctx context.Context, name string) error

	CreateKey(ctx context.Context, user string, req admin.KeyRequest) (admin.Key, error)
	SetKeyDisabled(ctx context.Context, accessKey string, disabled bool) error
	DeleteKey(ctx context.Context, accessKey string) error

	PutPolicy(ctx context.Context, name, document string) error
	DeletePolicy(ctx context.Context, name string) error
	KeyOwner(ctx context.Context, accessKey string) (string, error) // "" if there is no such key
	DirectoryBytes() int                                            // about how much memory Directory takes
}

// done is the answer of a change that has nothing to report.
type done struct{}

func (a *api) identities(ctx context.Context, _ *call) (any, error) {
	if err := Reserve(ctx, a.node.DirectoryBytes()); err != nil {
		return nil, err
	}
	return a.node.Directory(ctx)
}

func (a *api) createUser(ctx context.Context, c *call) (any, error) {
	name := c.target("user")
	var req admin.UserRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	c.detail = describeChange(req.AccessChange)
	accept := c.URL.Query()["accept-bucket"]
	if len(accept) > 0 {
		c.detail = strings.TrimSpace(fmt.Sprintf("%s accept_bucket=%.200q", c.detail, strings.Join(accept, ",")))
	}
	if err := a.node.CheckNewUser(ctx, name, accept); err != nil {
		return nil, err
	}
	if req.NoKey {
		return a.createUserWithoutKey(ctx, name, req)
	}
	user, key, err := a.node.CreateUser(ctx, name, req.AccessChange, req.Key)
	if err == nil {
		c.detail = strings.TrimSpace(describeKey(key) + " " + c.detail)
	}
	return admin.NewUser{User: user, Key: key}, err
}

// applyChange calls f with the request's name and change.
func applyChange[T any](ctx context.Context, c *call, kind string, f func(context.Context, string, admin.AccessChange) (T, error)) (any, error) {
	name := c.target(kind)
	var change admin.AccessChange
	if err := c.decode(&change); err != nil {
		return nil, err
	}
	c.detail = describeChange(change)
	return f(ctx, name, change)
}

func (a *api) updateUser(ctx context.Context, c *call) (any, error) {
	return applyChange(ctx, c, "user", func(ctx context.Context, name string, change admin.AccessChange) (admin.User, error) {
		user, err := a.node.UpdateUser(ctx, name, change)
		if err == nil && change.Disabled != nil && *change.Disabled {
			user.Rules = a.rulesOf(ctx, user.ID)
		}
		return user, err
	})
}

func (a *api) deleteUser(ctx context.Context, c *call) (any, error) {
	name := c.target("user")
	lookup, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	id, _ := a.node.UserID(lookup, name) // without it, the rules are unknown
	if err := a.node.DeleteUser(ctx, name); err != nil {
		return nil, err
	}
	return admin.RemovedUser{Rules: *a.rulesOf(ctx, id)}, nil
}

func (a *api) createGroup(ctx context.Context, c *call) (any, error) {
	return applyChange(ctx, c, "group", a.node.CreateGroup)
}

func (a *api) updateGroup(ctx context.Context, c *call) (any, error) {
	return applyChange(ctx, c, "group", a.node.UpdateGroup)
}

func (a *api) deleteGroup(ctx context.Context, c *call) (any, error) {
	return done{}, a.node.DeleteGroup(ctx, c.target("group"))
}

func (a *api) createKey(ctx context.Context, c *call) (any, error) {
	user := c.target("user")
	if err := c.mayChangeKeysOf(user); err != nil {
		return nil, err
	}
	var req admin.KeyRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	key, err := a.node.CreateKey(ctx, user, req)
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
	return done{}, a.node.SetKeyDisabled(ctx, key, disabled)
}

func (a *api) deleteKey(ctx context.Context, c *call) (any, error) {
	key, err := a.changeableKey(ctx, c)
	if err != nil {
		return nil, err
	}
	return done{}, a.node.DeleteKey(ctx, key)
}

// changeableKey returns the access key that the request names, if the caller may change it. An unknown name stays out
// of errors and the audit log, because it may be a secret that was pasted by mistake.
func (a *api) changeableKey(ctx context.Context, c *call) (string, error) {
	c.detail = ""
	name := c.URL.Query().Get("name")
	user, err := a.node.KeyOwner(ctx, name)
	if err != nil {
		return "", err
	}
	if user != "" {
		c.resource, c.detail = "key/"+name, "user="+user
		return name, c.mayChangeKeysOf(user)
	}
	return "", oerr.Errorf("admin.key", oerr.NoSuchEntity, "no such access key; check the list of keys in the console or with objstore admin key list")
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
	if err := a.node.PutPolicy(ctx, name, string(document)); err != nil {
		return nil, err
	}
	c.detail = string(document) // only now: a refused file may be anything, even a credential
	return done{}, nil
}

func (a *api) deletePolicy(ctx context.Context, c *call) (any, error) {
	return done{}, a.node.DeletePolicy(ctx, c.target("policy"))
}

// describeChange returns a change for the audit log, or "" if it is empty.
func describeChange(change admin.AccessChange) string {
	b, _ := json.Marshal(change) //nolint:errchkjson // it was decoded from JSON
	if string(b) == "{}" {
		return ""
	}
	return string(b)
}

func describeKey(key admin.Key) string {
	if key.Expires.IsZero() {
		return "key=" + key.AccessKey
	}
	return "key=" + key.AccessKey + " expires=" + key.Expires.UTC().Format(time.RFC3339)
}
