package s3

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/iam"
	"objstore/object"
)

// lateEngine calls a function between a request's authorization and its use of the engine.
type lateEngine struct {
	*object.Engine
	before func()
}

func (e lateEngine) Put(ctx context.Context, req *object.PutRequest) (object.PutResult, error) {
	e.before()
	return e.Engine.Put(ctx, req)
}

func TestAnAuthorizedUploadDoesNotReachANewBucketOfTheSameName(t *testing.T) {
	s := startTeam(t)
	own := iam.Change{Attach: []string{"own-buckets"}}
	first, second := s.cluster.AddUser("first", own), s.cluster.AddUser("second", own)
	s.expect(first, "(200)", "PUT /shared", "")
	deps := s.deps()
	deps.Authority, deps.Engine = s.cluster.Authority, lateEngine{s.store.Engine, func() {
		s.expect(first, "(204)", "DELETE /shared", "")
		s.expect(second, "(200)", "PUT /shared", "")
	}}
	handler, err := New(Config{}, deps)
	s.check(handler, err)
	r, w := s.build(first, "PUT /shared/key", strings.Repeat("x", 64<<10)), httptest.NewRecorder()
	r.RemoteAddr = "127.0.0.1:1"
	handler.ServeHTTP(w, r)
	if w.Code != http.StatusServiceUnavailable {
		t.Errorf("got %d %s, want 503", w.Code, w.Body)
	}
	s.expect(second, "(204)", "DELETE /shared", "")
}

func TestListBucketsLeavesOutTheOtherUsersPublicBuckets(t *testing.T) {
	s := startTeam(t)
	own := iam.Change{Attach: []string{"own-buckets"}}
	owner, other := s.cluster.AddUser("owner", own), s.cluster.AddUser("other", own)
	for bucket, principal := range map[string]string{"public": toEveryone, "shared": `"Principal":{"AWS":"arn:aws:iam:::user/other"}`} {
		s.expect(owner, "(200)", "PUT /"+bucket, "")
		s.expect(owner, "(204)", "PUT /"+bucket+"?policy", policyWith(allowing("s3:ListBucket", bucket, principal)))
	}
	for who, seesPublic := range map[*iam.Identity]bool{owner: true, other: false} {
		r, w := s.build(who, "GET /", ""), httptest.NewRecorder()
		s.Config.Handler.ServeHTTP(w, r)
		if list := w.Body.String(); !strings.Contains(list, "<Name>shared<") || strings.Contains(list, "<Name>public<") != seesPublic {
			t.Errorf("%s got %s", who.Name, list)
		}
	}
}
