package rdma

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/console/internal/ui"
)

// answers is what the admin API returns.
type answers struct {
	info    admin.Info
	traffic admin.Traffic
}

// idleCluster returns n nodes with two rails and a client port each, all working.
func idleCluster(n int) *answers {
	a := &answers{}
	for id := uint32(1); int(id) <= n; id++ {
		r := admin.RDMAInfo{Node: id, On: true, MinSize: 1 << 20, Fallback: "allow", Rails: []admin.RDMARail{{Rail: "a:1", Up: true}, {Rail: "b:1", Up: true}}}
		for peer := uint32(1); int(peer) <= n; peer++ {
			for _, rail := range r.Rails {
				if peer != id {
					r.Peers = append(r.Peers, admin.RDMAPeer{Node: peer, Rail: rail.Rail, Transport: "rdma", State: "ready"})
				}
			}
		}
		a.info.Nodes = append(a.info.Nodes, admin.NodeInfo{ID: id, Name: fmt.Sprint("n", id), State: admin.StateAlive})
		a.info.RDMA = append(a.info.RDMA, r)
		a.info.S3RDMA = append(a.info.S3RDMA, admin.S3RDMAInfo{Node: id, State: admin.S3RDMAServing, Ports: []admin.S3RDMAPort{{Name: "a:1", Up: true}}})
		a.traffic.Nodes = append(a.traffic.Nodes, admin.NodeTraffic{Node: id})
	}
	return a
}

func (a *answers) page(rows, columns string) transportPage {
	return newTransportPage(joinNodes(a.info, a.traffic), rows, columns)
}

// move sets the traffic of both hops on n1.
func (a *answers) move(rdma, other admin.Flow) {
	n := &a.traffic.Nodes[0]
	n.Peers = []admin.PeerTraffic{{Node: 2, RDMA: rdma, TCP: other}}
	n.ClientRDMA = rdma
	n.ClientHTTP = other
}

func (a *answers) breakPath(from int, to uint32, state, why string) {
	for i, p := range a.info.RDMA[from-1].Peers {
		if p.Node == to {
			a.info.RDMA[from-1].Peers[i] = admin.RDMAPeer{Node: to, Rail: p.Rail, Transport: "tcp", State: state, Why: why}
		}
	}
}

func (a *answers) allS3(s admin.S3RDMAInfo) {
	for i := range a.info.S3RDMA {
		s.Node = uint32(i + 1)
		a.info.S3RDMA[i] = s
	}
}

func (a *answers) killLast() {
	last := len(a.info.Nodes) - 1
	a.info.Nodes[last].State, a.traffic.Nodes[last].Error = admin.StateDead, "no answer"
	a.info.RDMA, a.info.S3RDMA = a.info.RDMA[:last], a.info.S3RDMA[:last]
}

func moving(n uint64) admin.Flow { return admin.Flow{TotalBytes: 10 * n, BytesPerSecond: float64(n)} }

func counted(reason string, total, recent uint64) []admin.ReasonCount {
	return []admin.ReasonCount{{Reason: reason, Total: total, Recent: recent}}
}

type verdictCase struct {
	name   string
	change func(*answers)
	tone   tone
	want   []string
}

func checkVerdicts(t *testing.T, hop int, cases []verdictCase) {
	t.Helper()
	for _, tc := range cases {
		t.Run(tc.name, func(t *testing.T) {
			a := idleCluster(3)
			tc.change(a)
			v := a.page("", "").Verdicts[hop]
			text := fmt.Sprint(v.Headline, "|", v.Meaning, "|", v.Detail, "|", v.Fix, "|", v.Shares)
			if v.Tone != tc.tone || slices.ContainsFunc(tc.want, func(s string) bool { return !strings.Contains(text, s) }) {
				t.Errorf("got %s: %s\nwant %s with %q", v.Tone, text, tc.tone, tc.want)
			}
		})
	}
}

func TestTheVerdictBetweenNodesGivesTheFirstReason(t *testing.T) {
	checkVerdicts(t, 0, []verdictCase{
		{"idle", func(*answers) {}, normal, []string{"no traffic yet"}},
		{"working", func(a *answers) { a.move(moving(900), moving(100)) }, good, []string{"RDMA carries the data", "90%"}},
		{"small shards", func(a *answers) { a.move(admin.Flow{}, moving(100)) }, normal, []string{"This is normal", "`OBJ_RDMA_MIN_SIZE` (1.0 MiB)", " 0%"}},
		{"one node", func(a *answers) { *a = *idleCluster(1) }, normal, []string{"one node"}},
		{"off", func(a *answers) { a.info.RDMA = nil }, normal, []string{"TCP carries the data", "`OBJ_RDMA_INTERNODE=on`"}},
		{"off without adapters", func(a *answers) {
			a.info.RDMA = nil
			a.allS3(admin.S3RDMAInfo{State: admin.S3RDMADeclining, Reason: "no device"})
		}, normal, []string{"no usable RDMA adapter on n1, n2 and n3"}},
		{"off on one node", func(a *answers) { a.info.RDMA = a.info.RDMA[:2] }, warning, []string{"4 of 6 paths", "off on n3"}},
		{"one rail down", func(a *answers) { a.info.RDMA[1].Rails[1] = admin.RDMARail{Rail: "b:1", State: "no link"} }, warning, []string{"fewer rails", "n2 (b:1)", "no link"}},
		{"a rail without a partner", func(a *answers) {
			a.info.RDMA[1].Rails = a.info.RDMA[1].Rails[:1]
			a.info.RDMA[0].Peers[1].Transport, a.info.RDMA[0].Peers[1].State = "tcp", "peer"
		}, normal, []string{"no traffic yet"}},
		{"one path down", func(a *answers) { a.breakPath(1, 3, "circuit_open", "retries exceeded") }, warning, []string{"1 of 6 paths", "n1\u00a0→\u00a0n3", "three times", "retries exceeded"}},
		{"no path yet", func(a *answers) { a.info.RDMA[0].Peers = nil }, warning, []string{"2 of 6 paths", "not ready"}},
		{"all paths down", func(a *answers) {
			for i := range a.info.RDMA {
				a.info.RDMA[i].Rails = []admin.RDMARail{{Rail: "a:1"}}
			}
		}, bad, []string{"RDMA is down, and TCP"}},
		{"no fallback allowed", func(a *answers) {
			a.breakPath(1, 3, "circuit_open", "")
			a.info.RDMA[0].Fallback = "require"
		}, bad, []string{"are failing", "OBJ_RDMA_FALLBACK=require"}},
		{"recent fallbacks", func(a *answers) {
			a.move(moving(900), moving(100))
			a.traffic.Nodes[0].Fallbacks, a.traffic.Nodes[1].Fallbacks = counted("unregistered", 9, 2), counted("unregistered", 5, 5)
		}, warning, []string{"7 shards", "OBJ_RDMA_POOL_BYTES"}},
		{"recent fallbacks that were forbidden", func(a *answers) {
			a.info.RDMA[0].Fallback, a.traffic.Nodes[0].Fallbacks = "require", counted("stalled", 2, 2)
		}, warning, []string{"transfers failed", "forbids TCP"}},
		{"cancelled transfers", func(a *answers) {
			a.move(moving(900), admin.Flow{})
			a.traffic.Nodes[0].Fallbacks = counted("ended", 9, 9)
		}, good, []string{"100%"}},
		{"old fallbacks are not small shards", func(a *answers) {
			a.move(admin.Flow{}, admin.Flow{TotalBytes: 100})
			a.traffic.Nodes[0].Fallbacks = counted("no_rail", 9, 0)
		}, normal, []string{"Earlier, shards fell back"}},
		{"traffic unknown", func(a *answers) { a.traffic = admin.Traffic{} }, unknown, []string{"traffic is unknown", "|[]"}},
		{"a dead node", func(a *answers) {
			a.move(moving(900), moving(1))
			a.killLast()
		}, unknown, []string{"The state of n3 is unknown", ">99%"}},
		{"a dead node's paths", func(a *answers) { a.killLast() }, normal, []string{"All known paths"}},
		{"an older node", func(a *answers) {
			a.move(moving(9), moving(1))
			a.traffic.Nodes[2].Error = "too old"
		}, unknown, []string{"traffic of n3 is unknown"}},
		{"all others dead", func(a *answers) {
			*a = *idleCluster(2)
			a.killLast()
		}, unknown, []string{"No other node responds"}},
	})
}

func TestTheVerdictForClientsGivesTheFirstReason(t *testing.T) {
	failed := admin.S3RDMAPort{Name: "a:1", Link: &admin.S3RDMALink{SelfTests: []admin.S3RDMASelfTest{{Result: admin.SelfTestFailed, Reason: "wrong bytes"}}}}
	checkVerdicts(t, 1, []verdictCase{
		{"idle", func(*answers) {}, normal, []string{"no traffic yet"}},
		{"working", func(a *answers) { a.move(moving(3), moving(1)) }, good, []string{"RDMA carries the data", "75%"}},
		{"HTTP clients", func(a *answers) { a.move(moving(1), moving(999)) }, normal, []string{"mostly use HTTP", "<1%"}},
		{"off", func(a *answers) { a.allS3(admin.S3RDMAInfo{State: admin.S3RDMAOff}) }, normal, []string{"HTTP carries the data", "`OBJ_S3_RDMA=auto`"}},
		{"off but wanted", func(a *answers) {
			a.allS3(admin.S3RDMAInfo{State: admin.S3RDMAOff})
			a.traffic.Nodes[0].Declines = counted("off", 1, 1)
		}, warning, []string{"declined with `off`"}},
		{"one node without an adapter", func(a *answers) {
			a.info.S3RDMA[1] = admin.S3RDMAInfo{Node: 2, State: admin.S3RDMADeclining, Reason: "no device"}
		}, normal, []string{"2 of 3 nodes", "adapter on n2", "no device"}},
		{"failures on the nodes that serve", func(a *answers) {
			a.info.S3RDMA[1].State = admin.S3RDMAOff
			a.info.S3RDMA[1].Ports = nil
			a.traffic.Nodes[0].Failures = counted("mtu", 3, 2)
		}, warning, []string{"transfers failed", "MTUs differ"}},
		{"starting", func(a *answers) { a.info.S3RDMA[1] = admin.S3RDMAInfo{Node: 2, State: admin.S3RDMADeclining} }, warning, []string{"yet on n2"}},
		{"self-test", func(a *answers) {
			a.allS3(admin.S3RDMAInfo{State: admin.S3RDMADeclining, Ports: []admin.S3RDMAPort{failed}})
		}, bad, []string{"RDMA is down", "self-test failed", "a:1: wrong bytes"}},
		{"second port down", func(a *answers) {
			a.info.S3RDMA[0].Ports = append(a.info.S3RDMA[0].Ports, admin.S3RDMAPort{Name: "b:1", Reason: "no link"})
		}, warning, []string{"A port is down", "b:1: no link"}},
		{"declines", func(a *answers) { a.traffic.Nodes[0].Declines = counted("window", 3, 1) }, warning, []string{"1 request ", "larger buffer"}},
		{"failures", func(a *answers) { a.traffic.Nodes[0].Failures = counted("mtu", 3, 2) }, warning, []string{"2 transfers", "MTUs differ"}},
		{"a newer node's reason", func(a *answers) { a.traffic.Nodes[0].Declines = counted("new", 1, 1) }, warning, []string{"does not know the reason `new`"}},
		{"an older node", func(a *answers) {
			a.move(moving(9), moving(1))
			a.traffic.Nodes[2].Error = "too old"
		}, unknown, []string{"traffic of n3 is unknown"}},
		{"older nodes", func(a *answers) { a.info.S3RDMA = nil }, unknown, []string{"No node reports"}},
		{"a dead node", func(a *answers) {
			a.move(moving(3), moving(1))
			a.killLast()
		}, unknown, []string{"n3 is unknown"}},
	})
}

func TestANodeWithoutTrafficStillShowsItsFallbacks(t *testing.T) {
	a := idleCluster(2)
	a.traffic.Nodes[0].Fallbacks, a.traffic.Nodes[1].Error = counted("stalled", 4, 1), "too old"
	a.info.RDMA[0].Fallbacks, a.info.RDMA[1].Fallbacks = map[string]uint64{"stalled": 4}, map[string]uint64{"stalled": 3}
	page := a.page("", "")
	if e := page.Events; len(e) != 1 || e[0].Total != 7 || e[0].Recent != 1 || !e[0].RecentUnknown || e[0].Nodes() != "n1 and n2" {
		t.Errorf("got %+v", e)
	}
	if rows := page.Matrix.Rows; rows[0].Cells[1].Rate != "idle" || rows[1].Cells[0].Rate != "" || !strings.Contains(page.TrafficError, "n2 (too old)") {
		t.Errorf("unknown traffic is shown as %+v, with the note %q", rows, page.TrafficError)
	}
}

// render returns a page's HTML.
func render(t *testing.T, file string, data any) string {
	t.Helper()
	site, err := ui.NewSite(Section())
	if err != nil {
		t.Fatal(err)
	}
	w := httptest.NewRecorder()
	call := &ui.Call{Memory: ui.NewBudget(48<<20).Reserve(context.Background(), ""),
		W: w, R: httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/", nil), Site: site, Backend: &ui.Backend{}, Section: "rdma",
		Viewer: &ui.Viewer{User: "root", Can: func(_, _, _ string) bool { return true }, SwapNotice: func(string) string { return "" }}}
	if err := call.Render(file, "RDMA", data); err != nil {
		t.Fatal(err)
	}
	return w.Body.String()
}

func TestALargeClusterIsShownInBlocksThatLeadToTheFault(t *testing.T) {
	a := idleCluster(255)
	a.breakPath(40, 255, "circuit_open", "retries exceeded")
	a.info.RDMA[200].Rails[0].Up = false
	slices.Reverse(a.info.Nodes)
	a.move(moving(3<<30), moving(1<<28))
	page := a.page("", "")
	block := page.Matrix.Rows[2].Cells[15]
	if len(page.Matrix.Rows) != 16 || block.State != pathTCP || block.Note != "1 of 240" || !strings.Contains(block.Link, "columns=15&rows=2") {
		t.Errorf("%d rows; the block with the fault is %+v", len(page.Matrix.Rows), block)
	}
	if first := page.Ports.Items[0]; first.Node != "n201" || first.State != "Down" || page.Ports.More == 0 {
		t.Errorf("the first port is %+v, and %d are left out", first, page.Ports.More)
	}
	if size := len(render(t, "rdma.html", page)); size > 150<<10 {
		t.Errorf("the page has %d bytes", size)
	}
	zoom := a.page("2", "15").Matrix
	if row := zoom.Rows[7]; row.Name != "n40" || zoom.Columns[14] != "n255" || row.Cells[14].State != pathTCP || row.Cells[13].State != pathRDMA {
		t.Errorf("the block's row is %+v", row)
	}
	for _, block := range []string{"-1", "9", "x"} {
		if m := idleCluster(17).page(block, "0").Matrix; m.Zoomed || len(m.Rows) != 9 {
			t.Errorf("block %s of 9 shows %d rows", block, len(m.Rows))
		}
	}
}

func TestEmulatedDevicesAreMarked(t *testing.T) {
	for name, change := range map[string]func(*answers){
		"hardware":  func(*answers) {},
		"emulator":  func(a *answers) { a.info.Nodes[1].EmulatedRDMA = true },
		"Soft-RoCE": func(a *answers) { a.info.RDMA[1].Rails[0].Soft, a.info.S3RDMA[1].Ports[0].Soft = true, true },
	} {
		a := idleCluster(2)
		change(a)
		html := render(t, "rdma.html", a.page("", ""))
		for text, want := range map[string]int{"Emulated device": 2, "not RDMA speed": 1} {
			if name == "hardware" {
				want = 0
			}
			if got := strings.Count(html, text); got != want {
				t.Errorf("%s: %q appears %d times, want %d", name, text, got, want)
			}
		}
	}
}

func TestNamesAndReasonsFromNodesStayText(t *testing.T) {
	const text = "\"><script>\u202e"
	a := idleCluster(2)
	a.info.Nodes[0].Name = text
	a.info.RDMA[0].Fabric = []string{text}
	a.traffic.Nodes[0].Declines = counted(text, 1, 1)
	a.info.RDMA[0].Rails[0] = admin.RDMARail{Rail: text, State: text}
	if html := render(t, "rdma.html", a.page("", "")); strings.Contains(html, "<script>") || strings.Contains(html, "\u202e") {
		t.Errorf("the page contains the raw text:\n%s", html)
	}
}
