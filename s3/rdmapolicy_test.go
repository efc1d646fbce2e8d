package s3

import (
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"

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

func TestTheDocumentedTLSPolicyKeepsBodiesOffRDMA(t *testing.T) {
	s := startTeam(t)
	s.serve(Config{}, func(deps *Deps) { deps.RDMA = &memory{b: []byte("data")} })
	user, token := s.user(allowing("s3:*", "*")), []string{rdma.HeaderToken, tokenOf(4)}
	part := "PUT /bucket/parts?partNumber=1&uploadId=" + s.expect(user, "(200)", "POST /bucket/parts?uploads", "").element("UploadId")
	s.expect(s.root, "(204)", "PUT /bucket?policy", documentedTLSPolicy(t))
	s.expect(user, accessDenied, "GET /bucket/key", "")

	s.testServer = &testServer{Server: httptest.NewTLSServer(s.Config.Handler)}
	defer s.Close()
	s.expect(user, "(200)", "PUT /bucket/key", "data")
	s.expect(user, "(200)", part, "data")
	if a := s.expect(user, "(200)", "GET /bucket/key", ""); string(a.body) != "data" {
		t.Errorf("a GET over HTTPS gave %q", a.body)
	}
	s.expectStatuses(s.batch(user, batchOf("key")), 200)

	for _, line := range []string{"GET /bucket/key", "PUT /bucket/key", part} {
		s.expect(user, accessDenied, line, "", token...)
		s.expect(s.root, accessDenied, line, "", token...)
	}
	s.expectStatuses(s.batch(user, batchOf("key"), token...), 403)

	s.expect(s.root, "(204)", "DELETE /bucket?policy", "")
	s.expect(user, "(200)", "GET /bucket/key", "", token...)
}
