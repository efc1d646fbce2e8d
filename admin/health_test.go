package admin

import (
	"fmt"
	"testing"
)

func TestWarningsAndAdviceComeFromTheFindings(t *testing.T) {
	info := Info{Health: Health{Status: HealthDegraded, Findings: &[]Finding{
		{Kind: KindNodeDown, Steps: []Step{{Text: "Start it."}, {Text: "It is rebuilt", Command: "watch", Rebuild: true}}},
		{Kind: KindReplicaStopped, Causes: []string{"bad hash"}},
		{Kind: KindNearlyFull, Status: HealthHealthy, Text: "nearly full"},
		{Kind: KindLayout, Status: HealthHealthy, Text: "paused", Steps: []Step{{Text: "Run", Command: "resume"}}},
	}}}
	const want = "[bad hash] [nearly full] [paused. Run: resume] It is rebuilt: watch\n"
	if got := fmt.Sprintln(info.ReplicaWarnings(), info.SpaceWarnings(), info.LayoutWarnings(), info.RebuildAdvice()); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if info.Assess() != info.Health {
		t.Errorf("Assess changed the node's verdict: %+v", info.Assess())
	}
}
