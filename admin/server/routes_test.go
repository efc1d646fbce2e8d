package server

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"objstore/admin"
	"objstore/iam/audit"
	"objstore/iam/policy"
	"objstore/internal/oerr"
)

func TestARouteNeedsAKnownAction(t *testing.T) {
	for _, action := range []string{"", "admin:Unheard", "s3:GetObject"} {
		if err := new(api).register(http.NewServeMux(), []route{{pattern: "GET /v1/new", action: action}}); err == nil {
			t.Errorf("registered a route with action %q", action)
		}
	}
}

func TestEveryActionHasARoute(t *testing.T) {
	for _, action := range policy.AdminActions() {
		const onS3Port = "admin:SetObjectTime"
		if action != onS3Port && !slices.ContainsFunc(Routes(), func(r Route) bool { return r.Action == action }) {
			t.Errorf("no route uses %s", action)
		}
	}
}

func TestReadOnlyActionsOnlyReadAndChangesAreAudited(t *testing.T) {
	probes := []string{"admin:RunSpeedtest", "admin:RunPFCCheck", "admin:ReportRecovery", "admin:CheckTarget"}
	for _, r := range append(new(api).routes(), profileRoutes()...) {
		get := strings.HasPrefix(r.pattern, "GET ")
		if (strings.HasPrefix(r.action, "admin:Get") || strings.HasPrefix(r.action, "admin:List")) && (!get || r.success != unlogged) {
			t.Errorf("%s is open to the monitor policy as %s", r.pattern, r.action)
		}
		if !get && r.success != audit.Changed && !slices.Contains(probes, r.action) {
			t.Errorf("%s is not audited", r.pattern)
		}
	}
}

func TestAChangeGoesToTheNextNodeOnlyIfItHadNoEffect(t *testing.T) {
	answer := func(kind oerr.Kind) http.HandlerFunc {
		return func(w http.ResponseWriter, _ *http.Request) { writeError(w, oerr.E("test", kind, errors.New("no"))) }
	}
	for name, tc := range map[string]struct {
		first http.HandlerFunc // nil is a node that is down
		want  oerr.Kind        // if the second node is not asked
		next  bool
	}{
		"down":            {next: true},
		"unavailable":     {first: answer(oerr.Unavailable), next: true},
		"conflict":        {first: answer(oerr.Conflict), want: oerr.Conflict},
		"no such entity":  {first: answer(oerr.NoSuchEntity), want: oerr.NoSuchEntity},
		"outcome unknown": {first: answer(oerr.OutcomeUnknown), want: oerr.OutcomeUnknown},
		"timeout":         {first: answer(oerr.DeadlineExceeded), want: oerr.OutcomeUnknown},
		"no answer":       {first: func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, want: oerr.OutcomeUnknown},
	} {
		t.Run(name, func(t *testing.T) {
			var asked atomic.Bool
			first := httptest.NewServer(tc.first)
			defer first.Close()
			second := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				asked.Store(true)
				writeJSON(w, http.StatusOK, admin.Key{})
			}))
			defer second.Close()
			if tc.first == nil {
				first.Close()
			}
			c, err := admin.NewClient([]string{first.URL, second.URL}, "root", "secret", "us-east-1")
			if err != nil {
				t.Fatal(err)
			}
			_, err = c.CreateKey(context.Background(), "alice", admin.KeyRequest{})
			if asked.Load() != tc.next || (err == nil) != tc.next || (err != nil && !oerr.Is(err, tc.want)) {
				t.Errorf("second node asked: %t, error: %v", asked.Load(), err)
			}
		})
	}
}
