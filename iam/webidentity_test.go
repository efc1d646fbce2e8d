package iam_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/iamapi"
	"objstore/iam/iamtest"
	"objstore/iam/oidc"
	"objstore/iam/oidc/oidctest"
	"objstore/internal/oerr"
)

// webRig is a cluster with the user, provider and role "job".
type webRig struct {
	*iamtest.Cluster
	t        *testing.T
	issuer   *oidctest.Issuer
	role     iam.RoleRequest
	provider iam.ProviderRequest
}

func newWebRig(t *testing.T, options iamtest.Options) *webRig {
	r := &webRig{Cluster: withBucket(t, options), t: t, issuer: oidctest.New(t)}
	r.role = r.AddRole("job", r.issuer, attach("read-write")).RoleRequest
	all, err := r.Authority.Directory(t.Context())
	must(t, err)
	r.provider = all.Providers[0].ProviderRequest
	return r
}

func errorOf[T any](_ T, err error) error { return err }

func (r *webRig) putRole() error { return errorOf(r.Authority.PutRole(r.t.Context(), "job", r.role)) }

func (r *webRig) putProvider() error {
	return errorOf(r.Authority.PutProvider(r.t.Context(), "job", r.provider))
}

func (r *webRig) update(change iam.Change) {
	must(r.t, errorOf(r.Authority.UpdateUser(r.t.Context(), "job", change)))
}

func (r *webRig) try(subject string, claims map[string]any) error {
	_, _, err := r.Authority.IdentifyWeb(r.t.Context(), "job", r.issuer.Token(subject, claims))
	return err
}

func (r *webRig) assume(subject string, req iam.SessionRequest) (iam.Session, *iam.Identity) {
	r.t.Helper()
	who, _, err := r.Authority.IdentifyWeb(r.t.Context(), "job", r.issuer.Token(subject, nil))
	must(r.t, err)
	return newSession(r.t, r.Cluster, who, req)
}

func TestARoleSessionActsAsItsUser(t *testing.T) {
	now := time.Now().Truncate(time.Second)
	r := newWebRig(t, iamtest.Options{Now: func() time.Time { return now }})
	r.role.MaxSessionSeconds = 1800
	must(t, r.putRole())
	s, who := r.assume("pod-1", iam.SessionRequest{})
	expect(t, r.Cluster, who, "s3:PutObject data/k", "!s3:DeleteBucket data", "!admin:GetInfo")
	if who.Holder() != "role/job/pod-1" || s.Expires.Sub(now) != 30*time.Minute || len(r.Source.View().KeysOf("job")) > 0 {
		t.Errorf("%+v until %s", who, s.Expires)
	}
	r.update(iam.Change{RDMANetworks: &[]netip.Prefix{netip.MustParsePrefix("10.1.0.0/16")}})
	if got := r.Identify(s.AccessKey, string(s.Token)).RDMANetworks; len(got) != 1 {
		t.Errorf("RDMA networks %v", got)
	}
	long := document(`"Effect":"Allow","Action":"*","Resource":"arn:aws:s3:::data/` + strings.Repeat("x", 1920) + `"`)
	_, narrow := r.assume("pod"+strings.Repeat("s", oidc.MaxSubject-3),
		iam.SessionRequest{Name: strings.Repeat("n", iam.MaxSessionName), Policy: long, PolicyNames: []string{"read-only"}})
	expect(t, r.Cluster, narrow, "s3:GetObject data/k", "!s3:PutObject data/k")
	now = s.Expires
	wantRefused(t, r.Cluster, s.AccessKey, string(s.Token), iam.ErrExpiredToken)
}

func TestARoleNeedsOneSubjectAndAllClaims(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	r.role.Subjects = []string{"ml:*", "one"}
	r.role.Claims = []iamapi.Claim{{Name: "groups", Value: "a"}, {Name: "groups", Value: "b"}}
	must(t, r.putRole())
	both := map[string]any{"groups": []string{"b", "a"}}
	must(t, errors.Join(r.try("ml:x", both), r.try("one", both)))
	for _, subject := range []string{"html:x", "one2", "ONE", "*"} {
		wantKind(t, r.try(subject, both), oerr.PermissionDenied)
	}
	wantKind(t, r.try("one", map[string]any{"groups": "a"}), oerr.PermissionDenied)

	r.provider.Keys = oidctest.New(t).Keys()
	must(t, r.putProvider())
	wantKind(t, r.try("one", both), oerr.PermissionDenied)
}

func TestAnEndedRoleSessionNeverReturns(t *testing.T) {
	ctx := t.Context()
	// After each change, everything is put back as it was.
	for name, change := range map[string]func(*webRig){
		"change role": func(r *webRig) {
			r.role.Subjects = []string{"other"}
			must(r.t, r.putRole())
		},
		"change provider": func(r *webRig) {
			r.provider.Audiences = []string{"other"}
			must(r.t, r.putProvider())
		},
		"delete role":  func(r *webRig) { must(r.t, r.Authority.DeleteRole(ctx, "JOB")) },
		"disable user": func(r *webRig) { r.update(iam.Change{Disabled: new(true)}) },
		"delete provider and reuse its name": func(r *webRig) {
			wantKind(r.t, r.Authority.DeleteProvider(ctx, "job", false), oerr.Conflict)
			must(r.t, errors.Join(r.Authority.DeleteProvider(ctx, "job", true), r.putProvider()))
		},
		"delete user and reuse its name": func(r *webRig) {
			must(r.t, r.Authority.DeleteUser(ctx, "job"))
			r.AddUser("job", attach("admin"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			r := newWebRig(t, iamtest.Options{})
			s, who := r.assume("pod", iam.SessionRequest{})
			change(new(*r))
			wantKind(t, r.try("pod", nil), oerr.PermissionDenied)
			expect(t, r.Cluster, who, "!s3:GetObject data/k")
			r.update(iam.Change{Disabled: new(false)})
			must(t, errors.Join(r.putProvider(), r.putRole(), r.try("pod", nil)))
			wantRefused(t, r.Cluster, s.AccessKey, string(s.Token), iam.ErrInvalidToken)
		})
	}
}

func TestSessionsOutlastTheSameTermsAndKeepSessions(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	_, who := r.assume("pod", iam.SessionRequest{})
	r.provider.Keys, r.role.Subjects = r.provider.Keys+"\n", []string{"pod*", " pod*"}
	must(t, errors.Join(r.putProvider(), r.putRole()))
	r.provider.Keys, r.provider.KeepSessions = oidctest.New(t).Keys(), true
	r.role.Subjects, r.role.KeepSessions = []string{"pod*", "more"}, true
	must(t, errors.Join(r.putProvider(), r.putRole()))
	expect(t, r.Cluster, who, "s3:GetObject data/k")
	r.role.User = r.AddUser("boss", attach("admin")).Name
	wantKind(t, r.putRole(), oerr.InvalidArgument)
}

// Removing the former provider would not end the sessions that its tokens started.
func TestSessionsCannotMoveToAnotherProvider(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	_, who := r.assume("pod", iam.SessionRequest{})
	r.role.Provider, r.role.KeepSessions = r.AddRole("next", oidctest.New(t), iam.Change{}).Provider, true
	wantKind(t, r.putRole(), oerr.InvalidArgument)
	must(t, r.Authority.DeleteProvider(t.Context(), "job", true))
	expect(t, r.Cluster, who, "!s3:GetObject data/k")
}

func TestUnsafeRolesAreRefused(t *testing.T) {
	r, pod := newWebRig(t, iamtest.Options{}), []string{"pod"}
	for want, role := range map[string]iam.RoleRequest{
		"as root":         {Provider: "job", User: " Root", Subjects: pod},
		"no user":         {Provider: "job", Subjects: pod},
		"no provider":     {User: "job", Subjects: pod},
		"needs a subject": {Provider: "job", User: "job"},
		"only wildcards":  {Provider: "job", User: "job", Subjects: []string{"pod", "?*"}},
		"not be empty":    {Provider: "job", User: "job", Claims: []iamapi.Claim{{Name: "groups"}}},
		"longest session": {Provider: "job", User: "job", Subjects: pod, MaxSessionSeconds: 43201},
		"4 KiB":           {Provider: "job", User: "job", Subjects: []string{strings.Repeat("s", 4<<10)}},
	} {
		r.role = role
		if err := r.putRole(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestAnExchangeUsesTheCurrentRole(t *testing.T) {
	r := newWebRig(t, iamtest.Options{})
	lagging := *r
	lagging.Cluster = r.AddNode()
	r.role.Subjects = []string{"pod", "new"}
	must(t, r.putRole())

	lagging.Source.Fail(errors.New("cut off"))
	must(t, lagging.try("pod", nil))
	wantKind(t, lagging.try("new", nil), oerr.Unavailable)

	lagging.Source.Fail(nil)
	s, _ := lagging.assume("pod", iam.SessionRequest{})
	r.Identify(s.AccessKey, string(s.Token))
}
