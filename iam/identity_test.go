package iam

import (
	"testing"

	"objstore/cluster"
)

// Apply never builds these views. The check matters because a valid identity without a user is root.
func TestARoleIsValidOnlyWithItsUser(t *testing.T) {
	for name, user := range map[string]*cluster.User{
		"same": {ID: "1"}, "missing": nil, "disabled": {ID: "1", Disabled: true}, "replaced": {ID: "2"},
	} {
		v := &cluster.View{Roles: map[string]*cluster.Role{"job": {User: "job"}}, Users: map[string]*cluster.User{"job": user}}
		if _, valid := new(Authority).resolve(v, keyRef{role: "job", userID: "1"}); valid != (name == "same") {
			t.Errorf("%s user: valid is %t", name, valid)
		}
	}
}
