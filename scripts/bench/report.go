package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/config"
	"objstore/internal/test/benchprobe"
)

// report is bench.json.
type report struct {
	Date      time.Time `json:"date"`
	CPUs      int       `json:"cpus"`
	CPU       string    `json:"cpu"`
	Kernel    string    `json:"kernel"`
	Go        string    `json:"go"`
	Nodes     int       `json:"nodes"`
	Runs      int       `json:"runs"`
	DurationS float64   `json:"duration_s"`
	Cells     []row     `json:"cells"`

	Command       string            `json:"command"`
	Versions      map[string]string `json:"versions"` // by store
	Drive         driveSpeed        `json:"raw_drive"`
	PeerCells     []row             `json:"peer_cells,omitempty"`
	BaselineCells []row             `json:"baseline_cells,omitempty"`
	PlainCells    []row             `json:"unencrypted_cells,omitempty"`
	Ratios        []ratio           `json:"ratios,omitempty"`

	passes []barePass
}

// row is one cell's median over its runs. CPU is of all servers together, user and system.
type row struct {
	TLS string `json:"shard_tls"`
	workload
	OpsPerS      float64 `json:"ops_per_s"`
	MiBPerS      float64 `json:"mib_per_s"`
	KeysPerS     float64 `json:"keys_per_s,omitempty"`
	P50MS        float64 `json:"p50_ms"`
	P99MS        float64 `json:"p99_ms"`
	CPUMSPerOp   float64 `json:"server_cpu_ms_per_op"`
	CPUSPerGiB   float64 `json:"server_cpu_s_per_gib,omitempty"`
	ClientMSOp   float64 `json:"client_cpu_ms_per_op"`
	PeakNodeByte int64   `json:"peak_memory_bytes_largest_node"` // largest over the runs
	PeakSumByte  int64   `json:"peak_memory_bytes_all_nodes"`
	Errors       int64   `json:"errors"`         // sum over the runs
	SpreadPct    float64 `json:"spread_percent"` // of ops/s: (largest - smallest) / median
	DriveRead    float64 `json:"drive_read_mib_per_s"`
	DriveWrite   float64 `json:"drive_write_mib_per_s"`

	CPUMSByRun []float64 `json:"server_cpu_ms_per_op_by_run"`
	PassMS     []float64 `json:"bare_pass_ms,omitempty"`
}

func newReport(o *options) *report {
	r := &report{Date: time.Now().UTC().Truncate(time.Second), CPUs: runtime.NumCPU(), CPU: cpuModel(), Go: runtime.Version(), Nodes: benchNodes,
		Runs: o.runs, DurationS: o.duration.Seconds(), Command: strings.Join(append([]string{"bench"}, os.Args[1:]...), " ")}
	r.passes = presets()[o.preset].passes
	var u unix.Utsname
	if unix.Uname(&u) == nil {
		r.Kernel = unix.ByteSliceToString(u.Release[:])
	}
	return r
}

// readVersions records the version of each binary. It also finds a wrong path before anything is measured.
func (r *report) readVersions(ctx context.Context, o *options) error {
	r.Versions = map[string]string{}
	for store, args := range map[string][]string{storeOurs: {o.binary, "version"}, storeBaseline: {o.baseline, "version"}, storePeer: {o.peer, "--version"}} {
		if args[0] == "" {
			continue
		}
		out, err := exec.CommandContext(ctx, args[0], args[1]).Output()
		if err != nil {
			return fmt.Errorf("%s: %w", strings.Join(args, " "), err)
		}
		r.Versions[store], _, _ = strings.Cut(string(out), "\n")
	}
	return nil
}

func cpuModel() string {
	b, err := os.ReadFile("/proc/cpuinfo")
	if err != nil {
		return "unknown"
	}
	for line := range strings.Lines(string(b)) {
		if name, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(name) == "model name" {
			return strings.TrimSpace(value)
		}
	}
	return "unknown"
}

// summarize replaces the results with the medians of the rounds so far. drive has one entry per round.
func (r *report) summarize(plan [][]*session, drive []driveSpeed) {
	rows := map[string][]row{}
	for _, s := range slices.Concat(plan...) {
		for _, c := range s.cells {
			if len(c.runs) > 0 {
				rows[s.store] = append(rows[s.store], c.row(s.tls))
			}
		}
	}
	r.Cells, r.PeerCells, r.BaselineCells = rows[storeOurs], rows[storePeer], rows[storeBaseline]
	r.PlainCells, r.Ratios = rows[storePlain], nil
	for _, store := range []string{storePeer, storeBaseline, storePlain} {
		r.Ratios = append(r.Ratios, ratios(r.Cells, rows[store], store)...)
	}
	var write, read []float64
	for _, d := range drive {
		write, read = append(write, d.WriteMiBPerS), append(read, d.ReadMiBPerS)
	}
	r.Runs, r.Drive = len(drive), driveSpeed{WriteMiBPerS: benchprobe.Median(write), ReadMiBPerS: benchprobe.Median(read)}
}

func (c *cell) row(tls string) row {
	out := row{TLS: tls, workload: c.workload}
	mid := func(f func(s *sample) float64) float64 {
		var v []float64
		for i := range c.runs {
			v = append(v, f(&c.runs[i]))
		}
		return benchprobe.Median(v)
	}
	perOp := func(cpu float64, s *sample) float64 { return 1000 * cpu / float64(max(1, s.Ops)) }
	out.OpsPerS = mid(func(s *sample) float64 { return s.rate(s.Ops) })
	out.MiBPerS = mid(func(s *sample) float64 { return s.rate(s.Bytes) / (1 << 20) })
	out.KeysPerS = mid(func(s *sample) float64 { return s.rate(s.Keys) })
	out.P50MS = mid(func(s *sample) float64 { return s.P50MS })
	out.P99MS = mid(func(s *sample) float64 { return s.P99MS })
	out.CPUMSPerOp = mid(func(s *sample) float64 { return perOp(s.ServerCPU, s) })
	out.ClientMSOp = mid(func(s *sample) float64 { return perOp(s.ClientCPU, s) })
	out.DriveRead = mid(func(s *sample) float64 { return s.rate(s.DriveRead) / (1 << 20) })
	out.DriveWrite = mid(func(s *sample) float64 { return s.rate(s.DriveWritten) / (1 << 20) })
	if c.hasBody() {
		out.CPUSPerGiB = mid(func(s *sample) float64 { return s.ServerCPU / (float64(max(1, s.Bytes)) / (1 << 30)) })
	}
	for i := range c.runs[0].Passes {
		out.PassMS = append(out.PassMS, mid(func(s *sample) float64 { return 1000 * s.Passes[i] }))
	}
	lo, hi := math.Inf(1), 0.0
	for _, s := range c.runs {
		out.PeakNodeByte = max(out.PeakNodeByte, s.PeakNode)
		out.PeakSumByte = max(out.PeakSumByte, s.PeakSum)
		out.Errors += s.Errors
		out.CPUMSByRun = append(out.CPUMSByRun, perOp(s.ServerCPU, &s))
		lo, hi = min(lo, s.rate(s.Ops)), max(hi, s.rate(s.Ops))
	}
	if out.OpsPerS > 0 {
		out.SpreadPct = 100 * (hi - lo) / out.OpsPerS
	}
	return out
}

func (r *report) write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	b, err := json.MarshalIndent(r, "", "  ")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "bench.json"), append(b, '\n'), 0o644); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, "bench.md"), []byte(r.markdown()), 0o644); err != nil {
		return err
	}
	svg := filepath.Join(dir, "bench.svg")
	if all := r.compared(); len(all) > 0 {
		return os.WriteFile(svg, []byte(all[0].chart()), 0o644)
	}
	if err := os.Remove(svg); !errors.Is(err, fs.ErrNotExist) { // an earlier chart would not match these results
		return err
	}
	return nil
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# Measured %s\n\nServers and client on one machine: %d cores (%s), Linux %s, %s. Medians of %d interleaved runs of %g s.\n",
		r.Date.Format(time.RFC3339), r.CPUs, r.CPU, r.Kernel, r.Go, r.Runs, r.DurationS)
	b.WriteString("CPU is user and system time of all servers together. Peak memory is the largest resident set during the runs.\n\n")
	fmt.Fprintf(&b, "Command: `%s`\n\n", r.Command)
	fmt.Fprintf(&b, "The raw drive writes %.0f MiB/s with sync, and reads %.0f MiB/s of uncached data.\n", r.Drive.WriteMiBPerS, r.Drive.ReadMiBPerS)
	b.WriteString(r.comparisons())
	r.writeRows(&b, storeOurs, r.Cells)
	r.writeRows(&b, storePeer, r.PeerCells)
	r.writeRows(&b, storeBaseline, r.BaselineCells)
	r.writeRows(&b, storePlain, r.PlainCells)
	return b.String()
}

func (r *report) writeRows(b *strings.Builder, store string, rows []row) {
	if len(rows) == 0 {
		return
	}
	fmt.Fprintf(b, "\n## %s\n\n%s\n\n", store, r.Versions[store])
	b.WriteString("| shard TLS | op | size | conns | ops/s | MiB/s | p50 ms | p99 ms | CPU ms/op | CPU s/GiB | client ms/op | peak MiB, one node | all | spread | errors " +
		"| layout | drive read MiB/s | drive write MiB/s | requests |\n")
	b.WriteString(strings.Repeat("|---", 19) + "|\n")
	for _, c := range rows {
		perGiB, size := "", config.FormatSize(c.Size)
		if c.CPUSPerGiB > 0 {
			perGiB = fmt.Sprintf("%.2f", c.CPUSPerGiB)
		}
		rate := fmt.Sprintf("%.0f", c.OpsPerS)
		if c.Op == "list" {
			rate, size = fmt.Sprintf("%.0f (%.0f keys/s)", c.OpsPerS, c.KeysPerS), "-"
		}
		fmt.Fprintf(b, "| %s | %s | %s | %d | %s | %.1f | %.2f | %.2f | %.3f | %s | %.3f | %d | %d | %.0f %% | %d | %s | %.0f | %.0f | %s |\n", c.TLS, c.Op, size, c.Concurrency, rate,
			c.MiBPerS, c.P50MS, c.P99MS, c.CPUMSPerOp, perGiB, c.ClientMSOp, c.PeakNodeByte>>20, c.PeakSumByte>>20, c.SpreadPct, c.Errors,
			c.name(), c.DriveRead, c.DriveWrite, c.requests())
	}
}
