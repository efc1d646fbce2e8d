package iam_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/iam/policy"
)

type longValues struct{}

func (longValues) Values(string) ([]string, error) { return []string{strings.Repeat("a", 4000)}, nil }

// An admin request is one decision, but a user can have hundreds of policies through its groups.
func TestThePoliciesOfOneDecisionShareABudget(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	var names, groups []string
	for i := range 10 {
		names, groups = append(names, fmt.Sprint("p", i)), append(groups, fmt.Sprint("g", i))
		must(t, c.Authority.PutPolicy(t.Context(), names[i], document(
			`"Effect":"Allow","Action":"admin:*","Condition":{"StringNotLike":{"aws:UserAgent":"*`+strings.Repeat("b", 15_000)+`"}}`)))
	}
	for _, name := range groups {
		_, err := c.Authority.CreateGroup(t.Context(), name, attach(names...))
		must(t, err)
	}
	req := &iam.Request{Action: "admin:GetInfo", Context: longValues{}}
	must(t, c.Authority.Authorize(t.Context(), c.AddUser("few", attach(names...)), req))
	if err := c.Authority.Authorize(t.Context(), c.AddUser("many", iam.Change{Join: groups}), req); !errors.Is(err, policy.ErrTooMuchWork) {
		t.Errorf("got %v", err)
	}
}
