package admin

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"

	"objstore/iam/iamapi"
	"objstore/internal/oerr"
)

// The documents of the routes for providers and roles.
type (
	// Provider is an OpenID Connect issuer whose tokens may assume roles.
	Provider = iamapi.Provider
	// ProviderRequest describes a provider completely.
	ProviderRequest = iamapi.ProviderRequest
	// Role lets some tokens of a provider act as a user.
	Role = iamapi.Role
	// RoleRequest describes a role completely.
	RoleRequest = iamapi.RoleRequest
	// Claim is a value that a role requires of a token.
	Claim = iamapi.Claim
)

// KindProviderKeys is the notice that a node cannot fetch a provider's keys.
const KindProviderKeys FindingKind = "provider_keys"

// roleManager is an optional extension of IdentityManager.
type roleManager interface {
	CreateUserWithoutKey(ctx context.Context, name string, change AccessChange) (User, error)
	PutProvider(ctx context.Context, name string, req ProviderRequest) (Provider, error)
	DeleteProvider(ctx context.Context, name string, withRoles bool) error
	PutRole(ctx context.Context, name string, req RoleRequest) (Role, error)
	DeleteRole(ctx context.Context, name string) error
}

// roles returns nil if the node has none.
func (a *api) roles() roleManager {
	m, _ := a.cfg.Authority.(roleManager)
	return m
}

func (a *api) createUserWithoutKey(ctx context.Context, name string, req UserRequest) (any, error) {
	switch {
	case a.roles() == nil:
		return nil, oerr.Errorf("admin.user", oerr.NotImplemented, "this node cannot create a user without a key")
	case req.Key != KeyRequest{}:
		return nil, oerr.Errorf("admin.user", oerr.InvalidArgument, "a user without a key takes no key and no expiry")
	}
	user, err := a.roles().CreateUserWithoutKey(ctx, name, req.AccessChange)
	return NewUser{User: user}, err
}

func (a *api) putProvider(ctx context.Context, c *call) (any, error) {
	name := c.target("provider")
	var req ProviderRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	p, err := a.roles().PutProvider(ctx, name, req)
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
	return done{}, a.roles().DeleteProvider(ctx, name, withRoles)
}

func (a *api) putRole(ctx context.Context, c *call) (any, error) {
	name := c.target("role")
	var req RoleRequest
	if err := c.decode(&req); err != nil {
		return nil, err
	}
	if err := c.describe(req); err != nil {
		return nil, err
	}
	return a.roles().PutRole(ctx, name, req)
}

func (a *api) deleteRole(ctx context.Context, c *call) (any, error) {
	return done{}, a.roles().DeleteRole(ctx, c.target("role"))
}

// describe makes a request the audit log's detail.
func (c *call) describe(request any) error {
	text, err := json.Marshal(request)
	c.detail = string(text)
	return err
}

// PutProvider creates or replaces a provider. A change ends the sessions of its roles.
func (c *Client) PutProvider(ctx context.Context, name string, req ProviderRequest) (Provider, error) {
	return changeWith[Provider](ctx, c, "PUT", "/v1/provider", name, req)
}

// DeleteProvider removes a provider that has no roles, or removes those too.
func (c *Client) DeleteProvider(ctx context.Context, name string, withRoles bool) error {
	return c.change(ctx, "DELETE", "/v1/provider", fmt.Sprintf("%s&with_roles=%t", nameQuery(name), withRoles), nil, new(done))
}

// PutRole creates or replaces a role. A change ends its sessions.
func (c *Client) PutRole(ctx context.Context, name string, req RoleRequest) (Role, error) {
	return changeWith[Role](ctx, c, "PUT", "/v1/role", name, req)
}

// DeleteRole removes a role and ends its sessions.
func (c *Client) DeleteRole(ctx context.Context, name string) error {
	return c.change(ctx, "DELETE", "/v1/role", nameQuery(name), nil, new(done))
}
