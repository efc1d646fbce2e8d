package overview

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/oerr"
)

const gib = 1 << 30

// testInfo is a healthy cluster with profile 2+2. Each drive has 100 GiB, of which 60 are free and 5 of those reserved.
func testInfo(nodes, drivesEach int) *admin.Info {
	info := &admin.Info{Formed: true, Profile: "2+2", PGs: 128, Format: 5, NewestFormat: 5, Time: time.Unix(1e9, 0),
		Health: admin.Health{Status: admin.HealthHealthy, Summary: "everything is up", NextAction: "No action needed."},
		Repair: admin.RepairInfo{Known: true}, Redundancy: &admin.Redundancy{},
		Usable: &admin.UsableSpace{Bytes: 110 * gib, LimitedBy: admin.DriveRef{Drive: 1, Node: "n1"}}}
	for n := uint32(1); n <= uint32(nodes); n++ {
		info.Nodes = append(info.Nodes, admin.NodeInfo{ID: n, Name: fmt.Sprint("n", n), State: admin.StateAlive, Internode: fmt.Sprintf("10.0.0.%d:9002", n)})
		info.S3RDMA = append(info.S3RDMA, admin.S3RDMAInfo{Node: n, State: admin.S3RDMAOff})
		for range drivesEach {
			info.Drives = append(info.Drives, admin.DriveInfo{ID: uint32(len(info.Drives) + 1), Node: n, State: "active", CapacityBytes: 100 * gib, FreeBytes: 60 * gib})
		}
	}
	return info
}

// turnOnRDMA connects all nodes by one rail.
func turnOnRDMA(info *admin.Info) {
	for _, n := range info.Nodes {
		r := admin.RDMAInfo{Node: n.ID, On: true, Rails: []admin.RDMARail{{Rail: "a:1", Up: true}}}
		for _, peer := range info.Nodes {
			if peer.ID != n.ID {
				r.Peers = append(r.Peers, admin.RDMAPeer{Node: peer.ID, Rail: "a:1", Transport: "rdma", State: "ready"})
			}
		}
		info.RDMA = append(info.RDMA, r)
	}
}

func stopNode(info *admin.Info, id uint32) {
	info.Nodes[id-1].State = admin.StateDead
	for i, d := range info.Drives {
		if d.Node == id {
			info.Drives[i].State, info.Drives[i].FreeBytes = admin.StateUnknown, 0
		}
	}
}

// adminAPI answers each path with a value, an HTTP status, or never if it has no entry.
type adminAPI struct {
	answers map[string]any
	denied  string // an action that the viewer lacks

	mu    sync.Mutex
	asked []string
}

func (a *adminAPI) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	a.mu.Lock()
	a.asked = append(a.asked, r.URL.RequestURI())
	a.mu.Unlock()
	answer, ok := a.answers[r.URL.Path]
	if !ok {
		<-r.Context().Done()
		answer = http.StatusServiceUnavailable
	}
	if status, ok := answer.(int); ok {
		w.WriteHeader(status)
		answer = admin.Error{Kind: map[int]oerr.Kind{http.StatusForbidden: oerr.PermissionDenied, http.StatusServiceUnavailable: oerr.Unavailable}[status].String(), Message: "not now"}
	}
	if err := json.NewEncoder(w).Encode(answer); err != nil {
		panic(err)
	}
}

func (a *adminAPI) render(t *testing.T) (string, error) {
	t.Helper()
	site, err := ui.NewSite(Section())
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	err = show(a.call(t, w, site, Section()))
	return w.Body.String(), err
}

func (a *adminAPI) call(t *testing.T, w http.ResponseWriter, site *ui.Site, s ui.Section) *ui.Call {
	t.Helper()
	return &ui.Call{Memory: ui.NewBudget(48<<20).Reserve(context.Background(), ""),
		W: w, R: httptest.NewRequestWithContext(t.Context(), http.MethodGet, s.Path, nil), Site: site, Section: s.Name,
		Backend: &ui.Backend{Admin: a, Region: "us-east-1"},
		Viewer: &ui.Viewer{User: "ann", AccessKey: "key", Secret: "secret", SwapNotice: func(string) string { return "" },
			Can: func(action, _, _ string) bool { return action != a.denied }}}
}

func TestPageShowsWhatItCouldFindOut(t *testing.T) {
	moving := testInfo(4, 1)
	noQuorum := testInfo(4, 1)
	rdma := testInfo(4, 1)
	turnOnRDMA(rdma)
	moving.Moves.ByReason = map[string]int{"drain": 7}
	noQuorum.Moves, noQuorum.Repair.Known = moving.Moves, false
	forming := admin.Info{Expect: 4, Health: admin.Health{Status: admin.HealthForming}}
	healthy, quiet := testInfo(4, 1), testTraffic(3, nil)
	quiet.Nodes = append(quiet.Nodes, admin.NodeTraffic{Node: 3}, admin.NodeTraffic{Node: 4})
	for name, c := range map[string]struct {
		answers          map[string]any
		denied, notAsked string
		took             time.Duration
		want             []string
	}{
		"healthy":         {answers: map[string]any{"/v1/info": healthy, "/v1/traffic": quiet}, notAsked: "/v1/rebalance", want: []string{"Healthy", "No requests"}},
		"without RDMA":    {answers: map[string]any{"/v1/info": healthy, "/v1/traffic": quiet}, notAsked: "/v1/traffic", want: []string{"TCP carries all data"}},
		"with RDMA":       {answers: map[string]any{"/v1/info": rdma, "/v1/traffic": quiet}, notAsked: "/v1/traffic?peers=false", want: []string{"RDMA is ready"}},
		"traffic fails":   {answers: map[string]any{"/v1/info": healthy, "/v1/traffic": 503}, want: []string{"Healthy", "n4", "The traffic is unknown. Not now."}},
		"traffic hangs":   {answers: map[string]any{"/v1/info": healthy}, took: detailTimeout, want: []string{"Healthy", "The traffic is unknown."}},
		"traffic denied":  {answers: map[string]any{"/v1/info": healthy}, denied: "admin:GetTraffic", notAsked: "/v1/traffic?peers=false", want: []string{"Healthy", "admin:GetTraffic"}},
		"info fails":      {answers: map[string]any{"/v1/info": 503, "/v1/traffic": quiet}, want: []string{"<h2>Unknown</h2>", "Not now.", "No requests"}},
		"all hangs":       {took: infoTimeout + detailTimeout, want: []string{"<h2>Unknown</h2>"}},
		"not formed":      {answers: map[string]any{"/v1/info": forming, "/v1/traffic": admin.Traffic{}}, want: []string{"Forming", "no samples yet"}},
		"rebalance hangs": {answers: map[string]any{"/v1/info": moving, "/v1/traffic": quiet}, took: detailTimeout, want: []string{"Progress unknown", "7 to drain"}},
		"no quorum":       {answers: map[string]any{"/v1/info": noQuorum, "/v1/traffic": quiet}, notAsked: "/v1/rebalance", want: []string{"7 to drain"}},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				api, began := &adminAPI{answers: c.answers, denied: c.denied}, time.Now()
				html, err := api.render(t)
				if took := time.Since(began); err != nil || took != c.took || slices.Contains(api.asked, c.notAsked) {
					t.Fatalf("error %v after %v, want %v; asked for %v", err, took, c.took, api.asked)
				}
				// A refresh can only fill in a part that the first page had.
				for _, want := range append(c.want, `data-poll="2"`, `id="problems"`, `id="warnings"`, `id="notices"`, `id="tiles"`,
					`id="moves"`, `id="racks"`, `id="nodes"`, `id="drives"`) {
					if !strings.Contains(html, want) {
						t.Errorf("the page lacks %q", want)
					}
				}
			})
		})
	}
}

func TestRefusedInfoRefusesThePage(t *testing.T) {
	api := &adminAPI{answers: map[string]any{"/v1/info": 403, "/v1/traffic": 403}}
	if html, err := api.render(t); err == nil || ui.StatusOf(err) != http.StatusForbidden || html != "" {
		t.Errorf("got %v and %q", err, html)
	}
}

func TestLargeClusterWithMarkupInItsNamesStaysSmallAndText(t *testing.T) {
	const markup = "<b>\u202e"
	info := testInfo(255, 24)
	var findings []admin.Finding
	for id := range uint32(200) {
		stopNode(info, id+1)
		info.Nodes[id].Name, info.Nodes[id].Rack = fmt.Sprint(markup, id), markup
		findings = append(findings, admin.Finding{Status: admin.HealthDegraded, Text: markup, Causes: []string{markup},
			Steps: []admin.Step{{Text: markup, Command: markup}}})
	}
	info.Health = admin.Health{Status: admin.HealthDegraded, Findings: &findings}
	info.Drives[0].Path, info.Drives[0].Cause = markup, markup
	info.Holds = []admin.MoveHold{{Message: markup}}
	traffic := testTraffic(150, func(i int, s *admin.TrafficSample) { s.Requests = float64(i) })
	traffic.Nodes[0].Name, traffic.Nodes[0].Error = markup, markup
	html, err := (&adminAPI{answers: map[string]any{"/v1/info": info, "/v1/traffic": traffic}}).render(t)
	if err != nil || len(html) > 150<<10 || strings.Contains(html, "<b>") || strings.Contains(html, "\u202e") {
		t.Errorf("error %v; %d bytes; markup at %d and %d", err, len(html), strings.Index(html, "<b>"), strings.Index(html, "\u202e"))
	}
	for _, want := range []string{`data-poll="10"`, "1–20 of 200", "0 of 200 nodes up", "1320 of 1320 drives OK", "to see 100 more", "<th>Rack</th>"} {
		if !strings.Contains(html, want) {
			t.Errorf("the page lacks %q", want)
		}
	}
}

func TestLargeClustersRefreshLessOften(t *testing.T) {
	for _, c := range []struct{ nodes, want int }{{1, 2}, {47, 2}, {64, 4}, {255, 10}} {
		if got := pollSeconds(&admin.Info{Nodes: make([]admin.NodeInfo, c.nodes)}); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
