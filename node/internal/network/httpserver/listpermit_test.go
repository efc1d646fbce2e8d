package httpserver

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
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

// troubledNode names the keys public/a and secret/b of the bucket "photos" wherever a status can.
type troubledNode struct {
	servertest.Node
	id string // This is the bucket's ID.
}

func (n troubledNode) Info(context.Context) (admin.Info, error) {
	f := admin.Finding{Kind: admin.KindBacklogStuck, Subject: "bucket photos", BucketID: n.id, Causes: []string{"secret/b: 500"}}
	return admin.Info{Health: admin.Health{Findings: &[]admin.Finding{f}}, Warnings: f.Warnings(),
		StoppedReplicas: []admin.StoppedReplica{{Reason: `key "other/c": no row`}}}, nil
}

func (n troubledNode) backlog() admin.Backlog {
	return admin.Backlog{Bucket: "photos", BucketID: n.id, LastError: "secret/b: 500", Walk: &admin.ReplicationWalk{LastKey: "public/a"}}
}

func (n troubledNode) Backlogs(context.Context, admin.BacklogQuery) (admin.BacklogList, error) {
	return admin.BacklogList{Backlogs: []admin.Backlog{n.backlog()}}, nil
}

func (n troubledNode) ReplicationProgress(context.Context, string, string) (admin.ReplicationProgress, error) {
	return admin.ReplicationProgress{Backlog: n.backlog()}, nil
}

func (n troubledNode) ChangeReplication(context.Context, string, admin.ReplicationOp) (admin.Backlog, error) {
	return n.backlog(), nil
}

func (n troubledNode) ReplicationFailures(context.Context, string, string) (admin.ReplicationFailures, error) {
	return admin.ReplicationFailures{Bucket: "photos", BucketID: n.id, Failures: []admin.ReplicationFailure{{Key: "secret/b"}}}, nil
}

func (n troubledNode) Lost(context.Context, string) (admin.LostReport, error) {
	return admin.LostReport{Objects: []admin.LostObject{{Bucket: "photos", BucketID: n.id, Key: "public/a"}},
		Unreadable: []admin.UnreadableObject{{Bucket: "photos", BucketID: n.id, Key: "secret/b"}}}, nil
}

func TestAStatusNamesOnlyObjectsThatTheCallerMayList(t *testing.T) {
	p := newAdminPort(t)
	verifier, err := auth.New(auth.Config{Region: "us-east-1", RelaxedV4: true, Identify: p.Authority.Identify})
	if err != nil {
		t.Fatal(err)
	}
	handler := servertest.Handler(t, server.Config{Authorize: adminGuard{verifier, p.Authority}.authorize},
		troubledNode{id: p.AddBucket("photos", iam.RootID).ID.String()})
	const failures = "GET /v1/replication/failures?bucket=photos"
	expect := func(who *iam.Identity, visible ...string) {
		t.Helper()
		both := []string{"public/a", "secret/b"}
		for request, keys := range map[string][]string{
			"GET /v1/info": {"secret/b", "other/c"}, "GET /v1/lost": both, "GET /v1/backlogs": both, failures: {"secret/b"},
			"GET /v1/replication/progress?bucket=photos": both, "POST /v1/replication?bucket=photos&op=pause": both,
		} {
			w := httptest.NewRecorder()
			handler.ServeHTTP(w, p.sign(keyOf(who), request, "", hashOf("")))
			body := w.Body.String()
			if refusal := request == failures && w.Code == 403 && strings.Contains(body, "s3:ListBucket"); w.Code != 200 && !refusal {
				t.Errorf("%s, %s: %d %s", who.Name, request, w.Code, body)
			}
			for _, key := range keys {
				if want := slices.Contains(visible, key); strings.Contains(body, key) != want {
					t.Errorf("%s, %s: %s should be visible: %t; got %s", who.Name, request, key, want, body)
				}
			}
		}
	}
	user := func(name, statement string) *iam.Identity {
		document := `{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"admin:UpdateBacklog"}` + statement + `]}`
		if err := p.Authority.PutPolicy(t.Context(), name, document); err != nil {
			t.Fatal(err)
		}
		return p.AddUser(name, iam.Change{Attach: []string{"monitor", name}})
	}
	const allow = `,{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos"`
	lister := user("lister", allow+`}`)
	expect(user("watcher", ""))
	expect(user("one-prefix", allow+`,"Condition":{"StringLike":{"s3:prefix":"public/*"}}}`), "public/a")
	expect(lister, "public/a", "secret/b")
	expect(p.AddUser("operator", iam.Change{Attach: []string{"admin"}}), "public/a", "secret/b", "other/c")

	p.RemoveBucket("photos")
	p.AddBucket("photos", iam.RootID)
	expect(lister)
	expect(p.Root(), "public/a", "secret/b", "other/c")
}

// warnedBucket has a policy with a warning that quotes a folder.
type warnedBucket struct{ servertest.Node }

func (warnedBucket) Bucket(context.Context, string) (admin.Bucket, error) {
	return admin.Bucket{Name: "data", PolicyWarnings: `resource "data/mergers/" matches nothing inside the folder`}, nil
}

func TestOnlyWhoMayReadAPolicySeesItsWarnings(t *testing.T) {
	p := newAdminPort(t)
	p.AddBucket("data", iam.RootID)
	verifier, err := auth.New(auth.Config{Region: "us-east-1", RelaxedV4: true, Identify: p.Authority.Identify})
	if err != nil {
		t.Fatal(err)
	}
	handler := servertest.Handler(t, server.Config{Authorize: adminGuard{verifier, p.Authority}.authorize}, warnedBucket{})
	for who, want := range map[*iam.Identity]string{
		p.Root(): "mergers",
		p.AddUser("owner", iam.Change{Attach: []string{"monitor", "s3-admin"}}):    "mergers",
		p.AddUser("watcher", iam.Change{Attach: []string{"monitor", "read-only"}}): "you need s3:GetBucketPolicy",
	} {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, p.sign(keyOf(who), "GET /v1/bucket?name=data", "", hashOf("")))
		if body := w.Body.String(); !strings.Contains(body, want) || strings.Contains(body, "mergers") != (want == "mergers") {
			t.Errorf("%s got %s", who.Name, body)
		}
	}
}
