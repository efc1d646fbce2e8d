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

// WriteCalls returns a process's write system calls, to sockets and to files (proc_pid_io(5)).
func WriteCalls(pid int) (calls int64, err error) {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/io", pid))
	if err != nil {
		return 0, err
	}
	_, rest, _ := strings.Cut(string(b), "\nsyscw:")
	if _, err := fmt.Sscan(rest, &calls); err != nil {
		return 0, fmt.Errorf("proc io: %w", err)
	}
	return calls, nil
}
