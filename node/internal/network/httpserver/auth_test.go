package httpserver

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"

	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/iam"
	"objstore/iam/audit"
	"objstore/iam/iamtest"
	"objstore/s3/auth"
)

// adminPort is the admin API with the real guard and Authority. The AWS SDK signs its requests.
type adminPort struct {
	*iamtest.Cluster
	t       *testing.T
	handler http.Handler
	events  []audit.Event
}

func newAdminPort(t *testing.T) *adminPort {
	p := &adminPort{Cluster: iamtest.New(t, iamtest.Options{}), t: t}
	verifier, err := auth.New(auth.Config{Region: "us-east-1", RelaxedV4: true, Identify: p.Authority.Identify})
	if err != nil {
		t.Fatal(err)
	}
	p.handler = servertest.Handler(t, server.Config{Authorize: adminGuard{verifier, p.Authority}.authorize,
		Audit: func(e audit.Event) { p.events = append(p.events, e) }}, p.Authority)
	return p
}

func keyOf(who *iam.Identity) aws.Credentials {
	return aws.Credentials{AccessKeyID: who.AccessKey, SecretAccessKey: string(who.Secret)}
}

func hashOf(body string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(body))) }

// send signs a request, given as "METHOD /target", for a payload hash, and returns the status.
func (p *adminPort) send(key aws.Credentials, request, body, hash string) int {
	return p.serve(p.sign(key, request, body, hash))
}

func (p *adminPort) sign(key aws.Credentials, request, body, hash string) *http.Request {
	method, target, _ := strings.Cut(request, " ")
	r := httptest.NewRequest(method, "http://admin.test"+target, strings.NewReader(body))
	r.Header.Set("Content-Length", fmt.Sprint(len(body)))
	r.Header.Set("X-Amz-Content-Sha256", hash)
	if err := v4.NewSigner().SignHTTP(p.t.Context(), key, r, hash, "s3", "us-east-1", time.Now()); err != nil {
		p.t.Fatal(err)
	}
	return r
}

func (p *adminPort) serve(r *http.Request) int {
	w := httptest.NewRecorder()
	p.handler.ServeHTTP(w, r)
	return w.Code
}

func (p *adminPort) expect(want int, key aws.Credentials, request, body string) {
	p.t.Helper()
	if got := p.send(key, request, body, hashOf(body)); got != want {
		p.t.Errorf("%s as %s: status %d, want %d; audit log: %+v", request, key.AccessKeyID, got, want, p.events)
	}
}

func TestABodyCountsOnlyIfItIsSigned(t *testing.T) {
	p := newAdminPort(t)
	root := keyOf(p.Root())
	const rights, document = `{"attach":["admin"]}`, `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"*","Resource":"*"}}`
	for _, tc := range [][2]string{{"POST /v1/user?name=u", rights}, {"PATCH /v1/user?name=u", rights}, {"POST /v1/group?name=g", rights},
		{"PATCH /v1/group?name=g", rights}, {"POST /v1/key?name=u", "{}"}, {"PUT /v1/policy?name=p", document}} {
		for _, hash := range []string{hashOf(""), hashOf(tc[1] + " "), "UNSIGNED-PAYLOAD", "STREAMING-UNSIGNED-PAYLOAD-TRAILER"} {
			if got := p.send(root, tc[0], tc[1], hash); got != http.StatusForbidden {
				t.Errorf("%s signed for %s: status %d", tc[0], hash, got)
			}
		}
		p.expect(http.StatusOK, root, tc[0], tc[1])
	}
	for _, body := range []string{"", "{}{}", `{"key":{"expiry":"2030-01-01T00:00:00Z"}}`, strings.Repeat(" ", 1<<17) + "{}"} {
		p.expect(http.StatusBadRequest, root, "POST /v1/user?name=other", body)
	}
}

func TestAPresignedURLMayNotAdminister(t *testing.T) {
	p := newAdminPort(t)
	r := httptest.NewRequest(http.MethodGet, "http://admin.test/v1/config?X-Amz-Expires=600", nil)
	url, _, err := v4.NewSigner().PresignHTTP(t.Context(), keyOf(p.Root()), r, "UNSIGNED-PAYLOAD", "s3", "us-east-1", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if got := p.serve(httptest.NewRequest(http.MethodGet, url, nil)); got != http.StatusForbidden || len(p.events) != 1 || p.events[0].Detail != "a presigned URL may not administer" {
		t.Errorf("status %d, audit log %+v", got, p.events)
	}
}

func TestOnlyARootKeyChangesRootsKeys(t *testing.T) {
	p := newAdminPort(t)
	spare, err := p.Authority.CreateKey(t.Context(), iam.RootName, iam.KeyRequest{})
	if err != nil {
		t.Fatal(err)
	}
	session, err := p.Authority.NewSession(t.Context(), p.Root(), &iam.SessionRequest{Name: "test"})
	if err != nil {
		t.Fatal(err)
	}
	temporary := aws.Credentials{AccessKeyID: session.AccessKey, SecretAccessKey: string(session.Secret), SessionToken: string(session.Token)}
	for _, tc := range []struct {
		key  aws.Credentials
		want int
	}{{keyOf(p.AddUser("ops", iam.Change{Attach: []string{"admin"}})), http.StatusForbidden}, {temporary, http.StatusForbidden}, {keyOf(p.Root()), http.StatusOK}} {
		p.expect(http.StatusOK, tc.key, "POST /v1/key?name=ops", "{}")
		for _, name := range []string{"root", "ROOT", "%20root", "root%0A", "root%C2%A0"} {
			p.expect(tc.want, tc.key, "POST /v1/key?name="+name, "{}")
		}
		p.expect(tc.want, tc.key, "PATCH /v1/key?disabled=true&name="+spare.AccessKey, "")
		p.expect(tc.want, tc.key, "DELETE /v1/key?name="+spare.AccessKey, "")
	}
}

func TestConditionsApplyToAdminRequests(t *testing.T) {
	p := newAdminPort(t)
	root := keyOf(p.Root())
	user := keyOf(p.AddUser("ops", iam.Change{}))
	for condition, want := range map[string]int{ // httptest's requests come from 192.0.2.1
		`"IpAddress":{"aws:SourceIp":"192.0.2.0/24"}`: http.StatusOK,
		`"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}`:   http.StatusForbidden,
		`"Bool":{"aws:SecureTransport":"false"}`:      http.StatusOK,
		`"Bool":{"aws:SecureTransport":"true"}`:       http.StatusForbidden,
	} {
		p.expect(http.StatusOK, root, "PUT /v1/policy?name=p", `{"Version":"2012-10-17","Statement":{"Effect":"Allow","Action":"admin:GetConfig","Resource":"*","Condition":{`+condition+`}}}`)
		p.expect(http.StatusOK, root, "PATCH /v1/user?name=ops", `{"attach":["p"]}`)
		p.expect(want, user, "GET /v1/config", "")
	}
}

func TestTheAuditLogHasChangesAndDenialsButNoSecret(t *testing.T) {
	p := newAdminPort(t)
	const secret = "a-secret-that-must-stay-out-of-logs"
	root, alice := keyOf(p.Root()), aws.Credentials{AccessKeyID: "ALICEKEY", SecretAccessKey: secret}
	const create = `{"key":{"access_key":"ALICEKEY","secret_key":"` + secret + `"}}`
	p.expect(http.StatusOK, root, "POST /v1/user?name=alice", create)
	p.expect(http.StatusConflict, root, "POST /v1/user?name=alice", create)
	p.expect(http.StatusOK, root, "GET /v1/identities", "")
	p.expect(http.StatusNotFound, root, "DELETE /v1/key?name="+secret, "")
	p.expect(http.StatusForbidden, alice, "GET /v1/config", "")
	p.expect(http.StatusForbidden, aws.Credentials{AccessKeyID: "ALICEKEY", SecretAccessKey: "wrong"}, "GET /v1/config", "")
	var got []string
	for _, e := range p.events {
		got = append(got, strings.Join([]string{string(e.Outcome), e.Action, e.Resource, e.User, e.AccessKey}, " "))
	}
	want := []string{"changed admin:CreateUser user/alice root " + root.AccessKeyID, "failed admin:CreateUser user/alice root " + root.AccessKeyID,
		"failed admin:DeleteKey  root " + root.AccessKeyID, "denied admin:GetConfig  alice ALICEKEY", "denied admin:GetConfig   ALICEKEY"}
	if fmt.Sprint(got) != fmt.Sprint(want) || strings.Contains(fmt.Sprint(p.events), secret) {
		t.Errorf("events: %+v", p.events)
	}
}

// slowBody calls meanwhile before it delivers its first byte.
type slowBody struct {
	io.Reader
	meanwhile func()
}

func (b slowBody) Read(p []byte) (int, error) {
	b.meanwhile()
	return b.Reader.Read(p)
}

func TestARevocationStopsARequestThatIsStillSendingItsBody(t *testing.T) {
	const body = `{"attach":["admin"]}`
	for name, change := range map[string]iam.Change{"disabled": {Disabled: new(true)}, "detached": {Detach: []string{"admin"}}} {
		p := newAdminPort(t)
		key := keyOf(p.AddUser("ops", iam.Change{Attach: []string{"admin"}}))
		r := p.sign(key, "POST /v1/user?name=spare", body, hashOf(body))
		r.Body = io.NopCloser(slowBody{r.Body, sync.OnceFunc(func() {
			if _, err := p.Authority.UpdateUser(t.Context(), "ops", change); err != nil {
				t.Error(err)
			}
		})})
		if got := p.serve(r); got != http.StatusForbidden || len(p.events) != 1 || p.events[0].Outcome != audit.Denied || p.events[0].User != "ops" {
			t.Errorf("%s: status %d, audit log %+v", name, got, p.events)
		}
		p.expect(http.StatusNotFound, keyOf(p.Root()), "DELETE /v1/user?name=spare", "")
	}
}
