package server

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"objstore/admin"
	"objstore/internal/oerr"
)

// RoleManager stores identity providers, roles, and the users that only roles act as.
type RoleManager interface {
	CreateUserWithoutKey(ctx context.Context, name string, change admin.AccessChange) (admin.User, error)
	PutProvider(ctx context.Context, name string, req admin.ProviderRequest) (admin.Provider, error)
	DeleteProvider(ctx context.Context, name string, withRoles bool) error
	PutRole(ctx context.Context, name string, req admin.RoleRequest) (admin.Role, error)
	DeleteRole(ctx context.Context, name string) error
}

func (a *api) createUserWithoutKey(ctx context.Context, name string, req admin.UserRequest) (any, error) {
	if req.Key != (admin.KeyRequest{}) {
		return nil, oerr.Errorf("admin.user", oerr.InvalidArgument, "a user without a key takes no key and no expiry")
	}
	user, err := a.node.CreateUserWithoutKey(ctx, name, req.AccessChange)
	return admin.NewUser{User: user}, err
}

func (a *api) putProvider(ctx context.Context, c *call) (any, error) {
	name := c.target("provider")
	var req admin.ProviderRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	p, err := a.node.PutProvider(ctx, name, req)
	if err != nil {
		return nil, err // without detail: a refused key set may hold a private key
	}
	req.Keys = p.Keys
	if req.CA != "" {
		req.CA = fmt.Sprintf("sha256=%x", sha256.Sum256([]byte(req.CA)))
	}
	return p, c.describe(req)
}

func (a *api) deleteProvider(ctx context.Context, c *call) (any, error) {
	name := c.target("provider")
	withRoles, err := c.flag("with_roles")
	if err != nil {
		return nil, err
	}
	return done{}, a.node.DeleteProvider(ctx, name, withRoles)
}

func (a *api) putRole(ctx context.Context, c *call) (any, error) {
	name := c.target("role")
	var req admin.RoleRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	if err := c.describe(req); err != nil {
		return nil, err
	}
	return a.node.PutRole(ctx, name, req)
}

func (a *api) deleteRole(ctx context.Context, c *call) (any, error) {
	return done{}, a.node.DeleteRole(ctx, c.target("role"))
}

// describe makes a request the audit log's detail.
func (c *call) describe(request any) error {
	text, err := json.Marshal(request)
	c.detail = string(text)
	return err
}
