package access

import (
	"context"
	"net/http"
	"net/url"
	"testing"
	"testing/synctest"

	"objstore/admin"
	"objstore/admin/server/servertest"
	"objstore/iam"
	"objstore/iam/iamtest"
)

// ruleNode gives every user the same rules.
type ruleNode struct {
	servertest.Node
	list   []admin.UserRule
	silent bool // a metadata group does not answer
}

func (*ruleNode) UserID(_ context.Context, name string) (string, error) { return name, nil }

func (n *ruleNode) RulesOf(ctx context.Context, _ string) admin.UserRules {
	if n.silent {
		<-ctx.Done()
	}
	return admin.UserRules{List: n.list, Total: len(n.list), Complete: !n.silent}
}

func TestRevokingAUserNamesItsRulesWhileAGroupIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rule, unknown = "replication from bucket photos to dr", "could not be checked"
		f := newFixture(t, iamtest.Options{})
		f.AddUser("ann", iam.Change{})
		f.node.list = []admin.UserRule{{Kind: "replication", Bucket: "photos", Target: "dr"}}
		f.send("user?name=ann", nil, http.StatusOK, rule, "This stops 1 rule")
		f.node.silent = true
		f.send("user?name=ann", url.Values{"disabled": {"true"}}, http.StatusSeeOther)
		f.send("user?name=ann", nil, http.StatusOK, "Enable user", "have stopped", rule, unknown)
		f.send("delete-user?name=ann", url.Values{}, http.StatusSeeOther)
		f.send("users", nil, http.StatusOK, "There are no users", "have stopped", rule, unknown)
	})
}
