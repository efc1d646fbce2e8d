package buckets

import (
	"net/http"
	"slices"
	"testing"

	"objstore/console/internal/ui"
)

func TestDeletingContinuesAfterARefusalAndStopsAfterAServerError(t *testing.T) {
	var sent []string
	targets := []entry{{Key: "locked"}, {Key: "plain"}, {Key: "marker", Version: "1"}, {Key: "timeout"}, {Key: "later"}}
	report := deleteEach(targets, error.Error, func(e *entry) (http.Header, error) {
		sent = append(sent, e.Key)
		switch e.Key {
		case "locked":
			return nil, &ui.Error{Status: http.StatusForbidden, Message: "Locked."}
		case "timeout":
			return nil, &ui.Error{Status: http.StatusServiceUnavailable, Message: "No leader."}
		case "marker":
			return http.Header{"X-Amz-Delete-Marker": {"true"}}, nil
		}
		return http.Header{}, nil
	})
	want := []deleteFailure{{"locked", "", "Locked."}, {"timeout", "", "The delete may still take effect. No leader."},
		{"later", "", "Not attempted, because the cluster did not answer."}}
	if !slices.Equal(report.Failures, want) || slices.Contains(sent, "later") || report.status != http.StatusForbidden {
		t.Errorf("sent %q and reported %+v", sent, report)
	}
	if got := report.Summary(); got != "Permanently deleted 1 object. Removed 1 delete marker." {
		t.Errorf("the summary is %q", got)
	}
}

func TestASelectionIsBoundedByAPage(t *testing.T) {
	for n, valid := range map[int]bool{0: false, 1: true, pageSize: true, pageSize + 1: false} {
		if _, err := parseTargets(slices.Repeat([]string{":key"}, n)); (err == nil) != valid {
			t.Errorf("%d targets: %v", n, err)
		}
	}
}
