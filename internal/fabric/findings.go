package fabric

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"objstore/internal/base/plural"
)

// maxMerged bounds the results that a SavedResults holds. The worst stay.
const maxMerged = 10_000

// Finding is a result that is not a PASS, with every place that has it.
type Finding struct {
	Result          // of the first place
	Places []string // a host, or a host and a device
}

// Findings returns the results that are not a PASS, in order. Results that differ only in host or subject are one finding.
func Findings(results []Result) []Finding {
	var findings []Finding
	for _, g := range groups(results) {
		if g.Verdict != Pass {
			findings = append(findings, Finding{g.Result, g.where})
		}
	}
	return findings
}

// CompareNames orders host names as reports do, so that n2 comes before n10.
func CompareNames(a, b string) int { return natural(a, b) }

// SavedOnNode describes the result that is saved on one node's host.
type SavedOnNode struct {
	Node       string    `json:"node"`
	Verdict    Verdict   `json:"verdict,omitzero"` // zero without a result
	Mode       string    `json:"mode,omitempty"`
	Taken      time.Time `json:"taken,omitzero"`
	AgeSeconds int64     `json:"age_seconds,omitempty"` // on the node's clock; negative if a clock is wrong
	Drift      []string  `json:"drift,omitempty"`       // what has changed on the host since
	Error      string    `json:"error,omitempty"`       // why the result is unknown or incomplete
}

// Doubt says why the result may not describe the host today, apart from its Drift. It is empty if there is no such reason.
func (s SavedOnNode) Doubt() string {
	switch age := time.Duration(s.AgeSeconds) * time.Second; {
	case age < -keptAhead:
		return "it is dated in the future; set the clocks"
	case age > keptOldAge:
		return fmt.Sprintf("it is older than %d days", int(keptOldAge.Hours()/24))
	}
	return ""
}

// SavedResults merges the results that are saved on the nodes of a cluster.
type SavedResults struct {
	Nodes     []SavedOnNode `json:"nodes"`
	Results   []Result      `json:"results"`             // those that are not a PASS, worst first, each once
	Truncated bool          `json:"truncated,omitempty"` // the mildest results are left out
}

// Merge adds results. A result of a cluster check is often saved on every host, so duplicates are dropped.
func (s *SavedResults) Merge(results []Result) {
	seen := make(map[Result]bool, len(s.Results))
	for _, r := range s.Results {
		seen[r] = true
	}
	for _, r := range results {
		r.printable()
		if r.Verdict != Pass && !seen[r] {
			seen[r] = true
			s.Results = append(s.Results, r)
		}
	}
	slices.SortFunc(s.Results, func(a, b Result) int {
		return cmp.Or(b.weight()-a.weight(), strings.Compare(a.Layer, b.Layer), strings.Compare(a.Check, b.Check),
			natural(a.Host, b.Host), natural(a.Subject, b.Subject), strings.Compare(a.Read, b.Read))
	})
	if len(s.Results) > maxMerged {
		s.Results, s.Truncated = s.Results[:maxMerged], true
	}
}

// Verdict returns the worst verdict of the nodes. A node is at best UNKNOWN if its result is missing, unreadable or out of date.
func (s *SavedResults) Verdict() Verdict {
	var worst Verdict
	for _, n := range s.Nodes {
		worst = max(worst, n.Verdict)
		if n.Verdict == 0 || len(n.Drift) > 0 || n.Doubt() != "" {
			worst = max(worst, Unknown)
		}
	}
	return cmp.Or(worst, Unknown)
}

// WriteTable writes a line for each node, then the findings with their fixes.
func (s *SavedResults) WriteTable(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s  saved results, %s\n\n", s.Verdict(), plural.Count(len(s.Nodes), "node"))
	for _, n := range s.Nodes {
		state := "no saved result"
		switch {
		case n.Verdict != 0:
			state = fmt.Sprintf("%s, %s check of %s", n.Verdict, word(n.Mode), n.Taken.UTC().Format("2006-01-02 15:04 UTC"))
		case n.Error != "":
			state = "unknown"
		}
		fmt.Fprintf(&b, "%s: %s\n", word(n.Node), state)
		for _, note := range []string{n.Error, n.Doubt()} {
			if note != "" {
				fmt.Fprintf(&b, "      %s\n", printable(note, maxTold))
			}
		}
		for _, change := range n.Drift {
			fmt.Fprintf(&b, "      changed since: %s\n", printable(change, maxTold))
		}
	}
	for _, g := range groups(s.Results) {
		g.write(&b)
	}
	if s.Truncated {
		fmt.Fprintf(&b, "\nOnly the worst %d results are shown.\n", len(s.Results))
	}
	_, err := io.WriteString(w, b.String())
	return err
}
