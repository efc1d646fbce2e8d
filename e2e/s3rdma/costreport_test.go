package s3rdma

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"objstore/client/bench"
	"objstore/internal/config"
)

// costBound is what RDMA may cost of HTTP from costBoundFrom on.
const (
	costBound     = 0.6
	costBoundFrom = 8 << 20 // bytes
)

// median of one figure of a cell's slices.
func (k *coster) median(c costCell, f func(costSample) float64) float64 {
	var v []float64
	for _, s := range k.cells[c] {
		v = append(v, f(s))
	}
	slices.Sort(v)
	if n := len(v); n > 0 {
		return (v[(n-1)/2] + v[n/2]) / 2
	}
	return 0
}

// ratio is the median over the rounds of what RDMA took by what HTTP took: both ran one after the other, so that what
// else the machine did in that round meets both. rdma and http pick the figures.
func (k *coster) ratio(overRDMA, overHTTP costCell, rdma, http func(costSample) float64) float64 {
	var v []float64
	for _, r := range k.cells[overRDMA] {
		for _, h := range k.cells[overHTTP] {
			if r.round == h.round && http(h) > 0 {
				v = append(v, rdma(r)/http(h))
			}
		}
	}
	slices.Sort(v)
	if n := len(v); n > 0 {
		return (v[(n-1)/2] + v[n/2]) / 2
	}
	return 0
}

// spread is the distance between a cell's slices as a share of their median.
func (k *coster) spread(c costCell) float64 {
	lo, hi := 1e9, 0.0
	for _, s := range k.cells[c] {
		lo, hi = min(lo, s.server), max(hi, s.server)
	}
	return (hi - lo) / max(1e-9, k.median(c, func(s costSample) float64 { return s.server }))
}

// report is the table.
func (k *coster) report(sizes []int64) string {
	var b strings.Builder
	placement := "off"
	if *costDirect {
		placement = "on"
	}
	var u unix.Utsname
	kernel := "unknown"
	if unix.Uname(&u) == nil {
		kernel = unix.ByteSliceToString(u.Release[:])
	}
	load, _ := os.ReadFile("/proc/loadavg") // empty where it cannot be read
	fmt.Fprintf(&b, "# What serving costs, %s\n\n%d nodes and the client on one machine: %d cores, Linux %s, %s, load %.14s. Medians of %d slices of %s (GETs: %d times as much), %d requests at once; ratios are medians of each round's.\n",
		time.Now().UTC().Format(time.DateTime), costNodes, runtime.NumCPU(), kernel, runtime.Version(), load, *costRounds, *costVolume, costGetVolume, costWorkers)
	fmt.Fprintf(&b, "Plaintext between the nodes, HTTP with signed payloads, direct placement %s. Without requests the servers use %.3f CPU seconds a second.\n\n", placement, k.idle)
	b.WriteString("Seconds are CPU time of all servers for each GiB of bodies. RDMA is an emulated device: its copies are made by the CPU and\n" +
		"charged to the servers; *copies* is their part of it, *threads* that of executing work requests, with copies but without polling. *idle* is what\n" +
		"the servers would have used in the time of the slices without requests, for HTTP and RDMA.\n\n")
	b.WriteString("| op | ETag | size | HTTP s/GiB | RDMA s/GiB | ratio | copies | ratio without | threads | idle | ratio without both | spread HTTP, RDMA | |\n" +
		"|---|---|---|---|---|---|---|---|---|---|---|---|---|\n")
	for _, row := range []struct{ op, etag string }{{bench.Get, "any"}, {bench.Put, "md5"}, {bench.Put, "fast"}} {
		for _, size := range sizes {
			b.WriteString(k.line(row.op, row.etag, size))
		}
	}
	return b.String()
}

func (k *coster) line(op, etag string, size int64) string {
	overHTTP, overRDMA := costCell{op, etag, bench.HTTP, size}, costCell{op, etag, bench.RDMA, size}
	server := func(s costSample) float64 { return s.server }
	http, rdma := k.median(overHTTP, server), k.median(overRDMA, server)
	copies := k.median(overRDMA, func(s costSample) float64 { return s.copies })
	threads := k.median(overRDMA, func(s costSample) float64 { return s.threads })
	idle := func(s costSample) float64 { return s.idle }
	idleHTTP, idleRDMA := k.median(overHTTP, idle), k.median(overRDMA, idle)
	plain := k.ratio(overRDMA, overHTTP, server, server)
	noCopies := k.ratio(overRDMA, overHTTP, func(s costSample) float64 { return s.server - s.copies }, server)
	neither := k.ratio(overRDMA, overHTTP, func(s costSample) float64 { return s.server - s.threads - s.idle }, func(s costSample) float64 { return s.server - s.idle })
	verdict := ""
	if n := k.failed[overHTTP] + k.failed[overRDMA]; n > 0 {
		verdict = fmt.Sprintf("%d slices failed; ", n)
	}
	if len(k.cells[overHTTP]) == 0 || len(k.cells[overRDMA]) == 0 {
		k.t.Errorf("%s of %d with ETag %s: no slice succeeded", op, size, etag)
		return fmt.Sprintf("| %s | %s | %s | | | | | | | | | | %snothing was measured |\n", op, etag, config.FormatSize(size), verdict)
	}
	if size >= costBoundFrom {
		switch {
		case plain <= costBound:
			verdict += fmt.Sprintf("at most %.1f", costBound)
		case noCopies <= costBound:
			verdict += fmt.Sprintf("at most %.1f without copies", costBound)
		default:
			verdict += fmt.Sprintf("above %.1f", costBound)
		}
	}
	return fmt.Sprintf("| %s | %s | %s | %.2f | %.2f | %.2f | %.2f | %.2f | %.2f | %.2f, %.2f | %.2f | %.0f %%, %.0f %% | %s |\n", op, etag, config.FormatSize(size), http, rdma, plain,
		copies, noCopies, threads, idleHTTP, idleRDMA, neither, 100*k.spread(overHTTP), 100*k.spread(overRDMA), verdict)
}
