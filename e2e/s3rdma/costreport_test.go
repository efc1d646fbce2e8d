package s3rdma

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/config"
)

func median(v []float64) float64 {
	v = slices.Sorted(slices.Values(v))
	return (v[(len(v)-1)/2] + v[len(v)/2]) / 2
}

const costLegend = `- server: without the device's threads, whose work a real adapter does without the CPU.
- ratio: server divided by that of HTTP with TCP in the same round.
- spread: the range of server over the rounds. Above 25 %, other work disturbed the run.
- idle: the part of server that Raft ticks, gossip and timers would have used anyway.
- device: the device's threads.

Three costs are missing. The kernel charges packet reception to the process that it interrupts,
often the client, so HTTP costs more than shown. A real adapter's completion interrupts are absent.
Overwritten objects are not removed during the run.

`

// costReport returns the Markdown table. Each slice is compared with the baseline's slice of the same round.
func costReport(cells []costCell, samples map[costCell][]costSample, baseline *costPath) string {
	var b strings.Builder
	var u unix.Utsname
	kernel := "unknown"
	if unix.Uname(&u) == nil {
		kernel = unix.ByteSliceToString(u.Release[:])
	}
	load, _ := os.ReadFile("/proc/loadavg") // empty where it cannot be read
	fmt.Fprintf(&b, "# Server CPU time with emulated RDMA, %s\n\n%d nodes and the client on one machine: %d cores, Linux %s, %s, load %.14s.\n",
		time.Now().UTC().Format(time.DateTime), costNodes, runtime.NumCPU(), kernel, runtime.Version(), load)
	fmt.Fprintf(&b, "Medians of %d slices of %s (GETs: %d times as much), %d requests at once. HTTP signs its payloads, and TCP is plaintext.\n",
		*costRounds, *costVolume, costGetVolume, costWorkers)
	b.WriteString("Times are CPU seconds of all nodes per GiB of bodies.\n\n" + costLegend +
		"| op | size | client | shards | server | ratio | spread | idle | device |\n|---|---|---|---|---|---|---|---|---|\n")
	for _, c := range cells {
		var server, ratio, idle, device []float64
		for round, s := range samples[c] {
			server, idle, device = append(server, s.server), append(idle, s.idle), append(device, s.device)
			ratio = append(ratio, s.server/samples[costCell{c.op, c.size, baseline}][round].server)
		}
		spread := (slices.Max(server) - slices.Min(server)) / median(server)
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %.3f | %.2f | %.0f %% | %.3f | %.2f |\n",
			c.op, config.FormatSize(c.size), c.path.edge, c.path.shards, median(server), median(ratio), 100*spread, median(idle), median(device))
	}
	return b.String()
}
