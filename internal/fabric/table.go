package fabric

import (
	"fmt"
	"io"
	"strings"

	"objstore/internal/base/plural"
)

const (
	maxNamed   = 6 // hosts or interfaces that a line names before it counts the rest
	maxPasses  = 400
	nameColumn = 22
)

// group is several results that say the same.
type group struct {
	Result
	where []string
	names []string // of the first FAILs, for --accept
}

// Coverage counts the hosts that were checked: "5 hosts", or "2 of 5 hosts" if three did not answer.
func (r *Report) Coverage(noun string) string {
	checked, all := len(r.Hosts), plural.Count(len(r.Hosts), noun)
	for _, result := range r.Results {
		if result.Check == "cluster.reached" && result.Verdict != Pass {
			checked--
		}
	}
	if checked == len(r.Hosts) {
		return all
	}
	return fmt.Sprint(checked, " of ", all)
}

// WriteTable writes a report for people: the verdict, then what is wrong, worst first and equal findings of many hosts as
// one, with what it means and the fix; then, with all, what passed; then what was skipped.
func (r *Report) WriteTable(w io.Writer, all bool) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s  %s, %s, %s\n", r.Verdict, r.Mode, r.Coverage("host"), r.Taken.UTC().Format("2006-01-02 15:04:05 UTC"))
	counts := map[Verdict]int{}
	accepted := 0
	for _, x := range r.Results {
		if x.Accepted {
			accepted++
		} else {
			counts[x.Verdict]++
		}
	}
	for _, v := range []Verdict{Fail, Unknown, Inconclusive, Warn, Pass} {
		if counts[v] > 0 {
			fmt.Fprintf(&b, "  %d %s", counts[v], v)
		}
	}
	if accepted > 0 {
		fmt.Fprintf(&b, "  %d accepted", accepted)
	}
	b.WriteString("\n")
	passes := 0
	for _, g := range groups(r.Results) {
		if g.Verdict == Pass {
			if passes++; !all && !g.excuses() || passes > maxPasses {
				continue
			}
			if passes == 1 || !all {
				b.WriteString("\n")
			}
		}
		g.write(&b)
	}
	if passes > 0 && !all {
		fmt.Fprintf(&b, "\n%d kinds of findings passed: --all lists them\n", passes)
	}
	for i, s := range r.Skipped {
		if i == 0 {
			b.WriteString("\nSkipped because they need root:\n")
		}
		fmt.Fprintf(&b, "  %s: %s: %s\n", s.Host, s.What, s.Why)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// groups joins results that differ in host or subject alone. The order stays.
func groups(results []Result) []*group {
	var out []*group
	at := map[string]*group{}
	for _, x := range results {
		key := strings.Join([]string{x.Check, x.Layer, x.Verdict.String(), fmt.Sprint(x.Accepted), x.Read, x.Expected, x.Fix}, "\x00")
		g := at[key]
		if g == nil {
			g = &group{Result: x}
			at[key] = g
			out = append(out, g)
		}
		g.where = append(g.where, strings.TrimSpace(x.Host+" "+x.Subject))
		if x.Verdict == Fail && len(g.names) < maxNamed {
			g.names = append(g.names, x.Name())
		}
	}
	return out
}

// excuses reports a finding that says why whole layers were not checked: it is shown always.
func (g *group) excuses() bool {
	return g.Check == checkOfLayer && strings.HasPrefix(g.Read, infiniBand)
}

func (g *group) write(b *strings.Builder) {
	verdict := g.Verdict.String()
	if g.Accepted {
		verdict = "accepted " + verdict
	}
	where := plural.First(g.where, maxNamed)
	if g.Verdict == Pass {
		fmt.Fprintf(b, "%-4s  %s %-*s  %s: %s\n", verdict, g.Layer, nameColumn, g.Check, where, g.Read)
		return
	}
	fmt.Fprintf(b, "\n%s  %s %s  %s\n", verdict, g.Layer, g.Check, where)
	for _, line := range []struct{ name, text string }{{"read", g.Read}, {"expected", g.Expected}, {"means", g.Meaning}, {"fix", g.Fix}, {"name", strings.Join(g.names, ",")}} {
		if line.text != "" {
			fmt.Fprintf(b, "      %-9s %s\n", line.name, line.text)
		}
	}
}

// Explain writes what a check reads, decides and means, and its fix for each family of drivers.
func (c Check) Explain(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "%s (%s)\n  reads     %s\n  rule      %s\n  means     %s\n  fix       %s\n", c.ID, c.Layer, c.Reads, c.Rule, c.Why, c.Fix)
	for _, p := range profiles() {
		if fix := p.Fix[c.ID]; fix != "" {
			fmt.Fprintf(&b, "  %-9s %s\n", p.Name, fix)
		}
		if hidden := p.Hides[c.ID]; hidden != "" {
			fmt.Fprintf(&b, "  %-9s UNKNOWN: %s\n", p.Name, hidden)
		}
	}
	_, err := io.WriteString(w, b.String())
	return err
}
