package admin

import (
	"context"
	"fmt"

	"objstore/iam/iamapi"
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
