package server

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/iam/audit"
	"objstore/internal/config"
	"objstore/internal/oerr"
)

type stuckNode struct{ partialNode }

func (stuckNode) Info(context.Context) (admin.Info, error) {
	f := admin.Finding{Kind: admin.KindBacklogStuck, Status: admin.HealthHealthy, Causes: []string{"key salaries.csv: 500"}}
	return admin.Info{Health: admin.Health{Findings: &[]admin.Finding{f}}, Warnings: f.Warnings()}, nil
}

func (stuckNode) ChangeReplication(context.Context, string, admin.ReplicationOp) (admin.Backlog, error) {
	return admin.Backlog{}, nil
}

// askStuckNode makes a request for a caller who lacks one action.
func askStuckNode(t *testing.T, denied, method, target string) (body string, events []audit.Event) {
	handler, err := New(Config{Metrics: prometheus.NewRegistry(), Settings: config.Default(), Audit: func(e audit.Event) { events = append(events, e) },
		Authorize: func(_ *http.Request, action string) (Caller, error) {
			if action == denied {
				return Caller{}, oerr.Errorf("test", oerr.PermissionDenied, "no")
			}
			return Caller{Root: true}, nil
		}}, depsOf(stuckNode{}))
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	handler.ServeHTTP(w, httptest.NewRequest(method, target, nil))
	return w.Body.String(), events
}

func TestInfoNamesObjectsOnlyToThoseWhoMayListBacklogs(t *testing.T) {
	for denied, named := range map[string]bool{"admin:UpdateBacklog": true, "admin:ListBacklogs": false} {
		body, events := askStuckNode(t, denied, http.MethodGet, "/v1/info")
		if strings.Contains(body, "salaries") != named || !strings.Contains(body, string(admin.KindBacklogStuck)) || len(events) > 0 {
			t.Errorf("without %s: events %v, body %s", denied, events, body)
		}
	}
}

func TestAChangeOfABacklogIsAuditedWithItsBucket(t *testing.T) {
	_, events := askStuckNode(t, "", http.MethodPost, "/v1/replication?bucket=photos&op=pause")
	if len(events) != 1 || events[0].Outcome != audit.Changed || events[0].Resource != "bucket/photos" || !strings.Contains(events[0].Detail, "op=pause") {
		t.Errorf("got %+v", events)
	}
}
