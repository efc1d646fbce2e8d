package s3rdma

import (
	"encoding/json"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/config"
	"objstore/internal/test/benchprobe"
)

var median = benchprobe.Median

const costLegend = `- server: without the device's threads, whose work a real adapter does without the CPU.
- client: rdma goes through the gateway, direct is placed, and default is what each binary chooses.
  The gateways' caches are off, so warm GETs come from the page cache.
- ratio: server divided by that of signed HTTP with TCP in the same round.
- spread: the range of server over the rounds. Above 25 %, other work disturbed the run.
- idle: the part of server that Raft ticks, gossip and timers would have used anyway.
- device: the device's threads.
- streams: requests at once, if all go through one gateway.
- from drive: the bytes that the nodes read from the drive, as a share of the bodies.
- baseline: server for the baseline binary. ÷ baseline is the median ratio of adjacent slices.
- ÷ floor: server divided by the floor, with O_DIRECT for cold GETs and from the page cache otherwise.

Three costs are missing. The kernel charges packet reception to the process that it interrupts,
often the client, so HTTP costs more than shown. A real adapter's completion interrupts are absent.
Overwritten objects are not removed during the run.

`

// costResults has one sample of each row, and one floor, for each round so far.
type costResults struct {
	rows           []costRow
	ours, baseline map[costRow][]costSample
	floors         []benchprobe.Floor // empty without GETs
	idleCores      float64
}

func column[T any](rounds []T, value func(T) float64) (v []float64) {
	for _, r := range rounds {
		v = append(v, value(r))
	}
	return v
}

func serverTimes(rounds []costSample) []float64 {
	return column(rounds, func(s costSample) float64 { return s.server })
}

// quotients divides round by round. It is empty if b was not measured.
func quotients(a, b []float64) (q []float64) {
	for i := range b {
		q = append(q, a[i]/b[i])
	}
	return q
}

func formatMedian(format string, v []float64) string {
	if len(v) == 0 {
		return ""
	}
	return fmt.Sprintf(format, median(v))
}

func (r costRow) title() string {
	op := map[string]string{"get": "GET %s, warm", "get-cold": "GET %s, cold", "get-each": "GET %s, many objects",
		"get-range": "GET of a range of %s", "get-ranges": "batch of ranges of %s",
		"put-fast": "PUT %s, no MD5", "put-md5": "PUT %s, MD5"}[r.op]
	via := map[string]string{"http-tcp": "HTTP %s", "unsigned-tcp": "HTTP %s, unsigned", "http-rdma": "HTTP %s, RDMA between nodes",
		"rdma-tcp": "RDMA %s, TCP between nodes", "rdma-rdma": "RDMA %s", "direct-rdma": "RDMA %s, direct placement",
		"default-tcp": "RDMA %s, default placement, TCP between nodes", "default-rdma": "RDMA %s, default placement"}[r.via]
	size := config.FormatSize(r.size)
	unit := strings.TrimLeft(size, "0123456789")
	size = strings.TrimSpace(strings.TrimSuffix(size, unit) + " " + unit)
	if r.streams > 0 {
		size += fmt.Sprintf(" × %d, one gateway", r.streams)
	}
	data := costDataShards[*costNodes]
	return fmt.Sprintf(via, fmt.Sprintf(op, size)) + fmt.Sprintf(", %d+%d", data, *costNodes-data)
}

// write saves the table. With a baseline, it saves the ratios next to it, as JSON for the -chart
// flag of scripts/bench.
func (res *costResults) write(path string) error {
	if err := os.WriteFile(path, []byte(res.markdown()), 0o644); err != nil || len(res.baseline) == 0 {
		return err
	}
	var ratios []map[string]any
	for _, r := range res.rows {
		if len(res.baseline[r]) == 0 {
			continue
		}
		cpu := median(quotients(serverTimes(res.ours[r]), serverTimes(res.baseline[r])))
		ratios = append(ratios, map[string]any{"title": r.title(), "against": "baseline", "server_cpu": cpu, "valid": true})
	}
	text, err := json.MarshalIndent(map[string]any{"ratios": ratios}, "", "  ")
	if err != nil {
		return err
	}
	return os.WriteFile(strings.TrimSuffix(path, ".md")+".json", text, 0o644)
}

func (res *costResults) markdown() string {
	var b strings.Builder
	var u unix.Utsname
	kernel := "unknown"
	if unix.Uname(&u) == nil {
		kernel = unix.ByteSliceToString(u.Release[:])
	}
	load, _ := os.ReadFile("/proc/loadavg") // empty where it cannot be read
	fmt.Fprintf(&b, "# Server CPU time with emulated RDMA, %s\n\n%d nodes and the client on one machine: %d cores, Linux %s, %s, load %.14s.\n",
		time.Now().UTC().Format(time.DateTime), *costNodes, runtime.NumCPU(), kernel, runtime.Version(), load)
	fmt.Fprintf(&b, "Medians of %d slices of %s (cached GETs: %d times as much), %d requests at once. The client http signs its payloads, and TCP is plaintext.\n",
		len(res.ours[res.rows[0]]), *costVolume, costGetVolume, costWorkers)
	if *costEnv != "" {
		fmt.Fprintf(&b, "These settings override that for the binary under test: %s.\n", *costEnv)
	}
	fmt.Fprintf(&b, "Times are CPU seconds of all nodes per GiB of bodies. Without requests, all clusters together use %.2f cores.\n", res.idleCores)
	floors := map[string][]float64{
		"get":      column(res.floors, func(f benchprobe.Floor) float64 { return f.Cached }),
		"get-cold": column(res.floors, func(f benchprobe.Floor) float64 { return f.Direct }),
	}
	if len(res.floors) > 0 {
		fmt.Fprintf(&b, "The floor, one read and one CRC32C pass, is %.3f with O_DIRECT and %.3f from the page cache.\n", median(floors["get-cold"]), median(floors["get"]))
	}
	b.WriteString("\n" + costLegend + "| op | size | client | shards | server | ratio | spread | idle | device | streams | from drive | baseline | ÷ baseline | ÷ floor | ÷ baseline (95 % interval) |\n" +
		strings.Repeat("|---", 15) + "|\n")
	for _, r := range res.rows {
		mid := func(value func(costSample) float64) float64 { return median(column(res.ours[r], value)) }
		server, baseline := serverTimes(res.ours[r]), serverTimes(res.baseline[r])
		overHTTP := serverTimes(res.ours[costRow{r.op, r.size, "http-tcp", r.streams}])
		edge, shards, _ := strings.Cut(r.via, "-")
		streams := ""
		if r.streams > 0 {
			streams = strconv.Itoa(r.streams)
		}
		spread := (slices.Max(server) - slices.Min(server)) / median(server)
		fmt.Fprintf(&b, "| %s | %s | %s | %s | %.3f | %s | %.0f %% | %.3f | %.2f | %s | %.0f %% | %s | %s | %s | %s |\n",
			r.op, config.FormatSize(r.size), edge, shards, median(server), formatMedian("%.2f", quotients(server, overHTTP)), 100*spread,
			mid(func(s costSample) float64 { return s.idle }), mid(func(s costSample) float64 { return s.device }),
			streams, 100*mid(func(s costSample) float64 { return s.fromDrive }), formatMedian("%.3f", baseline),
			formatMedian("%.2f", quotients(server, baseline)), formatMedian("%.2f", quotients(server, floors[r.op])),
			benchprobe.Interval(quotients(server, baseline)))
	}
	return b.String() + res.batchTable() + res.rangeTable()
}
