package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/benchprobe"
)

// usage is what the processes have used so far.
type usage struct {
	servers, client   float64 // CPU seconds, user and system
	peakNode, peakSum int64   // bytes
	read, written     int64   // bytes that the servers moved from and to the drive
}

func readUsage(s *devcluster.State) (usage, error) {
	var u usage
	for _, n := range s.Nodes {
		cpu, err := benchprobe.CPUSeconds(n.PID)
		if err != nil {
			return u, err
		}
		peak, err := peakBytes(n.PID)
		if err != nil {
			return u, err
		}
		read, written, err := benchprobe.DriveBytes(n.PID)
		if err != nil {
			return u, err
		}
		u.read += read
		u.written += written
		u.servers += cpu
		u.peakSum += peak
		u.peakNode = max(u.peakNode, peak)
	}
	var err error
	u.client, err = benchprobe.CPUSeconds(os.Getpid())
	return u, err
}

// peakBytes reads VmHWM, the largest resident set since the start or the last resetPeaks.
func peakBytes(pid int) (int64, error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	if err != nil {
		return 0, err
	}
	return parseStatus(string(b))
}

func parseStatus(s string) (int64, error) {
	for line := range strings.Lines(s) {
		if rest, ok := strings.CutPrefix(line, "VmHWM:"); ok {
			kb, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(rest), " kB"), 10, 64)
			return kb << 10, err
		}
	}
	return 0, fmt.Errorf("proc status: no VmHWM")
}

// resetPeaks sets VmHWM to the present size (clear_refs, value 5).
func resetPeaks(s *devcluster.State) error {
	for _, n := range s.Nodes {
		if err := os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", n.PID), []byte("5"), 0); err != nil {
			return err
		}
	}
	return nil
}

// freeBytes returns 0 when it cannot be found out.
func freeBytes(dir string) uint64 {
	var st unix.Statfs_t
	if unix.Statfs(dir, &st) != nil {
		return 0
	}
	return st.Bavail * uint64(st.Bsize)
}
