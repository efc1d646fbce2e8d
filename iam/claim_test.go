package iam_test

import (
	"errors"
	"net/http"
	"strings"
	"testing"
	"time"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamapi"
	"objstore/iam/iamtest"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/format"
	"objstore/internal/oerr"
)

func TestWildcardsInAClaimCountOnlyIfAskedFor(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	for _, c := range []struct {
		claim            iamapi.Claim
		admitted, denied any
		warning          string
	}{
		{iamapi.Claim{Name: "ref", Value: "refs/tags/*"}, "refs/tags/*", "refs/tags/v1", "--claim-like"},
		{iamapi.Claim{Name: "ref", Value: "refs/tags/*", Pattern: true}, "refs/tags/v1", "refs/heads/refs/tags/v1", ""},
		{iamapi.Claim{Name: "groups", Value: "ml-?", Pattern: true}, []string{"x", "ml-a"}, []string{"ml-ab", "*"}, ""},
		{iamapi.Claim{Name: "email", Value: "*", Pattern: true}, "a@example.net", nil, ""},
		{iamapi.Claim{Name: "scope", Value: "s3"}, "openid s3", "openid s3:read", ""},
		{iamapi.Claim{Name: "scope", Value: "openid s3"}, "openid s3", "s3 openid", "once for each"},
		{iamapi.Claim{Name: "team", Value: "admins"}, "admins", "former admins", ""},
	} {
		r.role.Claims = []iamapi.Claim{c.claim}
		role, err := r.Authority.PutRole(t.Context(), "job", r.role)
		must(t, errors.Join(err, r.try("pod", map[string]any{c.claim.Name: c.admitted})))
		wantKind(t, r.try("pod", map[string]any{c.claim.Name: c.denied}), oerr.PermissionDenied)
		if got := strings.Join(role.Warnings, ""); !strings.Contains(got, c.warning) || (got == "") != (c.warning == "") {
			t.Errorf("%+v has the warnings %q", c.claim, got)
		}
	}
	r.role.Claims = []iamapi.Claim{{Name: "email", Value: "?*", Pattern: true}}
	for _, r.role.Subjects = range [][]string{nil, {"pod", "*"}} {
		wantKind(t, r.putRole(), oerr.InvalidArgument)
	}
}

func TestARefusalSaysWhatTheTokenHasForTheRolesClaims(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	r.role.Claims = []iamapi.Claim{{Name: "groups", Value: "wanted"}, {Name: "email", Value: "*@example.net", Pattern: true}}
	must(t, r.putRole())
	claims := map[string]any{"groups": []string{"wanted"}, "email": "a@example.net", "email_verified": true, "address": "private"}
	must(t, r.try("pod", claims))
	claims["email_verified"] = "false"
	wantKind(t, r.try("pod", claims), oerr.PermissionDenied)
	claims["groups"] = []string{"/storage"}
	const want = `that role job needs; in the token, "email" is unverified; "groups" has "/storage"`
	if err := r.try("pod", claims); !oerr.Is(err, oerr.PermissionDenied) || !strings.HasSuffix(err.Error(), want) {
		t.Errorf("got %v", err)
	}
}

func TestAnEntryWithAClaimPatternNeedsLevelFour(t *testing.T) {
	r := iamtest.New(t, iamtest.Options{Format: format.ClaimPatterns - 1})
	change := new(cluster.IAMChange)
	change.Role = &cluster.Role{Claims: []cluster.RoleClaim{{Pattern: true}}}
	entry, err := (&cluster.Command{Op: cluster.OpPutRole, RequestID: r.Source.View().ClusterID, IAM: change}).Encode()
	must(t, err)
	wantKind(t, r.Source.View().CheckEntry(entry), oerr.NotImplemented)
}

func TestAPutNamesTheKeysThatItSkips(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	r.provider.Keys = strings.Replace(r.provider.Keys, "[", `[{"kid": "odd"},`, 1)
	p, err := r.Authority.PutProvider(t.Context(), "job", r.provider)
	if err != nil || len(p.Warnings) != 1 || !strings.Contains(p.Warnings[0], `"odd"`) {
		t.Errorf("got %q, %v", p.Warnings, err)
	}
}

func TestAProviderOutageIsReportedUntilItEnds(t *testing.T) {
	now, server := time.Now(), oidctest.Serve(t)
	r := newWebRig(t, iamtest.Options{Now: func() time.Time { return now }})
	fixed := r.provider
	r.issuer = server.Issuer
	r.provider.Issuer = server.URL
	r.provider.Keys = ""
	r.provider.CA = server.CA
	must(t, errors.Join(r.putProvider(), r.try("pod", nil)))
	want := func(when string, n int) {
		t.Helper()
		if got := r.Authority.ProviderOutages(); len(got) != n || (n > 0 && got["job"].KeysFrom.IsZero()) {
			t.Errorf("%s: %v", when, got)
		}
	}
	fail := func() {
		server.Intercept.Store(new(func(w http.ResponseWriter, _ *http.Request) bool {
			w.WriteHeader(http.StatusBadGateway)
			return true
		}))
		now = now.Add(10 * time.Minute)
		must(t, r.try("pod", nil))
		want("down", 1)
	}
	want("up", 0)
	fail()
	server.Intercept.Store(nil)
	now = now.Add(time.Minute)
	r.Authority.RetryProvidersOnce(t.Context())
	want("back, without a token", 0)
	fail()
	r.provider = fixed
	must(t, r.putProvider())
	want("replaced", 0)
}

func TestRolesForListsOnlyTheProvidersRolesThatAdmit(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	r.AddRole("same-keys", r.issuer, iam.Change{})
	r.role.Subjects = []string{"other"}
	must(t, errorOf(r.Authority.PutRole(t.Context(), "narrow", r.role)))
	roles, _, err := r.Authority.RolesFor(t.Context(), "JOB", r.issuer.Token("pod", nil))
	if err != nil || len(roles) != 1 || roles[0].Name != "job" {
		t.Errorf("got %v, %v", roles, err)
	}
	_, _, err = r.Authority.RolesFor(t.Context(), "job", oidctest.New(t).Token("pod", nil))
	wantKind(t, err, oerr.PermissionDenied)
	r.Source.Fail(errors.New("cut off"))
	_, _, err = r.Authority.RolesFor(t.Context(), "job", r.issuer.Token("new", nil))
	wantKind(t, err, oerr.Unavailable)
}
