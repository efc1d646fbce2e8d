package admin

import (
	"context"
	"fmt"
	"io"
	"time"

	"objstore/iam/iamapi"
	"objstore/internal/base/cli/terminal"
)

// rulesTimeout is short, because an operator who revokes a user waits for the answer.
const rulesTimeout = 4 * time.Second

type (
	// UserRules are the replication and notification rules that act with one user's rights.
	UserRules = iamapi.Rules
	// UserRule is what one bucket sends to one target.
	UserRule = iamapi.Rule
)

// ruleFinder is an optional extension of Node.
type ruleFinder interface {
	UserID(ctx context.Context, name string) (string, error) // asks only group 0
	RulesOf(ctx context.Context, userID string) UserRules
}

// rulesOf never fails, because it follows a revocation that has taken effect.
func (a *api) rulesOf(ctx context.Context, userID string) *UserRules {
	ctx, cancel := context.WithTimeout(ctx, rulesTimeout)
	defer cancel()
	if a.rules == nil || userID == "" || Reserve(ctx, pageBytes) != nil {
		return &UserRules{}
	}
	return new(a.rules.RulesOf(ctx, userID))
}

func (a *api) userRules(ctx context.Context, c *call) (any, error) {
	id, err := a.rules.UserID(ctx, c.target("user"))
	if err != nil {
		return nil, err
	}
	return a.rulesOf(ctx, id), nil
}

// removedUser is the answer to the removal of a user.
type removedUser struct {
	Rules UserRules `json:"rules"`
}

// UserRules returns the rules that stop if a user is disabled or removed.
func (c *Client) UserRules(ctx context.Context, name string) (UserRules, error) {
	var v UserRules
	return v, c.call(ctx, "GET", "/v1/user/rules", nameQuery(name), &v)
}

// RemoveUser is DeleteUser, and returns the rules that have stopped.
func (c *Client) RemoveUser(ctx context.Context, name string) (UserRules, error) {
	var v removedUser
	err := c.change(ctx, "DELETE", "/v1/user", nameQuery(name), nil, &v)
	return v.Rules, err
}

// WriteUserRules prints a user's rules for people, or nothing if it is known to have none. stopped
// says that the user is disabled or removed.
func WriteUserRules(w io.Writer, rules *UserRules, stopped bool) error {
	if rules == nil {
		return nil
	}
	var lines []string
	if len(rules.List) > 0 {
		lines = append(lines, "", rules.Heading(stopped))
		for _, r := range rules.List {
			lines = append(lines, "  "+terminal.Line(r.String()))
		}
	}
	if stopped && rules.TakeOver != "" {
		lines = append(lines, rules.TakeOver)
		for _, command := range rules.Commands {
			lines = append(lines, "  "+command)
		}
	}
	if caveat := rules.Caveat(); caveat != "" {
		lines = append(lines, "", caveat)
	}
	for _, line := range lines {
		if _, err := fmt.Fprintln(w, line); err != nil {
			return err
		}
	}
	return nil
}
