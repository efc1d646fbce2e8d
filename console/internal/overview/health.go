package overview

import (
	"cmp"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"objstore/admin"
	"objstore/console/internal/ui"
	"objstore/internal/ident"
)

const (
	shownFindings = 4 // of each list; the others are folded, unless they are critical
	shownWarnings = 8 // nothing else on the page hints at them
	maxFindings   = 100
	maxCauses     = 3 // of one finding
)

// health is the card at the top of the page. It prints the node's findings, and judges nothing itself.
type health struct {
	Tone, Status, Summary string
	Problems, Notices     findings
	Warnings              findings // they leave the cluster healthy, but will break something later
	Survives              []string
}

// findings is one list of the card.
type findings struct {
	ID, Title     string
	Shown, Folded []finding
	Omitted       int // beyond maxFindings
	room          int // in Shown
}

// finding is an admin.Finding, ready to print.
type finding struct {
	Tone, Text string
	Causes     []string
	Steps      []step
	RDMA       bool // the RDMA page has the details
}

// step is an admin.Step. ID names the element with its command.
type step struct{ Text, Command, ID string }

func toneOf(status admin.HealthStatus) string {
	tones := map[admin.HealthStatus]string{admin.HealthHealthy: good, admin.HealthForming: neutral,
		admin.HealthDegraded: warning, admin.HealthCritical: bad}
	return cmp.Or(tones[status], unknown)
}

func newHealth(info *admin.Info) health {
	state := info.Assess()
	h := emptyHealth(toneOf(state.Status), capitalize(string(state.Status)), sentence(state.Summary))
	h.Survives = info.Survives
	for _, f := range state.All() {
		switch {
		case !f.Notice():
			h.Problems.add(f, toneOf(f.Status))
		case isIntended(f.Kind):
			h.Notices.add(f, good)
		default: // also a kind that only a newer node knows
			h.Warnings.add(f, warning)
		}
	}
	for _, f := range otherNotices(info) {
		h.Notices.add(f, good)
	}
	if n := h.Problems.Count(); n > 0 { // the summary would repeat them
		h.Summary = ui.Plural(int64(n), "problem") + "."
	}
	return h
}

// isIntended reports whether a notice describes the result of an operator's decision, or work that ends by itself.
func isIntended(kind admin.FindingKind) bool {
	return kind == admin.KindLayout || kind == admin.KindRetiring || kind == admin.KindUnneeded
}

func emptyHealth(tone, status, summary string) health {
	return health{Tone: tone, Status: status, Summary: summary,
		Problems: findings{ID: "problems", Title: "Problems", room: shownFindings},
		Warnings: findings{ID: "warnings", Title: "Warnings", room: shownWarnings},
		Notices:  findings{ID: "notices", Title: "Notices", room: shownFindings}}
}

func unreadableHealth(problem string) health {
	h := emptyHealth(unknown, "Unknown", "This node cannot report the cluster's state.")
	h.Problems.add(admin.Finding{Status: admin.HealthUnknown, Text: problem,
		Steps: []admin.Step{{Text: "Check this node's log, or open the console of another node."}}}, unknown)
	return h
}

// otherNotices returns what Info has in other fields than its findings.
func otherNotices(info *admin.Info) (all []admin.Finding) {
	if info.Format != 0 && info.Format < info.NewestFormat {
		all = append(all, admin.Finding{Status: admin.HealthHealthy,
			Text:  fmt.Sprintf("an upgrade is open: the cluster is at format level %d of %d", info.Format, info.NewestFormat),
			Steps: []admin.Step{{Text: "To see the next step", Command: "objstore admin upgrade status"}}})
	}
	names := info.NodeNames()
	for _, r := range info.RDMA {
		for _, doubt := range r.Fabric {
			all = append(all, admin.Finding{Kind: admin.KindRDMA, Status: admin.HealthHealthy,
				Text: fmt.Sprintf("RDMA on node %s: %s", names.Of(ident.Node(r.Node)), doubt)})
		}
	}
	return all
}

// Count returns how many findings were added.
func (l findings) Count() int { return len(l.Shown) + len(l.Folded) + l.Omitted }

func (l *findings) add(f admin.Finding, tone string) {
	out := finding{Tone: tone, Text: sentence(f.Text), RDMA: f.Kind == admin.KindRDMA}
	for _, cause := range f.Causes[:min(len(f.Causes), maxCauses)] {
		out.Causes = append(out.Causes, sentence(cause))
	}
	if more := len(f.Causes) - maxCauses; more > 0 {
		out.Causes = append(out.Causes, fmt.Sprintf("And %d more.", more))
	}
	for i, s := range f.Steps {
		out.Steps = append(out.Steps, step{s.Text, s.Command, fmt.Sprint(l.ID, "-", l.Count(), "-", i)})
	}
	switch {
	case len(l.Shown) < l.room || (f.Status == admin.HealthCritical && len(l.Shown) < maxFindings):
		l.Shown = append(l.Shown, out)
	case l.Count() < maxFindings:
		l.Folded = append(l.Folded, out)
	default:
		l.Omitted++
	}
}

func capitalize(text string) string {
	first, size := utf8.DecodeRuneInString(text)
	if first == utf8.RuneError || strings.HasPrefix(text, "objstore ") {
		return text
	}
	return string(unicode.ToUpper(first)) + text[size:]
}

func sentence(text string) string { return strings.TrimSuffix(capitalize(text), ".") + "." }
