package main

import (
	"fmt"
	"slices"
	"strings"

	"objstore/internal/test/benchprobe"
)

// ratio is objstore's median divided by another store's median for the same workload.
type ratio struct {
	Against string `json:"against"`
	TLS     string `json:"shard_tls"` // objstore's setting
	workload
	Throughput float64 `json:"throughput"`
	CPU        float64 `json:"server_cpu"` // per request, and so also per byte
	Valid      bool    `json:"valid"`      // false if a request failed or the other store's median is 0

	ours, other []float64 // CPU ms per request in each round
}

// ratios pairs each of our rows with the other store's row. The peer has one row per workload, so both TLS settings are
// compared with the same row. The baseline is compared at the same setting.
func ratios(ours, others []row, against string) []ratio {
	var out []ratio
	for _, a := range ours {
		i := slices.IndexFunc(others, func(b row) bool { return b.workload == a.workload && (against == storePeer || b.TLS == a.TLS) })
		if i < 0 {
			continue
		}
		b := others[i]
		r := ratio{Against: against, TLS: a.TLS, workload: a.workload, ours: a.CPUMSByRun, other: b.CPUMSByRun}
		if a.Errors+b.Errors == 0 && b.OpsPerS > 0 && b.CPUMSPerOp > 0 {
			r.Throughput = a.OpsPerS / b.OpsPerS
			r.CPU = a.CPUMSPerOp / b.CPUMSPerOp
			r.Valid = true
		}
		out = append(out, r)
	}
	return out
}

// comparison is the ratios against one store.
type comparison struct {
	against string
	ratios  []ratio
}

// compared returns the comparisons of this report, the peer's first.
func (r *report) compared() []comparison {
	var all []comparison
	for _, store := range []string{storePeer, storeBaseline, storePlain} {
		if rs := slices.DeleteFunc(slices.Clone(r.Ratios), func(x ratio) bool { return x.Against != store }); len(rs) > 0 {
			all = append(all, comparison{store, rs})
		}
	}
	return all
}

// workloads returns each workload once, in the order of the plan.
func (c comparison) workloads() []workload {
	var ws []workload
	for _, r := range c.ratios {
		if !slices.Contains(ws, r.workload) {
			ws = append(ws, r.workload)
		}
	}
	return ws
}

func (c comparison) find(w workload, tls string) (ratio, bool) {
	i := slices.IndexFunc(c.ratios, func(r ratio) bool { return r.workload == w && r.TLS == tls })
	if i < 0 {
		return ratio{}, false
	}
	return c.ratios[i], true
}

// comparisons returns a Markdown section for each comparison.
func (r *report) comparisons() string {
	var b strings.Builder
	for _, c := range r.compared() {
		fmt.Fprintf(&b, "\n## objstore ÷ %s\n\n", c.against)
		b.WriteString("| Workload | Plaintext: throughput | Plaintext: CPU | TLS: throughput | TLS: CPU | Drive load | Peak MiB per node |\n")
		b.WriteString("|---|---|---|---|---|---|---|\n")
		for _, w := range c.workloads() {
			fmt.Fprintf(&b, "| %s |", w.title())
			for _, tls := range []string{"off", "on"} {
				switch x, ok := c.find(w, tls); {
				case !ok:
					b.WriteString(" | |")
				case !x.Valid:
					b.WriteString(" invalid | invalid |")
				default:
					fmt.Fprintf(&b, " %.2f | %.2f |", x.Throughput, x.CPU)
				}
			}
			load, peak := r.limits(w)
			fmt.Fprintf(&b, " %.0f %% | %d |\n", 100*load, peak>>20)
		}
		c.writeRounds(&b)
	}
	if len(r.passes) > 0 {
		b.WriteString("\n## Bare passes\n\n| Workload | Server CPU µs | Pass | µs | Share |\n|---|---|---|---|---|\n")
	}
	for _, c := range r.Cells {
		for i, ms := range c.PassMS {
			fmt.Fprintf(&b, "| %s | %.0f | %s | %.2f | %.2f %% |\n", c.title(), 1000*c.CPUMSPerOp, r.passes[i].name, 1000*ms, 100*ms/c.CPUMSPerOp)
		}
	}
	return b.String()
}

// writeRounds compares CPU time round by round, which resolves smaller differences than the medians do.
func (c comparison) writeRounds(b *strings.Builder) {
	fmt.Fprintf(b, "\n| Workload | Shard TLS | CPU µs, %s | Added µs | Added | CPU ratio (95 %% interval) |\n|---|---|---|---|---|---|\n", c.against)
	for _, r := range c.ratios {
		if !r.Valid {
			continue
		}
		var added, quotients []float64
		for i, other := range r.other {
			added, quotients = append(added, r.ours[i]-other), append(quotients, r.ours[i]/other)
		}
		base, more := benchprobe.Median(r.other), benchprobe.Median(added)
		fmt.Fprintf(b, "| %s | %s | %.0f | %.0f | %.1f %% | %s |\n", r.title(), r.TLS, 1000*base, 1000*more, 100*more/base, benchprobe.Interval(quotients))
	}
}

// limits returns objstore's drive traffic as a share of the raw drive's throughput, and the peak memory of one node.
// Each is the larger value of the two TLS settings.
func (r *report) limits(w workload) (driveLoad float64, peakBytes int64) {
	for _, c := range r.Cells {
		if c.workload == w {
			driveLoad = max(driveLoad, c.DriveRead/r.Drive.ReadMiBPerS+c.DriveWrite/r.Drive.WriteMiBPerS)
			peakBytes = max(peakBytes, c.PeakNodeByte)
		}
	}
	return driveLoad, peakBytes
}
