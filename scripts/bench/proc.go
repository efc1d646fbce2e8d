package main

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/devcluster"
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
		cpu, err := cpuSeconds(n.PID)
		if err != nil {
			return u, err
		}
		peak, err := peakBytes(n.PID)
		if err != nil {
			return u, err
		}
		read, written, err := driveBytes(n.PID)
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
	u.client, err = cpuSeconds(os.Getpid())
	return u, err
}

// cpuSeconds returns a process's user and system time. It reads the CPU clock, because the 10 ms
// ticks of /proc/PID/stat are too coarse to tell when a server is idle.
func cpuSeconds(pid int) (float64, error) {
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()).Seconds(), nil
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

// driveBytes returns the bytes that a process has read from and written to storage (proc_pid_io(5)). Reads from the page
// cache do not count.
func driveBytes(pid int) (read, written int64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, 0, err
	}
	_, rest, _ := strings.Cut(string(b), "\nread_bytes:")
	if _, err := fmt.Sscanf(rest, "%d\nwrite_bytes: %d", &read, &written); err != nil {
		return 0, 0, fmt.Errorf("proc io: %w", err)
	}
	return read, written, nil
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
