package migrate

import (
	"flag"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"objstore/internal/test/benchprobe"
	"objstore/internal/test/stores"
)

var (
	mirrorCases  = flag.String("mirror", "", "compare with mc mirror on these buckets, such as 5000x4KiB,16x64MiB")
	mirrorRounds = flag.Int("rounds", 3, "runs of each tool on each bucket")
)

// The tools take turns to copy one MinIO bucket into a new cluster, with their default settings.
func TestCompareWithMirror(t *testing.T) {
	if *mirrorCases == "" {
		t.Skip("a benchmark: run make bench-migrate")
	}
	for name := range strings.SplitSeq(*mirrorCases, ",") {
		t.Run(name, func(t *testing.T) {
			r := &rig{Rig: stores.New(t)}
			r.old = r.startMinIO()
			objects, size := r.Workload(name)
			r.Put(r.old, "bench", "")
			r.Fill(r.old, "bench", objects, size)
			var ratios []float64
			for round := range *mirrorRounds {
				seconds := map[string]float64{}
				for i := range 2 {
					tool := []string{"migrate", "mc"}[(round+i)%2]
					t.Run(tool, func(t *testing.T) { seconds[tool] = r.with(t).timeCopy(tool, objects) })
				}
				ratios = append(ratios, seconds["mc"]/seconds["migrate"])
			}
			slices.Sort(ratios)
			t.Logf("migrate is %.2f times as fast as mc mirror (median of %.2f)", ratios[len(ratios)/2], ratios)
		})
	}
}

func (r *rig) timeCopy(tool string, objects int) float64 {
	r.cluster, r.new = r.StartCluster()
	r.Put(r.new, "bench", "")
	cmd := r.migrateCommand()
	if tool == "mc" {
		cmd = r.command(r.Tool("mc"), "mirror", "--quiet", "old/bench", "new/bench")
	}
	began := time.Now()
	peakKiB := r.peakMemory(cmd)
	seconds := time.Since(began).Seconds()
	for o := range r.new.ListObjectsIter(r.Context(), "bench", minio.ListObjectsOptions{Recursive: true}) {
		r.Check(o.Err)
		objects--
	}
	if objects != 0 {
		r.Fatalf("%d objects are missing", objects)
	}
	r.Logf("%s: %.2f s, %.2f s of CPU, peak memory %d MiB", tool, seconds,
		(cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()).Seconds(), peakKiB>>10)
	return seconds
}

// peakMemory runs a command. It reads /proc, because a child's rusage starts at its parent's peak.
func (r *rig) peakMemory(cmd *exec.Cmd) (kib int) {
	cmd.Stderr = os.Stderr
	r.Check(cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for tick := time.Tick(50 * time.Millisecond); ; {
		select {
		case err := <-done:
			r.Check(err)
			return kib
		case <-tick:
			if peak, err := benchprobe.PeakResidentBytes(cmd.Process.Pid); err == nil { // it may have ended
				kib = peak >> 10
			}
		}
	}
}
