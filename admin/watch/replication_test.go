package watch

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/internal/oerr"
)

func TestAWaitForReplicationEndsOnlyWithAVerdict(t *testing.T) {
	type progress = admin.ReplicationProgress
	down, stopping := oerr.Errorf("", oerr.Unavailable, "no leader"), oerr.Errorf("", oerr.Closed, "stopping")
	replaced := oerr.Errorf("", oerr.Conflict, "replaced")
	behind, arrived := progress{Remaining: 5}, progress{Arrived: true, Attempted: true, Confirmed: true}
	refused := func(keys uint64) progress { return progress{Attempted: true, Confirmed: true, Retrying: keys} }
	for name, tc := range map[string]struct {
		answers []any // each lasts a little less than refusedLimit, and the last one for ever
		want    error
		text    string
	}{
		"elections":            {[]any{down, behind, stopping, behind, down, arrived}, nil, "waiting for 5 changes"},
		"an outage":            {[]any{behind, down}, down, "unknown what has arrived"},
		"a replaced rule":      {[]any{behind, replaced, arrived}, replaced, ""},
		"a pause":              {[]any{progress{Backlog: admin.Backlog{PausedBy: admin.PausedByRecovery}}}, ErrPaused, "disaster recovery"},
		"a conflict":           {[]any{progress{Attempted: true, Confirmed: true, Blocked: 2}, arrived}, ErrBlocked, "except for 2 keys"},
		"a conflict in a walk": {[]any{progress{Blocked: 2}, arrived}, nil, ""},
		"retries that succeed": {[]any{behind, behind, refused(3), refused(2), refused(1), arrived}, nil, "3 failed keys"},
		"retries that fail":    {[]any{refused(1)}, ErrBlocked, "replication failed"},
		"no confirmation":      {[]any{behind, progress{Arrived: true, Attempted: true}}, errUnconfirmed, "does not confirm"},
		"a silent destination": {[]any{progress{Backlog: admin.Backlog{FailingSeconds: 1, LastError: "no key"}}, arrived},
			nil, "waiting for the destination; failing: no key"},
		"a dead destination": {[]any{progress{Remaining: 1, Backlog: admin.Backlog{FailingSeconds: 9, LastError: "no\nroute"}}},
			ErrTimeout, `Failing for 9s: no\u000aroute`},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			began, given := time.Now(), ""
			_, err := Replication{Timeout: time.Hour, Display: NewDisplay(&out, "", false), Progress: func(_ context.Context, mark string) (progress, error) {
				if mark != given {
					t.Fatalf("%s: asked about mark %q, want %q", name, mark, given)
				}
				answer := tc.answers[min(int(time.Since(began)/(refusedLimit-5*time.Second)), len(tc.answers)-1)]
				if err, ok := answer.(error); ok {
					return progress{}, err
				}
				p := answer.(progress)
				p.Mark, given = "m", "m"
				return p, nil
			}}.Run(t.Context())
			if err != nil {
				out.WriteString(err.Error())
			}
			if !errors.Is(err, tc.want) || !strings.Contains(out.String(), tc.text) {
				t.Errorf("%s: got %v, want %v and %q in:\n%s", name, err, tc.want, tc.text, &out)
			}
		})
	}
}
