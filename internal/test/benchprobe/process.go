package benchprobe

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// CPUSeconds returns a process's user and system time. It reads the CPU clock, because the 10 ms
// ticks of /proc/PID/stat are too coarse to tell when a server is idle.
func CPUSeconds(pid int) (float64, error) {
	clock := int32(^pid<<3 | 2) // as clock_getcpuclockid(3) computes it
	var t unix.Timespec
	if err := unix.ClockGettime(clock, &t); err != nil {
		return 0, fmt.Errorf("read the CPU time of process %d: %w", pid, err)
	}
	return time.Duration(t.Nano()).Seconds(), nil
}

// ThreadSeconds returns the CPU time that work uses on its own thread.
func ThreadSeconds(work func() error) (float64, error) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	var before, after unix.Timespec
	err := errors.Join(unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &before), work(),
		unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &after))
	return time.Duration(after.Nano() - before.Nano()).Seconds(), err
}

// DriveBytes returns the bytes that a process has read from and written to storage (proc_pid_io(5)). Reads from the page
// cache do not count.
func DriveBytes(pid int) (read, written int64, err error) {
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

// PeakResidentBytes returns the most resident memory that a process has had (proc_pid_status(5)).
func PeakResidentBytes(pid int) (int, error) {
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	_, text, alive := strings.Cut(string(status), "VmHWM:")
	if !alive {
		return 0, errors.Join(fmt.Errorf("process %d has ended", pid), err)
	}
	var kib int
	_, err = fmt.Sscan(text, &kib)
	return kib << 10, err
}

// TakePeakResidentBytes is PeakResidentBytes for the time since its last call. If the kernel refuses
// to reset the peak, it is that since the process's start.
func TakePeakResidentBytes(pid int) (int, error) {
	peak, err := PeakResidentBytes(pid)
	_ = os.WriteFile(fmt.Sprintf("/proc/%d/clear_refs", pid), []byte("5"), 0) // the peak can only be too high
	return peak, err
}
