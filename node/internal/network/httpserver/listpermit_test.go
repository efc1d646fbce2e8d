package httpserver

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/iam"
	"objstore/internal/ident"
	"objstore/s3/auth"
)

// slowNode reports slow requests for two keys of the bucket "photos".
type slowNode struct {
	servertest.Node
	bucket ident.ID
}

func (n slowNode) TopRequests(_ context.Context, mayList func(string, ident.ID, string) bool) (t admin.TopRequests, _ error) {
	for _, key := range []string{"public/a", "secret/b"} {
		if mayList("photos", n.bucket, key) {
			t.Slowest = append(t.Slowest, admin.SlowRequest{Key: key})
		}
	}
	return t, nil
}

func TestSlowRequestsNameOnlyObjectsThatTheCallerMayList(t *testing.T) {
	p := newAdminPort(t)
	verifier, err := auth.New(auth.Config{Region: "us-east-1", RelaxedV4: true, Identify: p.Authority.Identify})
	if err != nil {
		t.Fatal(err)
	}
	handler := servertest.Handler(t, server.Config{Authorize: adminGuard{verifier, p.Authority}.authorize},
		slowNode{bucket: p.AddBucket("photos", iam.RootID).ID})
	expect := func(who *iam.Identity, want string) {
		t.Helper()
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, p.sign(keyOf(who), "GET /v1/traffic/top", "", hashOf("")))
		var got admin.TopRequests
		if err := json.Unmarshal(w.Body.Bytes(), &got); err != nil || w.Code != 200 {
			t.Fatalf("%s: %d %s", who.Name, w.Code, w.Body)
		}
		var keys []string
		for _, r := range got.Slowest {
			keys = append(keys, r.Key)
		}
		if fmt.Sprint(keys) != want {
			t.Errorf("%s sees %v, want %s", who.Name, keys, want)
		}
	}
	const (
		both  = "[public/a secret/b]"
		allow = `{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos"`
		deny  = `{"Effect":"Deny","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos"`
	)
	for name, c := range map[string]struct{ statements, want string }{
		"lister":       {allow + `}`, both},
		"reader":       {`{"Effect":"Allow","Action":"s3:GetObject","Resource":"*"}`, "[]"},
		"other-bucket": {`{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::other"}`, "[]"},
		"one-prefix":   {allow + `,"Condition":{"StringLike":{"s3:prefix":"public/*"}}}`, "[public/a]"},
		"denied":       {allow + `},` + deny + `,"Condition":{"StringLike":{"s3:prefix":"secret/*"}}}`, "[public/a]"},
		"elsewhere":    {allow + `,"Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}}`, "[]"},
	} {
		if err := p.Authority.PutPolicy(t.Context(), name, `{"Version":"2012-10-17","Statement":[`+c.statements+`]}`); err != nil {
			t.Fatal(err)
		}
		expect(p.AddUser(name, iam.Change{Attach: []string{"monitor", name}}), c.want)
	}
	expect(p.Root(), both)

	p.RemoveBucket("photos")
	p.AddBucket("photos", iam.RootID)
	expect(p.AddUser("successor", iam.Change{Attach: []string{"monitor", "lister"}}), "[]")
}
