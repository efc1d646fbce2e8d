package s3rdma

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"
)

var (
	cpRounds = flag.Int("cp-rounds", 0, "compare objstore cp with s5cmd this many times")
	cpMiB    = flag.Int64("cp-mib", 1024, "size of the large file in that comparison")
)

// cpTimes are the seconds of each round.
type cpTimes struct{ wall, synced, cpu []float64 }

// measure also times a sync after the command, because s5cmd leaves its files in the page cache.
func (r *cpRig) measure(times *cpTimes, cmd *exec.Cmd, texts ...string) {
	r.Exec(0, r.Command("sync", "-f", "."))
	began := time.Now()
	r.succeeds(cmd, texts...)
	times.wall = append(times.wall, time.Since(began).Seconds())
	r.Exec(0, r.Command("sync", "-f", "."))
	times.synced = append(times.synced, time.Since(began).Seconds())
	times.cpu = append(times.cpu, (cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds())
}

// TestCompareCpWithS5cmd uses one node, because s5cmd takes one endpoint. Both have their defaults.
func TestCompareCpWithS5cmd(t *testing.T) {
	if *cpRounds == 0 {
		t.Skip("make bench-cp runs this")
	}
	r := startCpRig(t, 1)
	r.randomFile("large/file", *cpMiB<<20)
	r.goSources("src/runtime", "tree")
	s5cmd := func(from, to string) *exec.Cmd {
		return r.withKeys(r.Tool("s5cmd"), "--log", "error", "--endpoint-url", r.c.nodes[0].url(), "cp", from, to)
	}
	mid := func(all []float64) float64 { return slices.Sorted(slices.Values(all))[len(all)/2] }
	table := "| Copy | s5cmd, s | With sync | cp by HTTP, s | Rate | s5cmd, CPU s | cp by HTTP | cp by RDMA | CPU by RDMA |\n"
	for _, data := range []string{"tree", "large"} {
		var theirs, byHTTP, byRDMA [2]cpTimes
		for round := range *cpRounds {
			out := fmt.Sprintf("out/%d", round)
			remote := fmt.Sprintf("s3://bucket/%s%d", data, round)
			r.measure(&theirs[0], s5cmd(data+"/", remote+"s/"))
			r.measure(&theirs[1], s5cmd(remote+"s/*", out+"s/"))
			r.measure(&byHTTP[0], r.cp(data, remote+"h", "--no-rdma"))
			r.measure(&byHTTP[1], r.cp(remote+"h", out+"h", "--no-rdma"))
			r.measure(&byRDMA[0], r.cp(data, remote+"r"), "by RDMA")
			r.measure(&byRDMA[1], r.cp(remote+"r", out+"r"), "by RDMA,")
			if data == "large" { // ext4 is slow to create files just after many were removed
				r.Check(os.RemoveAll(filepath.Join(r.Home, "out")))
			}
		}
		for i, direction := range []string{"up", "down"} {
			rate, cpu := mid(theirs[i].wall)/mid(byHTTP[i].wall), mid(byRDMA[i].cpu)/mid(theirs[i].cpu)
			table += fmt.Sprintf("| %s, %s | %.2f | %.2f | %.2f | %.2f | %.2f | %.2f | %.2f | %.2f |\n", data, direction,
				mid(theirs[i].wall), mid(theirs[i].synced), mid(byHTTP[i].wall), rate,
				mid(theirs[i].cpu), mid(byHTTP[i].cpu), mid(byRDMA[i].cpu), cpu)
			if rate < 0.8 || (data == "large" && cpu > 0.5) {
				t.Errorf("%s, %s: expected at least 0.8 of s5cmd's rate, and for a large file at most 0.5 of its CPU time", data, direction)
			}
		}
	}
	t.Log("\n" + table)
}
