package fabric

import (
	"fmt"
	"testing"
)

func TestMergedResultsAreBoundedAndKeepTheWorst(t *testing.T) {
	var warnings []Result
	for i := range maxMerged {
		warnings = append(warnings, Result{Check: "qos.ecn", Host: fmt.Sprint(i), Verdict: Warn})
	}
	var s SavedResults
	s.Merge(warnings)
	s.Merge(append(warnings, Result{Check: "port.state", Verdict: Pass}))
	if len(s.Results) != maxMerged || s.Truncated {
		t.Fatalf("duplicates and a PASS left %d results, truncated %v", len(s.Results), s.Truncated)
	}
	s.Merge([]Result{{Check: "qos.pfc", Verdict: Fail, Read: "off\x1b[2J"}})
	if len(s.Results) != maxMerged || !s.Truncated || s.Results[0].Read != "off?[2J" {
		t.Errorf("%d results, truncated %v, the first is %+v", len(s.Results), s.Truncated, s.Results[0])
	}
}

func TestASavedPassCountsOnlyIfEveryNodeHasACurrentOne(t *testing.T) {
	for _, tc := range []struct {
		other SavedOnNode
		want  Verdict
	}{
		{SavedOnNode{Verdict: Pass}, Pass},
		{SavedOnNode{Verdict: Warn}, Warn},
		{SavedOnNode{}, Unknown},
		{SavedOnNode{Verdict: Pass, Drift: []string{"mtu"}}, Unknown},
		{SavedOnNode{Verdict: Pass, AgeSeconds: int64(keptOldAge.Seconds()) + 1}, Unknown},
		{SavedOnNode{Verdict: Fail, Drift: []string{"mtu"}}, Fail},
	} {
		if got := (&SavedResults{Nodes: []SavedOnNode{{Verdict: Pass}, tc.other}}).Verdict(); got != tc.want {
			t.Errorf("with %+v, the verdict is %s, want %s", tc.other, got, tc.want)
		}
	}
}
