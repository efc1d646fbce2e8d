package auth

import (
	"encoding/base64"
	"errors"
	"net/http"
	"net/url"
	"strconv"
	"testing"
	"time"

	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/s3/auth/authtest"
)

func TestSessionTokensInEverySignatureForm(t *testing.T) {
	const target = "http://example.test/bucket/key"
	now := time.Now()
	forms := map[string]func(s *authtest.Signer, token string) *http.Request{
		"V4 header": func(s *authtest.Signer, token string) *http.Request {
			r := newRequest("GET", target)
			r.Header.Set(tokenName, token)
			s.Sign(r, unsignedPayload)
			return r
		},
		"V4 URL": func(s *authtest.Signer, token string) *http.Request {
			r := newRequest("GET", target+"?"+tokenName+"="+token)
			s.Presign(r, time.Hour)
			return r
		},
		"V2 header": func(s *authtest.Signer, token string) *http.Request {
			r, date := newRequest("GET", target), now.UTC().Format(http.TimeFormat)
			r.Header.Set(tokenName, token)
			r.Header.Set("Date", date)
			r.Header.Set("Authorization", "AWS "+s.AccessKey+":"+signV2(s.Secret, "GET\n\n\n"+date+"\nx-amz-security-token:"+token+"\n/bucket/key"))
			return r
		},
		"V2 URL": func(s *authtest.Signer, token string) *http.Request {
			expires := strconv.FormatInt(now.Unix()+60, 10)
			return newRequest("GET", target+"?"+url.Values{"AWSAccessKeyId": {s.AccessKey}, "Expires": {expires}, "x-amz-security-token": {token},
				"Signature": {signV2(s.Secret, "GET\n\n\n"+expires+"\nx-amz-security-token:"+token+"\n/bucket/key")}}.Encode())
		},
	}
	for name, form := range forms {
		t.Run(name, func(t *testing.T) {
			clock := now
			c := iamtest.New(t, iamtest.Options{Now: func() time.Time { return clock }})
			alice := c.AddUser("alice", iam.Change{})
			session, err := c.Authority.NewSession(t.Context(), alice, &iam.SessionRequest{})
			if err != nil {
				t.Fatal(err)
			}
			v, err := New(Config{Region: "us-east-1", Identify: c.Authority.Identify, SigV2: true, Now: func() time.Time { return now }})
			if err != nil {
				t.Fatal(err)
			}
			token, signer := string(session.Token), &authtest.Signer{AccessKey: session.AccessKey, Secret: string(session.Secret), Region: "us-east-1", Now: now}
			if g, err := verify(v, form(signer, token)); err != nil || !g.Identity.Temporary || g.Identity.ID != alice.ID {
				t.Fatalf("got %+v, %v", g, err)
			}
			refused := func(r *http.Request, want string) {
				t.Helper()
				if _, err := verify(v, r); code(err) != want {
					t.Errorf("got %v, want %s", err, want)
				}
			}
			wrong := *signer
			wrong.Secret = string(alice.Secret)
			refused(form(&wrong, token), "SignatureDoesNotMatch")
			refused(form(signer, base64.RawURLEncoding.EncodeToString([]byte("not a token"))), "InvalidToken")
			refused(form(signer, ""), "InvalidToken")

			bare := newRequest("GET", target)
			signer.Sign(bare, unsignedPayload)
			refused(bare, "InvalidAccessKeyId")
			c.Source.Fail(errors.New("cut off"))
			refused(bare, "ServiceUnavailable")

			clock = session.Expires
			refused(form(signer, token), "ExpiredToken")
		})
	}
}
