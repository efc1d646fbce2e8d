package httpserver

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/iam"
	"objstore/internal/test/must"
	"objstore/s3/auth"
)

// filledBucket answers for any name with a bucket that has this ID.
type filledBucket struct {
	servertest.Node
	id string
}

func (n filledBucket) Bucket(_ context.Context, name string) (admin.Bucket, error) {
	return admin.Bucket{Name: name, ID: n.id, Owner: "alice", PolicyWarnings: "a warning", Status: &admin.BucketStatus{
		Versioning: "enabled", PolicyBytes: 9, Usage: admin.UsageExact, QuotaBytes: 700, Bytes: 5, Uploads: admin.UploadCount{Count: 2, Exact: true}}}, nil
}

func TestOnlyWhoMayListAWholeBucketSeesItsUsage(t *testing.T) {
	p := newAdminPort(t)
	verifier, err := auth.New(auth.Config{Region: "us-east-1", RelaxedV4: true, Identify: p.Authority.Identify})
	must.Succeed(t, err)
	handler := servertest.Handler(t, server.Config{Authorize: adminGuard{verifier, p.Authority}.authorize},
		filledBucket{id: p.AddBucket("photos", iam.RootID).ID.String()})
	ask := func(who *iam.Identity, target string) (int, string) {
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, p.sign(keyOf(who), "GET /v1/"+target, "", hashOf("")))
		return w.Code, strings.Join(strings.Fields(w.Body.String()), " ")
	}
	user := func(name, statements string) *iam.Identity {
		must.Succeed(t, p.Authority.PutPolicy(t.Context(), name, `{"Version":"2012-10-17","Statement":[`+statements+`]}`))
		return p.AddUser(name, iam.Change{Attach: []string{name}})
	}
	const (
		allow = `{"Effect":"Allow","Action":"s3:ListBucket","Resource":"arn:aws:s3:::photos"`
		usage = `{"quota_bytes":700,"usage":"exact","objects":0,"versions":0,"delete_markers":0,"bytes":5,"upload_bytes":0,"uploads":{"count":2,"exact":true}}`
	)
	lister := user("lister", allow+`}`)
	for _, who := range []*iam.Identity{lister, p.AddUser("granted", iam.Change{Grant: []iam.Grant{{Bucket: "photos"}}})} {
		if status, body := ask(who, "bucket/usage?name=photos"); strings.ReplaceAll(body, " ", "") != usage {
			t.Errorf("%s got %d %s", who.Name, status, body)
		}
		for _, target := range []string{"bucket?name=photos", "buckets"} {
			if status, body := ask(who, target); status != http.StatusForbidden {
				t.Errorf("%s got %d for %s: %s", who.Name, status, target, body)
			}
		}
	}

	p.AddBucket("other", iam.RootID)
	_, refusal := ask(lister, "bucket/usage?name=missing")
	expectRefusal := func(who *iam.Identity, query string) {
		t.Helper()
		if status, body := ask(who, "bucket/usage?"+query); status != http.StatusForbidden || body != refusal {
			t.Errorf("%s got %d for %s: %s", who.Name, status, query, body)
		}
	}
	for _, query := range []string{"name=other", "name=other&name=photos", "name=", "name=photos/x", "name=*"} {
		expectRefusal(lister, query)
	}
	for name, statements := range map[string]string{
		"writer":     `{"Effect":"Allow","Action":["s3:PutObject","s3:GetObject"],"Resource":"*"}`,
		"one-folder": allow + `,"Condition":{"StringLike":{"s3:prefix":"public/*"}}}`,
		"top-level":  allow + `,"Condition":{"StringEquals":{"s3:prefix":["","home/"],"s3:delimiter":"/"}}}`,
		"elsewhere":  allow + `,"Condition":{"IpAddress":{"aws:SourceIp":"10.0.0.0/8"}}}`,
		"denied":     allow + `},{"Effect":"Deny","Action":"s3:ListBucket","Resource":"*"}`,
		"hidden":     allow + `},{"Effect":"Deny","Action":"s3:ListBucket","Resource":"*","Condition":{"StringNotLike":{"s3:prefix":"public/*"}}}`,
		"no-admin":   allow + `},{"Effect":"Deny","Action":"admin:*"}`,
	} {
		expectRefusal(user(name, statements), "name=photos")
	}

	p.RemoveBucket("photos")
	p.AddBucket("photos", iam.RootID)
	if status, body := ask(lister, "bucket/usage?name=photos"); status != http.StatusServiceUnavailable {
		t.Errorf("the usage of the name's earlier bucket got %d: %s", status, body)
	}
}
