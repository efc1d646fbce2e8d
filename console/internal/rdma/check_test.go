package rdma

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/internal/fabric"
)

func TestSavedResultsAreMergedAndNeverLookBetterThanTheyAre(t *testing.T) {
	const day = 24 * 3600
	rows := savedRows([]fabric.SavedOnNode{
		{Node: "n1", Verdict: fabric.Pass, Mode: "host", AgeSeconds: 2 * day},
		{Node: "n2", Verdict: fabric.Pass, Mode: "host", AgeSeconds: 2*day + 60},
		{Node: "n3", Verdict: fabric.Pass, Mode: "host", AgeSeconds: 7200, Drift: []string{`mtu was "9000", is "1500"`}},
		{Node: "n4", Verdict: fabric.Pass, Mode: "host", AgeSeconds: 91 * day},
		{Node: "n5", Verdict: fabric.Pass, Mode: "host", AgeSeconds: -day},
		{Node: "n6"},
		{Node: "n7", Error: "the node does not respond"},
		{Node: "n8", Verdict: fabric.Fail, Mode: "cluster"},
	})
	var got []string
	for _, r := range rows {
		got = append(got, fmt.Sprintf("%s|%s|%s|%s", r.Nodes(), r.Verdict.Tone, r.Verdict.Text, r.Age))
	}
	want := []string{
		"n8|bad|FAIL|under an hour", "n3|warning|PASS, out of date|2 hours", "n4|warning|PASS, out of date|91 days",
		"n5|warning|PASS, out of date|unknown", "n6|unknown|Never checked|", "n7|unknown|UNKNOWN|", "n1, n2|good|PASS|2 days",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	if html := render(t, "rdma-check.html", checkPage{Saved: rows}); !strings.Contains(html, "mtu was") || !strings.Contains(html, "older than 90 days") {
		t.Errorf("the page lacks the drift or the age:\n%s", html)
	}
}

func TestAFindingOnManyNodesIsShownOnce(t *testing.T) {
	results := []fabric.Result{{Check: "qos.ecn", Host: "n1", Verdict: fabric.Fail, Accepted: true}, {Check: "port.state", Verdict: fabric.Pass}}
	for i := range 255 {
		results = append(results, fabric.Result{Check: "qos.pfc", Host: fmt.Sprint("n", i), Verdict: fabric.Fail, Read: "off", Fix: "turn <PFC> on"})
	}
	html := render(t, "rdma-check.html", freshPage(&fabric.Report{Verdict: fabric.Fail, Results: results}))
	for text, want := range map[string]int{"turn &lt;PFC&gt; on": 1, "and 251 more": 1, "n254": 1, "Accepted FAIL": 1, ">2 FAIL<": 1, "port.state": 0, "1 check passed": 1} {
		if got := strings.Count(html, text); got != want {
			t.Errorf("%q appears %d times, want %d", text, got, want)
		}
	}
}
