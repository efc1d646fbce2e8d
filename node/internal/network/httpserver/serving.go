package httpserver

import (
	"errors"
	"net/http"

	"objstore/admin/server"
	"objstore/cluster"
	"objstore/s3"
)

// authorizer decides whether a request of the admin port may perform an action.
type authorizer = func(r *http.Request, action string) (server.Caller, error)

// whileServing extends authorize. Until the cluster serves, it refuses every call that finalizing does not need.
//
// A node without a copy of group 0 does not know the level. It still answers reads, with which the operator finds out why.
func whileServing(health s3.Health, authorize authorizer) authorizer {
	return func(r *http.Request, action string) (server.Caller, error) {
		caller, err := authorize(r, action)
		if err != nil || action == "admin:GetUpgrade" || action == "admin:FinalizeUpgrade" || action == "admin:GetConfig" {
			return caller, err
		}
		err = health.Serving(r.Context())
		if err == nil || (r.Method == http.MethodGet && errors.Is(err, cluster.ErrLevelUnknown)) {
			return caller, nil
		}
		return caller, errors.Unwrap(err)
	}
}
