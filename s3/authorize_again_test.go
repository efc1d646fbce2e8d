package s3

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/iam"
)

// beforeEnd calls a function before the handler gets the end of a body.
type beforeEnd struct {
	io.ReadCloser
	left int64
	call func()
}

func (r *beforeEnd) Read(p []byte) (int, error) {
	n, err := r.ReadCloser.Read(p)
	r.left -= int64(n)
	if n > 0 && r.left == 0 {
		r.call()
	}
	return n, err
}

func TestASlowBodyDoesNotCarryRightsOverToANewBucket(t *testing.T) {
	s := startTeam(t)
	own := iam.Change{Attach: []string{"own-buckets"}}
	first, second := s.cluster.AddUser("first", own), s.cluster.AddUser("second", own)
	for line, body := range map[string]string{
		"PUT /shared?policy":      policyWith(allowing("s3:GetObject", "shared/*", toEveryone)),
		"PUT /shared?versioning":  "<VersioningConfiguration><Status>Suspended</Status></VersioningConfiguration>",
		"PUT /shared/key?tagging": "<Tagging><TagSet></TagSet></Tagging>",
		"PUT /shared/key":         "small",
		"POST /shared":            "",
		"GET /shared/key":         "ignored",
	} {
		s.expect(first, "(200)", "PUT /shared", "")
		r, w := s.build(first, line, body), httptest.NewRecorder()
		if line == "POST /shared" { // an anonymous form, of which only the fields arrive at once
			s.expect(first, "(204)", "PUT /shared?policy", policyWith(allowing("s3:PutObject", "shared/*", toEveryone)))
			r = s.request(t, "POST", "/shared", formFields{"key": "key"}.encode(strings.Repeat("x", 64<<10)), "Content-Type", formType)
		}
		r.RemoteAddr = "127.0.0.1:1"
		r.Body = &beforeEnd{r.Body, r.ContentLength, func() {
			s.expect(first, "(204)", "DELETE /shared", "")
			s.expect(second, "(200)", "PUT /shared", "")
			s.expect(second, "(200)", "PUT /shared/key", "secret")
		}}
		s.Config.Handler.ServeHTTP(w, r)
		if w.Code != http.StatusForbidden {
			t.Errorf("%s: %d %s", line, w.Code, w.Body)
		}
		s.expect(second, "(204)", "DELETE /shared/key", "")
		s.expect(second, "(204)", "DELETE /shared", "")
	}
}
