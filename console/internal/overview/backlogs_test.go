package overview

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/console/internal/ui"
)

func TestBacklogPagesShowForeignTextAsTextAndSayWhatIsUnknown(t *testing.T) {
	const foreign, shown = "<img src=x>\u202e", `&lt;img src=x&gt;\u202e`
	b := admin.Backlog{Bucket: "photos", Target: "dr", State: admin.BacklogFailing, Failed: 2, LastError: foreign,
		Walk: &admin.ReplicationWalk{LastKey: foreign}}
	info := testInfo(4, 1)
	info.Backlogs = &admin.BacklogSummary{Targets: []admin.BacklogTotal{b.Total()}}
	api := &adminAPI{answers: map[string]any{"/v1/info": info, "/v1/traffic": http.StatusServiceUnavailable,
		"/v1/backlogs": admin.BacklogList{Backlogs: []admin.Backlog{b}, Unanswered: []admin.UnansweredGroup{{Group: 3}}, Next: "4."},
		"/v1/replication/failures": admin.ReplicationFailures{Bucket: "photos",
			Failures: []admin.ReplicationFailure{{Key: foreign, Error: foreign, Reason: admin.FailureSkipped}}}}}
	site, err := ui.NewSite(Section())
	if err != nil {
		t.Fatal(err)
	}
	for _, tc := range []struct {
		page func(*ui.Call) error
		want []string
	}{
		{show, []string{"2 failed keys", "backlogs are not counted", `href="/console/backlogs"`}},
		{showBacklogs, []string{shown, "group 3 did not answer", "backlogs?after=4.", "backlogs/failed?bucket=photos"}},
		{showFailures, []string{shown, "replication resync photos"}},
	} {
		w := httptest.NewRecorder()
		err := tc.page(api.call(t, w, site, Section()))
		for _, want := range tc.want {
			if html := w.Body.String(); err != nil || !strings.Contains(html, want) || strings.Contains(html, "<img src=x") || strings.Contains(html, "\u202e") {
				t.Fatalf("error %v; want %q and no markup in:\n%s", err, want, html)
			}
		}
	}
}
