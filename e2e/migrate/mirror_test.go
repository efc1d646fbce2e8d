package migrate

import (
	"bytes"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"

	"objstore/internal/parse"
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
			r := &rig{T: t, home: t.TempDir()}
			r.old = r.startMinIO()
			objects := r.fill(name)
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

// fill creates the bucket of a case, and returns its number of objects.
func (r *rig) fill(name string) int {
	countText, sizeText, _ := strings.Cut(name, "x")
	count, err := strconv.Atoi(countText)
	r.check(err)
	size, err := parse.Size(sizeText)
	r.check(err)
	r.put(r.old, "bench", "")
	data := noise(int(size))
	var g errgroup.Group
	g.SetLimit(8)
	for i := range count {
		g.Go(func() error {
			_, err := r.old.PutObject(r.Context(), "bench", fmt.Sprintf("%d/%d", i/500, i),
				bytes.NewReader(data), size, minio.PutObjectOptions{DisableContentSha256: true})
			return err
		})
	}
	r.check(g.Wait())
	return count
}

func (r *rig) timeCopy(tool string, objects int) float64 {
	r.cluster, r.new = r.startCluster()
	r.put(r.new, "bench", "")
	cmd := r.migrateCommand()
	if tool == "mc" {
		cmd = r.command(r.tool("mc"), "mirror", "--quiet", "old/bench", "new/bench")
	}
	began := time.Now()
	peakKiB := r.peakMemory(cmd)
	seconds := time.Since(began).Seconds()
	for o := range r.new.ListObjectsIter(r.Context(), "bench", minio.ListObjectsOptions{Recursive: true}) {
		r.check(o.Err)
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
	r.check(cmd.Start())
	done := make(chan error, 1)
	go func() { done <- cmd.Wait() }()
	for tick := time.Tick(50 * time.Millisecond); ; {
		select {
		case err := <-done:
			r.check(err)
			return kib
		case <-tick:
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", cmd.Process.Pid)) // it may have ended
			if _, rest, found := strings.Cut(string(status), "VmHWM:"); found {
				_, err := fmt.Sscan(rest, &kib)
				r.check(err)
			}
		}
	}
}
