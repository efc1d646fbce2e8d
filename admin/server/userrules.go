package server

import (
	"context"
	"time"

	"objstore/admin"
)

// rulesTimeout is short, because an operator who revokes a user waits for the answer.
const rulesTimeout = 4 * time.Second

// RuleFinder finds the replication and notification rules that act with a user's rights.
type RuleFinder interface {
	UserID(ctx context.Context, name string) (string, error) // asks only group 0
	RulesOf(ctx context.Context, userID string) admin.UserRules
}

// rulesOf never fails, because it follows a revocation that has taken effect.
func (a *api) rulesOf(ctx context.Context, userID string) *admin.UserRules {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	if userID == "" || Reserve(ctx, pageBytes) != nil {
		return &admin.UserRules{}
	}
	return new(a.node.RulesOf(ctx, userID))
}

func (a *api) userRules(ctx context.Context, c *call) (any, error) {
	id, err := a.node.UserID(ctx, c.target("user"))
	if err != nil {
		return nil, err
	}
	return a.rulesOf(ctx, id), nil
}
