package httpserver

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"

	"objstore/admin/server"
	"objstore/cluster"
	"objstore/s3"
)

// servingHealth is a node whose cluster does not serve for a reason, unless that is nil.
type servingHealth struct {
	s3.Health
	reason error
}

func (h servingHealth) Serving(context.Context) error {
	if h.reason == nil {
		return nil
	}
	return &s3.Unwell{Err: h.reason}
}

func TestUntilTheClusterServesTheAdminPortOnlyFinalizes(t *testing.T) {
	below, denied := errors.New("below the level"), errors.New("denied")
	for _, c := range []struct {
		method, action       string
		reason, denial, want error
	}{
		{http.MethodPost, "admin:CreateUser", nil, nil, nil},
		{http.MethodPost, "admin:CreateUser", below, nil, below},
		{http.MethodGet, "admin:CreateBackup", below, nil, below},
		{http.MethodGet, "admin:GetUpgrade", below, nil, nil},
		{http.MethodPost, "admin:FinalizeUpgrade", below, nil, nil},
		{http.MethodPost, "admin:FinalizeUpgrade", below, denied, denied},
		{http.MethodGet, "admin:GetInfo", cluster.ErrLevelUnknown, nil, nil},
		{http.MethodPost, "admin:ChangeDrive", cluster.ErrLevelUnknown, nil, cluster.ErrLevelUnknown},
	} {
		authorize := whileServing(servingHealth{reason: c.reason}, func(*http.Request, string) (server.Caller, error) {
			return server.Caller{}, c.denial
		})
		if _, err := authorize(httptest.NewRequest(c.method, "/", nil), c.action); !errors.Is(err, c.want) {
			t.Errorf("%+v: got %v", c, err)
		}
	}
}
