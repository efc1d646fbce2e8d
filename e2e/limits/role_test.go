package limits

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/test/must"
)

// largestProvider has as many keys as are allowed.
func largestProvider(issuer *oidctest.Issuer) admin.ProviderRequest {
	key := strings.TrimSuffix(strings.TrimPrefix(issuer.Keys(), `{"keys":[`), "]}")
	return admin.ProviderRequest{Issuer: issuer.URL, Audiences: []string{oidctest.Audience},
		Keys: `{"keys":[` + strings.Repeat(key+",", 99) + key + "]}"}
}

// largestRole is for the provider and the user with this name.
func largestRole(name string) admin.RoleRequest {
	return admin.RoleRequest{Provider: name, User: name, Subjects: strings.Fields(repeat(100, "pod%d "))}
}

func largestAdminBody(t *testing.T, request any) []byte {
	body, err := json.Marshal(request)
	must.Succeed(t, err)
	return fmt.Appendf(nil, "%-65536s", body)
}

// withWebIdentity sends the largest token, whose claims take the most memory once they are parsed.
func withWebIdentity(t *testing.T, n *node, r *request) {
	token := n.once("web identity", func() string {
		issuer := oidctest.New(t)
		n.addUser(t, "job")
		_, err := n.admin.PutProvider(t.Context(), "job", largestProvider(issuer))
		must.Succeed(t, err)
		_, err = n.admin.PutRole(t.Context(), "job", largestRole("job"))
		must.Succeed(t, err)
		return issuer.Token("pod1", map[string]any{"groups": make([]struct{}, 4800)})
	})
	withSTSForm("Action=AssumeRoleWithWebIdentity&RoleArn=job&WebIdentityToken="+token+strings.Repeat("+", 40<<10))(t, n, r)
	r.anonymous = true
}
