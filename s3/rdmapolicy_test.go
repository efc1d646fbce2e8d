package s3

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/iam/policy"
	"objstore/s3/rdma"
)

// documentedTLSPolicy returns the manual's example that requires TLS, for the test's bucket.
func documentedTLSPolicy(t *testing.T) string {
	t.Helper()
	page, err := os.ReadFile("../docs/authentication.md")
	if err != nil {
		t.Fatal(err)
	}
	example := regexp.MustCompile("```json\n([^`]*aws:SecureTransport[^`]*)```").FindSubmatch(page)
	if example == nil {
		t.Fatal("authentication.md has no policy with aws:SecureTransport")
	}
	return strings.ReplaceAll(string(example[1]), ":::data", ":::bucket")
}

// tlsServer serves HTTPS and RDMA, with the form of declines that looks like success.
type tlsServer struct {
	*teamServer
	part string // a request line
}

func startWithTLS(t *testing.T) *tlsServer {
	s := &tlsServer{teamServer: startTeam(t)}
	s.serve(declineOK, func(deps *Deps) { deps.RDMA = &memory{b: []byte("data"), packs: true} })
	s.part = "PUT /bucket/parts?partNumber=1&uploadId=" + s.expect(s.root, "(200)", "POST /bucket/parts?uploads", "").element("UploadId")
	s.testServer = &testServer{Server: httptest.NewTLSServer(s.Config.Handler)}
	t.Cleanup(s.Close)
	return s
}

// expectRDMA requires that each kind of body is served or declined, and that HTTPS carries it.
func (s *tlsServer) expectRDMA(who *iam.Identity, served bool) {
	s.t.Helper()
	batch := s.encode(batchOf("key"))
	for _, line := range []string{"GET /bucket/key", "GET /bucket/key?versionId=null", "PUT /bucket/key", s.part, postBatch} {
		body := map[string]string{postBatch: batch}[line]
		r := s.build(who, line, body, rdma.HeaderToken, tokenOf(4))
		if r.Method == http.MethodPut {
			r.Header.Set("Content-MD5", md5B64([]byte("data")))
			signerOf(who).Sign(r, "UNSIGNED-PAYLOAD")
			body = "data"
		}
		a := s.send(s.t, r)
		got := a.Status[:3] + " " + a.Header.Get(rdma.HeaderReply) + " " + a.Header.Get(rdma.HeaderReason)
		if want := map[bool]string{true: "200 200 ", false: "501 501 tls_required"}[served]; got != want {
			s.t.Errorf("%s as %s: got %q, expected %q: %s", line, who.Name, got, want, a.body)
		}
		s.expect(who, "(200)", line, body)
	}
	s.expect(who, "(200)", "HEAD /bucket/key", "", rdma.HeaderToken, tokenOf(4))
}

func TestTheDocumentedTLSPolicyKeepsBodiesOffRDMA(t *testing.T) {
	s := startWithTLS(t)
	user := s.user(allowing("s3:*", "*"))
	s.expect(s.root, "(204)", "PUT /bucket?policy", documentedTLSPolicy(t))
	s.expectRDMA(user, false)
	s.expectRDMA(s.root, false)
	s.expect(s.root, "(204)", "DELETE /bucket?policy", "")
	s.expectRDMA(user, true)
}

func TestOnlyAnAllowByNameRestoresRDMA(t *testing.T) {
	s := startWithTLS(t)
	plain, secure := onCondition("Bool", policy.KeySecureTransport, "false"), onCondition("Bool", policy.KeySecureTransport, "true")
	const transfers = "s3:GetObject s3:PutObject"
	user, other := s.user(allowing(transfers, "*")), s.user(allowing(transfers, "*"))
	onlySecure := s.user(allowing(transfers, "*", secure))
	forbidden := s.user(allowing("s3:*", "*"), denying("s3:*", "*", plain))
	s.expectRDMA(onlySecure, false)
	to := func(who *iam.Identity) string { return `"Principal":{"AWS":"arn:aws:iam:::user/` + who.Name + `"}` }
	for _, tlsOnly := range []string{denying("s3:*", "bucket/*", toEveryone, plain), denying("*", "bucket/*", toEveryone, plain),
		denying("s3:*", "bucket/*", toEveryone, onCondition("NumericLessThanIfExists", policy.KeyTLSVersion, "1.2"))} {
		s.setBucketPolicy(tlsOnly, allowing("*", "bucket/*", to(user)), allowing("objstore:*", "bucket/*", to(user)),
			allowing(policy.ActionUseRDMA, "bucket/other/*", to(user)))
		s.expectRDMA(user, false)
		s.setBucketPolicy(tlsOnly, allowing(policy.ActionUseRDMA, "bucket/*", to(user)))
		s.expectRDMA(user, true)
		s.expectRDMA(other, false)
	}
	s.setBucketPolicy(allowing(policy.ActionUseRDMA, "bucket/*", toEveryone))
	s.expectRDMA(onlySecure, true)
	s.expectRDMA(forbidden, false)
	s.expect(s.user(), accessDenied, "GET /bucket/key", "", rdma.HeaderToken, tokenOf(4))
	if status := s.expect(s.root, "(200)", "GET /bucket?policyStatus", "").element("IsPublic"); !strings.EqualFold(status, "false") {
		t.Errorf("IsPublic is %s", status)
	}
}

func TestOneEntryThatRequiresTLSDeclinesItsBatch(t *testing.T) {
	s := startWithTLS(t)
	s.expect(s.root, "(200)", "PUT /bucket/secret", "s", "x-amz-tagging", "class=secret")
	s.setBucketPolicy(denying("s3:GetObject", "bucket/*", toEveryone,
		`"Condition":{"Bool":{"aws:SecureTransport":"false"},"StringEquals":{"s3:ExistingObjectTag/class":"secret"}}`))
	s.expectRDMA(s.root, true)
	a := s.expect(s.root, "NotImplemented", postBatch, s.encode(batchOf("key", "secret")), rdma.HeaderToken, tokenOf(8))
	if reason := a.element("Reason"); reason != rdma.ReasonTLSRequired {
		t.Errorf("the reason is %s", reason)
	}
}

// taggingRDMA tags the object between a read's authorization and its opening.
type taggingRDMA struct {
	memory
	tag func()
}

func (r *taggingRDMA) Accept(ctx context.Context, t *rdma.Transfer) (rdma.Mover, error) {
	r.tag()
	return r.memory.Accept(ctx, t)
}

func TestAnObjectThatComesToRequireTLSIsNotWritten(t *testing.T) {
	s := startTeam(t)
	nic := &taggingRDMA{packs: true, tag: func() { s.expect(s.root, "(200)", "PUT /bucket/key", "data", "x-amz-tagging", "class=secret") }}
	s.serve(Config{}, func(deps *Deps) { deps.RDMA = nic })
	s.testServer = &testServer{Server: httptest.NewTLSServer(s.Config.Handler)}
	defer s.Close()
	s.setBucketPolicy(denying("s3:GetObject", "bucket/*", toEveryone,
		`"Condition":{"Bool":{"aws:SecureTransport":"false"},"StringEquals":{"s3:ExistingObjectTag/class":"secret"}}`))
	for line, body := range map[string]string{"GET /bucket/key": "", postBatch: s.encode(batchOf("key"))} {
		s.expect(s.root, "(200)", "PUT /bucket/key", "data")
		nic.swap([]byte("none"))
		s.expect(s.root, "NotImplemented", line, body, rdma.HeaderToken, tokenOf(4))
		if got := string(nic.swap(nil)); got != "none" {
			t.Errorf("%s wrote %q", line, got)
		}
	}
}
