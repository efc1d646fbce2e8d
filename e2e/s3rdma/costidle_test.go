package s3rdma

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"objstore/internal/test/benchprobe"
)

var idleRound = flag.Duration("cost-idle", 0, "measure idle clusters, in rounds of this `length`")

// idleSettle outlasts the work that follows a cluster's start.
const idleSettle = 20 * time.Second

// TestWhatIdlingCosts measures the CPU time and the wake-ups of nodes that have RDMA on and get no
// requests. A baseline is measured during the same seconds. The figures are not judged.
func TestWhatIdlingCosts(t *testing.T) {
	if *idleRound <= 0 {
		t.Skip("a measurement; -cost-idle runs it")
	}
	if *costNodes < costGatewayNodes || *costRounds < 1 {
		t.Fatalf("expected at least %d nodes and one round", costGatewayNodes)
	}
	bed := newCostTestbed(t)
	paths := []*costPath{bed.path("rdma-rdma", "")}
	if *costBaseline != "" {
		paths = append(paths, bed.path("rdma-rdma", *costBaseline))
	}
	paths[0].cpuRate(idleSettle)
	var cpu, wakeUps [2][]float64 // of each path and round, per node and second
	for range *costRounds {
		var wg sync.WaitGroup
		for i, p := range paths {
			wg.Go(func() {
				before, nodes := p.wakeUps(), float64(len(p.nodes))
				cpu[i] = append(cpu[i], 1000*p.cpuRate(*idleRound)/nodes)
				wakeUps[i] = append(wakeUps[i], float64(p.wakeUps()-before)/idleRound.Seconds()/nodes)
			})
		}
		wg.Wait()
	}
	logIdleCost(t, "CPU ms", cpu[0], cpu[1])
	logIdleCost(t, "wake-ups", wakeUps[0], wakeUps[1])
}

func logIdleCost(t *testing.T, unit string, ours, baseline []float64) {
	t.Helper()
	var ratios []float64
	for i := range baseline {
		ratios = append(ratios, ours[i]/baseline[i])
	}
	line := fmt.Sprintf("%s per node and second: %.1f", unit, benchprobe.Median(ours))
	if len(ratios) > 0 {
		line += fmt.Sprintf(", baseline %.1f, ratio %s", benchprobe.Median(baseline), benchprobe.Interval(ratios))
	}
	t.Log(line)
}

// wakeUps returns how often the kernel has run a thread of the nodes, apart from their emulated devices.
func (p *costPath) wakeUps() (total int64) {
	for _, nd := range p.nodes {
		threads, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*", nd.Process.PID())) // the pattern is valid
		for _, thread := range threads {
			name, _ := os.ReadFile(thread + "/comm")
			stat, err := os.ReadFile(thread + "/schedstat")
			if err != nil || string(name) == "mlx5-engine\n" { // a thread may have ended
				continue
			}
			var onCPU, queued, runs int64
			if _, err := fmt.Sscan(string(stat), &onCPU, &queued, &runs); err != nil {
				p.t.Error(err)
			}
			total += runs
		}
	}
	return total
}
