package iam_test

import (
	"errors"
	"net/netip"
	"strings"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/internal/oerr"
)

func newSession(t testing.TB, c *iamtest.Cluster, who *iam.Identity, req iam.SessionRequest) (iam.Session, *iam.Identity) {
	t.Helper()
	s, err := c.Authority.NewSession(t.Context(), who, &req)
	must(t, err)
	return s, c.Identify(s.AccessKey, string(s.Token))
}

func wantRefused(t *testing.T, c *iamtest.Cluster, accessKey, token string, cause error) {
	t.Helper()
	if _, err := c.Authority.Identify(t.Context(), accessKey, token); !errors.Is(err, cause) {
		t.Errorf("got %v, want %v", err, cause)
	}
}

func TestASessionMayDoOnlyWhatItsUserAndItsPoliciesAllow(t *testing.T) {
	c := withBucket(t, iamtest.Options{})
	must(t, c.Authority.SetBucketPolicy(t.Context(), "data", onData("Allow", "s3:DeleteObject")))
	alice := c.AddUser("alice", attach("read-only"))
	s, all := newSession(t, c, alice, iam.SessionRequest{})
	expect(t, c, all, "s3:GetObject data/k", "s3:DeleteObject data/k", "!s3:PutObject data/k")
	if len(s.Token) > 400 || all.Secret != s.Secret || all.ID != alice.ID {
		t.Errorf("token of %d bytes for %+v", len(s.Token), all)
	}
	_, err := c.Authority.NewSession(t.Context(), all, &iam.SessionRequest{})
	wantKind(t, err, oerr.PermissionDenied)

	inline := document(`"Effect":"Allow","Action":["s3:GetObject","s3:PutObject"],"Resource":"arn:aws:s3:::data/a*"`)
	_, narrow := newSession(t, c, alice, iam.SessionRequest{Policy: inline})
	expect(t, c, narrow, "s3:GetObject data/a", "objstore:UseRDMA", "!s3:GetObject data/b", "!s3:PutObject data/a", "!s3:DeleteObject data/a")

	must(t, c.Authority.PutPolicy(t.Context(), "no-put", document(`"Effect":"Deny","Action":"s3:PutObject","Resource":"*"`)))
	_, root := newSession(t, c, c.Root(), iam.SessionRequest{Policy: inline, PolicyNames: []string{"No-Put"}})
	expect(t, c, root, "s3:GetObject data/a", "!s3:PutObject data/a", "!admin:GetInfo", "!s3:DeleteBucketPolicy data")
	must(t, c.Authority.DeletePolicy(t.Context(), "no-put"))
	expect(t, c, root, "!s3:PutObject data/a")

	_, err = c.Authority.UpdateUser(t.Context(), "alice", iam.Change{RDMANetworks: &[]netip.Prefix{netip.MustParsePrefix("10.1.2.3/16")}})
	must(t, err)
	if got := c.Identify(s.AccessKey, string(s.Token)).RDMANetworks; len(got) != 1 || got[0].String() != "10.1.0.0/16" {
		t.Errorf("RDMA networks %v", got)
	}
}

func TestARevokedSessionNeverReturns(t *testing.T) {
	ctx, key := t.Context(), iam.KeyRequest{AccessKey: "alice-key", Secret: "alice-secret"}
	create := func(a *iam.Authority) error {
		_, _, err := a.CreateUser(ctx, "alice", attach("admin"), key)
		return err
	}
	disable := func(a *iam.Authority, disabled bool) error {
		_, err := a.UpdateUser(ctx, "alice", iam.Change{Disabled: &disabled})
		return err
	}
	for name, steps := range map[string][2]func(*iam.Authority) error{
		"disable key": {func(a *iam.Authority) error { return a.SetKeyDisabled(ctx, key.AccessKey, true) },
			func(a *iam.Authority) error { return a.SetKeyDisabled(ctx, key.AccessKey, false) }},
		"delete key": {func(a *iam.Authority) error { return a.DeleteKey(ctx, key.AccessKey) },
			func(a *iam.Authority) error {
				_, err := a.CreateKey(ctx, "alice", key)
				return err
			}},
		"disable user": {func(a *iam.Authority) error { return disable(a, true) }, func(a *iam.Authority) error { return disable(a, false) }},
		"delete user":  {func(a *iam.Authority) error { return a.DeleteUser(ctx, "alice") }, create},
	} {
		t.Run(name, func(t *testing.T) {
			c := iamtest.New(t, iamtest.Options{})
			must(t, create(c.Authority))
			s, who := newSession(t, c, c.Identify(key.AccessKey, ""), iam.SessionRequest{})
			must(t, steps[0](c.Authority))
			wantRefused(t, c, key.AccessKey, "", iam.ErrUnknownKey)
			wantRefused(t, c, s.AccessKey, string(s.Token), iam.ErrInvalidToken)
			must(t, steps[1](c.Authority))
			expect(t, c, c.Identify(key.AccessKey, ""), "admin:GetInfo")
			wantRefused(t, c, s.AccessKey, string(s.Token), iam.ErrInvalidToken)
			expect(t, c, who, "!admin:GetInfo")
		})
	}
}

func TestKeysAndSessionsExpire(t *testing.T) {
	now := time.Unix(1_900_000_000, 0)
	c := iamtest.New(t, iamtest.Options{Now: func() time.Time { return now }})
	_, key, err := c.Authority.CreateUser(t.Context(), "alice", iam.Change{}, iam.KeyRequest{Expires: now.Add(2 * time.Hour)})
	must(t, err)
	alice := c.Identify(key.AccessKey, "")
	short, _ := newSession(t, c, alice, iam.SessionRequest{})
	if long, _ := newSession(t, c, alice, iam.SessionRequest{Duration: iam.MaxSession}); !long.Expires.Equal(key.Expires) {
		t.Errorf("the session expires at %s, and its key at %s", long.Expires, key.Expires)
	}
	now = now.Add(time.Hour)
	wantRefused(t, c, short.AccessKey, string(short.Token), iam.ErrExpiredToken)
	c.Identify(key.AccessKey, "")
	now = now.Add(time.Hour)
	wantRefused(t, c, key.AccessKey, "", iam.ErrUnknownKey)
}

func TestATokenFitsOnlyItsOwnKeyAndCluster(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	s, _ := newSession(t, c, c.Root(), iam.SessionRequest{})
	wantRefused(t, c, s.AccessKey, "", iam.ErrUnknownKey)
	wantRefused(t, c, iamtest.RootAccessKey, string(s.Token), iam.ErrInvalidToken)
	wantRefused(t, c.AddNode(), iamtest.RootAccessKey, string(s.Token), iam.ErrInvalidToken)
	wantRefused(t, iamtest.New(t, iamtest.Options{}), s.AccessKey, string(s.Token), iam.ErrInvalidToken)
	c.AddNode().Identify(s.AccessKey, string(s.Token))
}

func TestSessionLimits(t *testing.T) {
	c := iamtest.New(t, iamtest.Options{})
	sized := func(n int) string {
		small := document(`"Effect":"Allow","Action":"*","Resource":"arn:aws:s3:::data/"`)
		return strings.Replace(small, "data/", "data/"+strings.Repeat("x", n-len(small)), 1)
	}
	key, err := c.Authority.CreateKey(t.Context(), "root", iam.KeyRequest{AccessKey: strings.Repeat("k", 128)})
	must(t, err)
	newSession(t, c, c.Identify(key.AccessKey, ""), iam.SessionRequest{Name: strings.Repeat("n", iam.MaxSessionName), Policy: " " + sized(iam.MaxSessionPolicy)})
	for _, req := range []iam.SessionRequest{{Duration: iam.MinSession - 1}, {Duration: iam.MaxSession + 1}, {Policy: "{"}, {Policy: sized(iam.MaxSessionPolicy + 1)}} {
		_, err := c.Authority.NewSession(t.Context(), c.Root(), &req)
		wantKind(t, err, oerr.InvalidArgument)
	}
}
