package server

import (
	"net/http"
	"net/http/httptest"
	"reflect"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/iam/audit"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/test/must"
)

// partialNode is embedded by the fakes, which define the methods that their tests call. It is
// servertest.Node, which these tests cannot import.
type partialNode struct{ Deps }

func (partialNode) NodeNames() ident.NodeNames { return nil }

// lastingPermit is never revoked.
type lastingPermit struct{ Permit }

func (lastingPermit) Revoked() error { return nil }

// depsOf gives every role to node.
func depsOf(node any) (deps Deps) {
	for _, value := range reflect.ValueOf(&deps).Elem().Fields() {
		value.Set(reflect.ValueOf(node))
	}
	return deps
}

// refusing returns a configuration that fails every request with err, or accepts all if err is nil.
func refusing(err error) Config {
	return Config{Metrics: prometheus.NewRegistry(), Settings: config.Default(), Audit: func(audit.Event) {},
		Authorize: func(*http.Request, string) (Caller, error) { return Caller{Permit: lastingPermit{}}, err }}
}

func TestNewNamesEveryMissingDependency(t *testing.T) {
	cfg, deps := refusing(nil), depsOf(partialNode{})
	_, err := New(cfg, deps)
	must.Succeed(t, err)
	cfg.Audit = nil
	deps.Scaler, deps.RuleFinder = nil, nil
	_, err = New(cfg, deps)
	for _, name := range []string{"Audit", "Scaler", "RuleFinder"} {
		if err == nil || !strings.Contains(err.Error(), name+" is nil") {
			t.Errorf("without %s: %v", name, err)
		}
	}
}

func TestProfilesAreServedOnlyIfConfigured(t *testing.T) {
	for pprof, want := range map[bool]int{true: http.StatusOK, false: http.StatusNotImplemented} {
		cfg := refusing(nil)
		cfg.Pprof = pprof
		handler, err := New(cfg, depsOf(partialNode{}))
		must.Succeed(t, err)
		w := httptest.NewRecorder()
		handler.ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/debug/pprof/cmdline", nil))
		if w.Code != want {
			t.Errorf("Pprof %t: status %d, want %d", pprof, w.Code, want)
		}
	}
}
