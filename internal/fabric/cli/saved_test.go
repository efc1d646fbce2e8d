package cli

import (
	"context"
	"errors"
	"strings"
	"testing"

	"objstore/internal/fabric"
	"objstore/internal/oerr"
)

func TestSavedPrintsTheFindingsAndExitsWithTheVerdict(t *testing.T) {
	saved := func(_ context.Context, _, dir string) (*fabric.SavedResults, error) {
		if dir == "denied" {
			return nil, oerr.Errorf("test", oerr.PermissionDenied, "not allowed")
		}
		return &fabric.SavedResults{
			Nodes:   []fabric.SavedOnNode{{Node: "n1", Verdict: fabric.Fail, Mode: "host"}, {Node: "n2"}},
			Results: []fabric.Result{{Check: "qos.pfc", Host: "h1", Verdict: fabric.Fail, Fix: "turn PFC on"}},
		}, nil
	}
	for _, tc := range []struct {
		args   string
		status int
		want   string
	}{
		{"saved --dir d", 2, "turn PFC on"},
		{"saved --endpoint h1", 2, "n2: no saved result"},
		{"saved --dir d --json", 2, `"verdict": "FAIL"`},
		{"saved --dir denied", StatusUsage, "not allowed"},
		{"saved", StatusUsage, "either --endpoint or --dir"},
		{"saved --dir d --endpoint h1", StatusUsage, "either --endpoint or --dir"},
	} {
		var out strings.Builder
		c := New(Env{Out: &out, Saved: saved})
		c.SetArgs(strings.Fields(tc.args))
		err := c.ExecuteContext(t.Context())
		if status, ok := errors.AsType[*Status](err); !ok || status.Code != tc.status || !strings.Contains(out.String()+err.Error(), tc.want) {
			t.Errorf("%s: got %#v and %q, want status %d and %q", tc.args, err, &out, tc.status, tc.want)
		}
	}
}
