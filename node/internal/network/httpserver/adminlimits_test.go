package httpserver

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/admin/server"
	"objstore/admin/server/servertest"
	"objstore/cluster"
	"objstore/iam"
	"objstore/iam/iamtest"
	"objstore/s3/auth"
)

// The bodies break off, so only a parser that stops at the limit can name it.
func TestAdminBodiesStopAtTheClustersLimits(t *testing.T) {
	p := newAdminPort(t)
	bodies := map[string]string{strings.Repeat("[", 9): "the limit is 8 levels"}
	for field, limit := range map[string]int{
		"attach": cluster.MaxAttached, "detach": cluster.MaxAttached, "grant": cluster.MaxGrants,
		"revoke": cluster.MaxGrants, "join": cluster.MaxGroupsPerUser, "leave": cluster.MaxGroupsPerUser,
		"rdma_networks": cluster.MaxRDMANetworks,
	} {
		full := `{"` + field + `":[` + strings.Repeat("null,", limit-1) + "null"
		bodies[full] = "must be one JSON object"
		bodies[full+",null"] = fmt.Sprintf(`%s\": the limit is %d"`, field, limit)
	}
	for body, want := range bodies {
		w := httptest.NewRecorder()
		p.handler.ServeHTTP(w, p.sign(keyOf(p.Root()), "PATCH /v1/user?name=a", body, hashOf(body)))
		if !strings.Contains(w.Body.String(), want) {
			t.Errorf("%.30s: %s, want %s", body, w.Body, want)
		}
	}
}

// disablingBackup disables alice in the middle of a backup.
type disablingBackup struct {
	servertest.Node
	authority *iam.Authority
}

func (b disablingBackup) WriteBackup(ctx context.Context, _ admin.BackupRequest, w io.Writer) error {
	fmt.Fprint(w, "before")
	_, err := b.authority.UpdateUser(ctx, "alice", iam.Change{Disabled: new(true)})
	fmt.Fprint(w, " after")
	return err
}

func TestAStreamEndsWithItsUser(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	c := iamtest.New(t, iamtest.Options{})
	check(c.Authority.PutPolicy(t.Context(), "backups",
		`{"Version":"2012-10-17","Statement":[{"Effect":"Allow","Action":"admin:CreateBackup","Resource":"*"}]}`))
	alice := c.AddUser("alice", iam.Change{Attach: []string{"backups"}})
	verifier, err := auth.New(auth.Config{Region: "us-east-1", Identify: c.Authority.Identify})
	check(err)
	handler := servertest.Handler(t, server.Config{Authorize: adminGuard{verifier, c.Authority}.authorize}, disablingBackup{authority: c.Authority})
	server := httptest.NewServer(handler)
	defer server.Close()
	client, err := admin.NewClient([]string{server.URL}, alice.AccessKey, string(alice.Secret), "us-east-1")
	check(err)
	body, err := client.Backup(t.Context(), admin.BackupRequest{})
	check(err)
	defer body.Close()
	if got, _ := io.ReadAll(body); string(got) != "before" {
		t.Errorf("received %q", got)
	}
}

func TestSlowDownIsNotTheNodesFault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, err := metrics.New(prometheus.NewRegistry(), false)
		if err != nil {
			t.Fatal(err)
		}
		for range 3 {
			<-time.After(time.Second)
			for _, code := range []string{"SlowDown", "SlowDown", "ServiceUnavailable"} {
				s3Metrics{m}.ObserveRequest("GetObject", http.StatusServiceUnavailable, code, 0, 0, 0)
			}
		}
		if m.S3Failing() != 3 || m.S3Throttled() != 6 {
			t.Errorf("%d failed and %d were throttled, want 3 and 6", m.S3Failing(), m.S3Throttled())
		}
	})
}
