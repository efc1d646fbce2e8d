package rdma

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"objstore/admin/pfccheck"
	"objstore/console/internal/ui"
	"objstore/internal/fabric"
)

const (
	lldpWait    = 35 * time.Second // switches send a frame every 30 s
	maxFindings = 100
)

// checkPage is the data of rdma-check.html. It shows either a fresh result or the saved ones.
type checkPage struct {
	Fresh      *freshCheck
	Saved      []savedRow
	SavedError string
	Findings   limited[finding]
	Truncated  bool
}

type freshCheck struct {
	Verdict   badge
	Taken     time.Time
	Nodes     string // It says how many answered, such as "2 of 5 nodes".
	Passed    int
	Others    []badge // the number of findings of each verdict, worst first
	NeedsRoot string  // what the nodes could not read
}

type badge struct {
	Tone          tone
	Text, Meaning string
}

// savedRow stands for the nodes whose saved results read the same.
type savedRow struct {
	Verdict   badge
	Mode, Age string
	Notes     []string
	Drift     []string
	nodes     []string
}

// Nodes names the row's nodes.
func (r savedRow) Nodes() string { return strings.Join(r.nodes, ", ") }

type finding struct {
	fabric.Finding
	Badge badge
}

// Where names the finding's first places.
func (f finding) Where() string { return listNames(f.Places, len(f.Places)) }

// AllPlaces names all places, or returns "" if Where does.
func (f finding) AllPlaces() string {
	if len(f.Places) <= maxNames {
		return ""
	}
	return strings.Join(f.Places, ", ")
}

func showSavedCheck(c *ui.Call) error {
	var page checkPage
	if saved, err := pfccheck.Saved(c.R.Context(), c.Admin()); err != nil {
		page.SavedError = c.Message(err)
	} else {
		page = checkPage{Saved: savedRows(saved.Nodes), Findings: listFindings(saved.Results), Truncated: saved.Truncated}
	}
	return c.Render("rdma-check.html", "Network check", page)
}

// checker keeps the result of the latest check, so that it has an address to which Back and Reload can
// return. One result for each node bounds the memory. Only the session that ran the check sees it.
type checker struct{ latest atomic.Pointer[ownedResult] }

type ownedResult struct {
	session string // The CSRF token identifies it.
	page    checkPage
}

func (k *checker) show(c *ui.Call) error {
	if c.Query("result") != "" {
		if latest := k.latest.Load(); latest != nil && latest.session == c.Viewer.CSRFToken {
			return c.Render("rdma-check.html", "Network check", latest.page)
		}
		c.Problem = &ui.Error{Status: http.StatusGone, Message: "That result is no longer available. Run the check again."}
	}
	return showSavedCheck(c)
}

func (k *checker) run(c *ui.Call) error {
	var lldp time.Duration
	if c.Field("lldp") != "" {
		lldp = lldpWait
	}
	report, err := pfccheck.Run(c.R.Context(), c.Admin(), lldp)
	if err != nil {
		c.Problem = err
		return showSavedCheck(c)
	}
	k.latest.Store(&ownedResult{c.Viewer.CSRFToken, freshPage(report)})
	return c.Redirect(ui.URL("rdma/check", "result", "latest"), "")
}

func freshPage(r *fabric.Report) checkPage {
	fresh := &freshCheck{Verdict: verdictBadge(r.Verdict), Taken: r.Taken, Nodes: r.Coverage("node")}
	for _, result := range r.Results {
		if result.Verdict == fabric.Pass {
			fresh.Passed++
		}
	}
	counts := map[fabric.Verdict]int{}
	for _, f := range fabric.Findings(r.Results) {
		counts[f.Verdict]++
	}
	for _, v := range slices.Backward(slices.Sorted(maps.Keys(counts))) {
		fresh.Others = append(fresh.Others, badge{Tone: verdictBadge(v).Tone, Text: fmt.Sprint(counts[v], " ", v)})
	}
	var skipped []string
	for _, s := range r.Skipped {
		skipped = append(skipped, s.What)
	}
	slices.Sort(skipped)
	skipped = slices.Compact(skipped)
	fresh.NeedsRoot = listNames(skipped, len(skipped))
	return checkPage{Fresh: fresh, Findings: listFindings(r.Results)}
}

func verdictBadge(v fabric.Verdict) badge {
	switch v {
	case fabric.Pass:
		return badge{good, v.String(), "Every setting that was read is correct."}
	case fabric.Warn:
		return badge{warning, v.String(), "RDMA works, but something costs speed or safety."}
	case fabric.Fail:
		return badge{bad, v.String(), "RDMA will lose packets or will not run."}
	case fabric.Inconclusive:
		return badge{unknown, v.String(), "The load test caused no congestion, so it proves nothing."}
	default:
		return badge{unknown, fabric.Unknown.String(), "Some settings could not be read, so the network is not proven lossless."}
	}
}

func listFindings(results []fabric.Result) limited[finding] {
	var findings []finding
	for _, f := range fabric.Findings(results) {
		b := verdictBadge(f.Verdict)
		if f.Accepted {
			b.Tone, b.Text = unknown, "Accepted "+b.Text
		}
		findings = append(findings, finding{f, b})
	}
	return limit(findings, maxFindings)
}

// savedRows merges nodes with equal results, and puts the worst first.
func savedRows(nodes []fabric.SavedOnNode) []savedRow {
	nodes = slices.Clone(nodes)
	rank := func(n fabric.SavedOnNode) int {
		return int((&fabric.SavedResults{Nodes: []fabric.SavedOnNode{n}}).Verdict())
	}
	slices.SortStableFunc(nodes, func(a, b fabric.SavedOnNode) int { return rank(b) - rank(a) })
	var rows []savedRow
	index := map[string]int{}
	for _, n := range nodes {
		row := newSavedRow(n)
		key := fmt.Sprintf("%#v", row)
		if _, ok := index[key]; !ok {
			index[key], rows = len(rows), append(rows, row)
		}
		rows[index[key]].nodes = append(rows[index[key]].nodes, n.Node)
	}
	return rows
}

func newSavedRow(n fabric.SavedOnNode) savedRow {
	row := savedRow{Verdict: badge{Tone: unknown, Text: "Never checked"}, Drift: n.Drift}
	if n.Error != "" {
		row.Verdict.Text, row.Notes = fabric.Unknown.String(), []string{n.Error}
	}
	if n.Verdict == 0 {
		return row
	}
	row.Verdict = verdictBadge(n.Verdict)
	row.Mode = n.Mode
	row.Age = age(time.Duration(n.AgeSeconds) * time.Second)
	if doubt := n.Doubt(); doubt != "" {
		row.Notes = append(row.Notes, "Run the check again: "+doubt+".")
	}
	if n.Verdict != fabric.Fail && (n.Doubt() != "" || len(n.Drift) > 0) {
		row.Verdict.Tone, row.Verdict.Text = warning, row.Verdict.Text+", out of date"
	}
	return row
}

func age(d time.Duration) string {
	switch {
	case d <= -time.Hour:
		return "unknown"
	case d < time.Hour:
		return "under an hour"
	case d < 24*time.Hour:
		return ui.Plural(int64(d.Hours()), "hour")
	}
	return ui.Plural(int64(d.Hours()/24), "day")
}
