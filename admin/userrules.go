package admin

import (
	"context"

	"objstore/iam/iamapi"
)

type (
	// UserRules are the replication and notification rules that act with one user's rights.
	UserRules = iamapi.Rules
	// UserRule is what one bucket sends to one target.
	UserRule = iamapi.Rule
)

// RemovedUser is the answer to the removal of a user.
type RemovedUser struct {
	Rules UserRules `json:"rules"`
}

// UserRules returns the rules that stop if a user is disabled or removed.
func (c *Client) UserRules(ctx context.Context, name string) (UserRules, error) {
	var v UserRules
	return v, c.call(ctx, "GET", "/v1/user/rules", nameQuery(name), &v)
}

// RemoveUser is DeleteUser, and returns the rules that have stopped.
func (c *Client) RemoveUser(ctx context.Context, name string) (UserRules, error) {
	var v RemovedUser
	err := c.change(ctx, "DELETE", "/v1/user", nameQuery(name), nil, &v)
	return v.Rules, err
}
