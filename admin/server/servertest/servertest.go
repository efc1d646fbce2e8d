// Package servertest runs the real admin API on top of the few parts of a node that a test fakes.
package servertest

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"net/http"
	"reflect"
	"slices"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/admin/server"
	"objstore/iam/audit"
	"objstore/iam/policy"
	"objstore/internal/config"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// Node has every method of server.Deps. A fake embeds it, and defines the methods that its test
// calls. The others panic, apart from three that many routes call on the side.
type Node struct{ server.Deps }

// NodeNames knows no names.
func (Node) NodeNames() ident.NodeNames { return nil }

// UserID finds no user.
func (Node) UserID(context.Context, string) (string, error) {
	return "", oerr.Errorf("servertest", oerr.Unavailable, "the test has no rules")
}

// RulesOf reports that the rules are unknown.
func (Node) RulesOf(context.Context, string) admin.UserRules { return admin.UserRules{} }

// Handler returns the admin API. Each field of server.Deps is the first of the parts that fits it.
// What cfg leaves out gets a default: everybody is root, and nothing is audited.
func Handler(t testing.TB, cfg server.Config, parts ...any) http.Handler {
	t.Helper()
	if cfg.Authorize == nil {
		cfg.Authorize = AsRoot
	}
	if cfg.Audit == nil {
		cfg.Audit = func(audit.Event) {}
	}
	if cfg.Metrics == nil {
		cfg.Metrics = prometheus.NewRegistry()
	}
	if cfg.Settings == nil {
		cfg.Settings = config.Default()
	}
	parts = append(slices.Clip(parts), Node{})
	var deps server.Deps
	for field, value := range reflect.ValueOf(&deps).Elem().Fields() {
		i := slices.IndexFunc(parts, func(part any) bool { return reflect.TypeOf(part).Implements(field.Type) })
		value.Set(reflect.ValueOf(parts[i]))
	}
	handler, err := server.New(cfg, deps)
	if err != nil {
		t.Fatal(err)
	}
	return handler
}

// AsRoot is a server.Config.Authorize that takes every request for root's, and believes the hash of its body.
func AsRoot(r *http.Request, _ string) (server.Caller, error) {
	caller := server.Caller{User: "root", Root: true, Permit: Permit{}}
	if sum, err := hex.DecodeString(r.Header.Get("X-Amz-Content-Sha256")); err == nil && len(sum) == sha256.Size {
		caller.BodySHA256 = [sha256.Size]byte(sum)
	}
	return caller, nil
}

// Permit is a server.Permit that allows everything.
type Permit struct{}

// Revoked returns nil.
func (Permit) Revoked() error { return nil }

// AuthorizeCreation returns nil.
func (Permit) AuthorizeCreation(string, string) error { return nil }

// MayList returns true.
func (Permit) MayList(string, ident.ID, string, *policy.Budget) bool { return true }
