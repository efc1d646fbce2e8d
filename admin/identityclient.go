package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"objstore/internal/edge/sigv4"
	"objstore/internal/oerr"
)

func nameQuery(name string) string { return "name=" + sigv4.EscapeQuery(name) }

// changeWith sends a change whose body is request as JSON. Each of parameters is an escaped name=value.
func changeWith[T any](ctx context.Context, c *Client, method, path, name string, request any, parameters ...string) (T, error) {
	var v T
	body, err := json.Marshal(request)
	if err != nil {
		return v, oerr.E("admin.client", oerr.InvalidArgument, err)
	}
	err = c.change(ctx, method, path, strings.Join(append(parameters, nameQuery(name)), "&"), body, &v)
	return v, err
}

// Identities returns every user, group, access key and policy.
func (c *Client) Identities(ctx context.Context) (Identities, error) {
	var v Identities
	return v, c.call(ctx, "GET", "/v1/identities", "", &v)
}

// CreateUser creates a user and its first access key.
func (c *Client) CreateUser(ctx context.Context, name string, req UserRequest) (NewUser, error) {
	var parameters []string
	for _, pattern := range req.AcceptBuckets {
		parameters = append(parameters, "accept-bucket="+sigv4.EscapeQuery(pattern))
	}
	return changeWith[NewUser](ctx, c, "POST", "/v1/user", name, req, parameters...)
}

// UpdateUser changes a user.
func (c *Client) UpdateUser(ctx context.Context, name string, change AccessChange) (User, error) {
	return changeWith[User](ctx, c, "PATCH", "/v1/user", name, change)
}

// DeleteUser removes a user, its access keys and its roles.
func (c *Client) DeleteUser(ctx context.Context, name string) error {
	return c.change(ctx, "DELETE", "/v1/user", nameQuery(name), nil, new(done))
}

// CreateGroup creates a group of users.
func (c *Client) CreateGroup(ctx context.Context, name string, change AccessChange) (UserGroup, error) {
	return changeWith[UserGroup](ctx, c, "POST", "/v1/group", name, change)
}

// UpdateGroup changes a group's rights.
func (c *Client) UpdateGroup(ctx context.Context, name string, change AccessChange) (UserGroup, error) {
	return changeWith[UserGroup](ctx, c, "PATCH", "/v1/group", name, change)
}

// DeleteGroup removes a group that has no members.
func (c *Client) DeleteGroup(ctx context.Context, name string) error {
	return c.change(ctx, "DELETE", "/v1/group", nameQuery(name), nil, new(done))
}

// CreateKey adds an access key to a user, or to "root".
func (c *Client) CreateKey(ctx context.Context, user string, req KeyRequest) (Key, error) {
	return changeWith[Key](ctx, c, "POST", "/v1/key", user, req)
}

// SetKeyDisabled disables or enables an access key.
func (c *Client) SetKeyDisabled(ctx context.Context, accessKey string, disabled bool) error {
	return c.call(ctx, "PATCH", "/v1/key", fmt.Sprintf("disabled=%t&%s", disabled, nameQuery(accessKey)), new(done))
}

// DeleteKey revokes an access key.
func (c *Client) DeleteKey(ctx context.Context, accessKey string) error {
	return c.change(ctx, "DELETE", "/v1/key", nameQuery(accessKey), nil, new(done))
}

// PutPolicy creates or replaces a named policy.
func (c *Client) PutPolicy(ctx context.Context, name string, document []byte) error {
	return c.change(ctx, "PUT", "/v1/policy", nameQuery(name), document, new(done))
}

// DeletePolicy removes a policy that is not attached to anyone.
func (c *Client) DeletePolicy(ctx context.Context, name string) error {
	return c.change(ctx, "DELETE", "/v1/policy", nameQuery(name), nil, new(done))
}
