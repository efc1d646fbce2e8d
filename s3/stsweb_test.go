package s3

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/sts"
	miniocreds "github.com/minio/minio-go/v7/pkg/credentials"

	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/oidc/oidctest"
)

func webIdentityForm(role, token string) string {
	return url.Values{"Action": {opWebIdentity}, "RoleArn": {role}, "WebIdentityToken": {token}}.Encode()
}

func TestSDKsExchangeATokenForASession(t *testing.T) {
	s, issuer := startBrowserServer(t, Config{}), oidctest.New(t)
	role := s.iam.AddRole("job", issuer, iam.Change{Attach: []string{"read-write"}})
	token := issuer.Token("pod<1>", nil) + "\n"
	out, err := s.stsClient(aws.Credentials{}).AssumeRoleWithWebIdentity(t.Context(), &sts.AssumeRoleWithWebIdentityInput{
		RoleArn: &role.ARN, RoleSessionName: new("run"), WebIdentityToken: &token, Policy: new(allowOn("s3:*", "bucket/in/*"))})
	if err != nil {
		t.Fatal(err)
	}
	if *out.SubjectFromWebIdentityToken != "pod<1>" || *out.Provider != issuer.URL || *out.Audience != oidctest.Audience {
		t.Errorf("%s of %s for %s", *out.SubjectFromWebIdentityToken, *out.Provider, *out.Audience)
	}
	c := out.Credentials
	session := aws.Credentials{AccessKeyID: *c.AccessKeyId, SecretAccessKey: *c.SecretAccessKey, SessionToken: *c.SessionToken}
	if in, out := s.putAs(t, session, "in/key"), s.putAs(t, session, "key"); in != nil || apiCode(out) != "AccessDenied" {
		t.Errorf("inside the session policy: %v; outside: %v", in, out)
	}
	if a := s.callSTS(t, session, "", "Action=AssumeRole"); a.code() != "AccessDenied" {
		t.Errorf("the session made another: %s", a.code())
	}

	signed := s.callSTS(t, s.rootKey(), "", webIdentityForm("JOB", token))
	if who := s.iam.Identify(signed.element("AccessKeyId"), signed.element("SessionToken")); who.Root || who.Name != "job" {
		t.Errorf("a request that root signed got a session of %s", who.Name)
	}

	minio := &miniocreds.STSWebIdentity{STSEndpoint: s.URL, RoleARN: role.ARN,
		GetWebIDTokenExpiry: func() (*miniocreds.WebIdentityToken, error) {
			return &miniocreds.WebIdentityToken{Token: token, AccessToken: "unused"}, nil
		}}
	got, err := minio.RetrieveWithCredContext(&miniocreds.CredContext{Client: s.Client()})
	if err != nil || s.iam.Identify(got.AccessKeyID, got.SessionToken).Subject != "pod<1>" {
		t.Errorf("minio-go: %v", err)
	}
}

func TestWebIdentityRefusalsHaveTheCodesOfAWS(t *testing.T) {
	s, issuer := startBrowserServer(t, Config{}), oidctest.New(t)
	if err := s.iam.Authority.PutPolicy(t.Context(), "no-sts", `{"Statement": {"Effect": "Deny", "Action": "sts:*"}}`); err != nil {
		t.Fatal(err)
	}
	s.iam.AddRole("job", issuer, iam.Change{})
	s.iam.AddRole("denied", issuer, iam.Change{Attach: []string{"no-sts"}})
	s.iam.AddRole("down", issuer, iam.Change{})
	down := new(cluster.IAMChange) // the test's own server, which speaks no TLS
	down.Provider = &cluster.Provider{Name: "down", Issuer: "https://" + s.Listener.Addr().String(), Audiences: []string{"a"}}
	s.iam.Exec(&cluster.Command{Op: cluster.OpPutProvider, IAM: down})
	good := issuer.Token("pod", nil)
	for _, c := range []struct{ form, code, text string }{
		{webIdentityForm("", good), "ValidationError", "AWS_ROLE_ARN"},
		{webIdentityForm("job", good) + "&DurationSeconds=86400", "ValidationError", "43200"},
		{webIdentityForm(good, "job"), "ValidationError", "RoleArn"},
		{webIdentityForm("job", "\n"), "ValidationError", "WebIdentityToken"},
		{webIdentityForm("job", good) + "&DurationSeconds=3601", "ValidationError", "at most 3600"},
		{webIdentityForm("job", good) + "&ProviderId=other", "ValidationError", "ProviderId"},
		{webIdentityForm("job", strings.Repeat("x", maxSTSBody)), "ValidationError", "larger"},
		{webIdentityForm("job", oidctest.New(t).Token("pod", nil)), "InvalidIdentityToken", "no key"},
		{webIdentityForm("job", issuer.Token("pod", map[string]any{"exp": 1})), "ExpiredTokenException", "1970"},
		{webIdentityForm("down", good), "IDPCommunicationError", "audit log"},
		{webIdentityForm("job", issuer.Token("other", nil)), "AccessDenied", "other"},
		{webIdentityForm("absent", good), "AccessDenied", "absent"},
		{webIdentityForm("denied", good), "AccessDenied", ""},
	} {
		status := http.StatusBadRequest
		if c.code == "AccessDenied" {
			status = http.StatusForbidden
		}
		a := s.send(t, s.stsRequest(t, "", c.form))
		if text := a.element("Message"); a.StatusCode != status || a.code() != c.code ||
			!strings.Contains(text, c.text) || strings.Contains(text, "eyJ") {
			t.Errorf("got %d %s, expected %s with %q", a.StatusCode, a.body, c.code, c.text)
		}
		if pause := a.Header.Get("X-Amz-Retry-After"); (pause != "") != (c.code == "IDPCommunicationError") {
			t.Errorf("%s with x-amz-retry-after %q", c.code, pause)
		}
	}
}

func TestBadTokensAreLimitedAndLeaveRoomForOtherAddresses(t *testing.T) {
	t.Run("one IPv4 address", func(t *testing.T) { floodWithBadTokens(t, "192.0.2.1:%d") })
	t.Run("one IPv6 network", func(t *testing.T) { floodWithBadTokens(t, "[2001:db8::%d]:1") })
}

// floodWithBadTokens formats each request's number with sender to get its remote address.
func floodWithBadTokens(t *testing.T, sender string) {
	synctest.Test(t, func(t *testing.T) {
		s, issuer := newBrowserServer(t, Config{}), oidctest.New(t)
		s.iam.AddRole("job", issuer, iam.Change{})
		exchange := func(from, token string) int {
			w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, "/?"+webIdentityForm("job", token), nil)
			r.RemoteAddr = from
			s.handler.ServeHTTP(w, r)
			return w.Code
		}
		var senders sync.WaitGroup
		var verified atomic.Int32
		began := time.Now()
		for i := range exchangePlaces {
			senders.Go(func() {
				if exchange(fmt.Sprintf(sender, i), "bad") != http.StatusServiceUnavailable {
					verified.Add(1)
				}
			})
			synctest.Wait()
		}
		if status := exchange("192.0.2.2:1", issuer.Token("pod", nil)); status != http.StatusOK || time.Since(began) > 0 {
			t.Errorf("another address got %d after %s", status, time.Since(began))
		}
		senders.Wait()
		if n := verified.Load(); n == 0 || n == exchangePlaces {
			t.Errorf("%d bad tokens were verified", n)
		}
		if status := exchange(fmt.Sprintf(sender, 1), issuer.Token("pod", nil)); status != http.StatusOK {
			t.Errorf("afterwards, the same address got %d", status)
		}
	})
}
