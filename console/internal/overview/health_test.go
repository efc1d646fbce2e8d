package overview

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
)

func withFindings(status admin.HealthStatus, all ...admin.Finding) *admin.Info {
	info := testInfo(4, 1)
	info.Health = admin.Health{Status: status, Summary: "all is well", Findings: &all}
	return info
}

func TestEachFindingIsPrintedOnce(t *testing.T) {
	const down, cause, command, hold = "ode n2 is down", "onnection refused", "objstore admin node drain 'a, b'", "o spare node"
	info := withFindings(admin.HealthDegraded,
		admin.Finding{Status: admin.HealthDegraded, Text: "n" + down, Causes: []string{"c" + cause},
			Steps: []admin.Step{{Text: "N" + hold + "."}, {Text: "If it is lost, drain it", Command: command}}},
		admin.Finding{Kind: admin.KindRDMA, Status: admin.HealthDegraded, Text: "a rail is down"},
		admin.Finding{Status: admin.HealthHealthy, Text: "drive 3 is nearly full"})
	// The API repeats the findings in these fields for older clients.
	info.Health.Summary, info.Health.NextAction = "n"+down, command
	info.Warnings, info.Holds = []string{"c" + cause, "drive 3 is nearly full"}, []admin.MoveHold{{Message: "n" + hold}}
	info.NewestFormat, info.RDMA = 6, []admin.RDMAInfo{{Node: 2, Fabric: []string{"never checked"}}}
	page, err := (&adminAPI{answers: map[string]any{"/v1/info": info, "/v1/traffic": 503}}).render(t)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{down, cause, hold, "node drain", "rive 3 is nearly full", "2 problems.", "format level 5 of 6",
		"RDMA on node n2: never checked", `<code id="problems-0-1">objstore admin node drain &#39;a, b&#39;</code>`,
		`A rail is down. <a href="/console/rdma">`} {
		if n := strings.Count(page, want); n != 1 {
			t.Errorf("%q is on the page %d times", want, n)
		}
	}
}

func TestTheHeadlineIsTheNodesVerdict(t *testing.T) {
	notice := admin.Finding{Status: admin.HealthHealthy, Text: "balancing is paused"}
	for want, info := range map[string]*admin.Info{
		"good Healthy All is well.": withFindings(admin.HealthHealthy, notice),
		"bad Critical 1 problem.":   withFindings(admin.HealthCritical, admin.Finding{Status: admin.HealthCritical}, notice),
		"unknown Odd All is well.":  withFindings("odd"),
	} {
		if h := newHealth(info); fmt.Sprint(h.Tone, " ", h.Status, " ", h.Summary) != want {
			t.Errorf("got %+v, want %s", h, want)
		}
	}
}

func TestAHealthyClustersWarningsStandOut(t *testing.T) {
	all := []admin.Finding{{Kind: admin.KindLayout, Status: admin.HealthHealthy, Text: "drive 3 is a standby"}}
	for i := range shownWarnings {
		all = append(all, admin.Finding{Kind: "of_a_later_release", Status: admin.HealthHealthy, Text: fmt.Sprint("certificate ", i, " expires")})
	}
	for warnings, info := range map[int]*admin.Info{0: withFindings(admin.HealthHealthy, all[0]), 8: withFindings(admin.HealthHealthy, all...)} {
		page, err := (&adminAPI{answers: map[string]any{"/v1/info": info, "/v1/traffic": 503}}).render(t)
		if err != nil {
			t.Fatal(err)
		}
		badge := strings.Contains(page, `<h2>Healthy</h2><span class="badge warning">8 warnings</span>`)
		shown := strings.Contains(page, `id="warnings" class="advice" data-live>`)
		if badge != (warnings > 0) || shown != badge || strings.Count(page, `class="finding warning"`) != warnings ||
			strings.Contains(page, "more-warnings") || strings.Count(page, `class="finding good"`) != 1 {
			t.Errorf("with %d warnings:\n%s", warnings, page)
		}
	}
}

func TestACriticalFindingIsNeverFolded(t *testing.T) {
	all := slices.Repeat([]admin.Finding{{Status: admin.HealthDegraded}}, maxFindings+5)
	got := newHealth(withFindings(admin.HealthCritical, append(all, admin.Finding{Status: admin.HealthCritical})...)).Problems
	if len(got.Shown) != shownFindings+1 || got.Shown[shownFindings].Tone != bad || got.Omitted != 5 {
		t.Errorf("%d are shown, %d folded and %d omitted", len(got.Shown), len(got.Folded), got.Omitted)
	}
}
