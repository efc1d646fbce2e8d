package double

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync/atomic"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// maxStepWait ends a step whose threads stay busy, because one may be spinning on the clock.
	maxStepWait = time.Second
	busyPause   = 100 * time.Microsecond // between two looks at a busy thread
	futexWake   = 1
)

// Clock steps the time of a fabric.
//
// Two cores cannot fill a port of 400 Gb/s, so the rate model stretches time. A fixed factor would
// have to suit the busiest moment on the slowest machine. Instead, the time stands still while any
// thread of the watched processes runs, or waits for a core or a disk. Their work therefore takes
// no time, and only ports, delays and timers do. A step that comes too early makes work look
// slower, never faster.
//
// The device always follows this clock, and Go programs do if they link testdata/modeltime. One
// goroutine calls StopClock, Step and Resume.
type Clock struct {
	Steps, Forced int // all steps, and those that were taken while a thread was still busy

	file    *os.File
	mapping []byte
	shared  *sharedClock
	links   map[int]uint64      // by process: the link count of its task folder, which counts threads
	threads map[string]*os.File // stat files, by thread ID
}

// sharedClock is shared_clock of src/clock.c.
type sharedClock struct {
	state  atomic.Int64
	steps  atomic.Uint32
	notice uint32
}

// StopClock stops the time of the fabric in dir, on which a device must have been opened. Step
// waits for the given processes.
func StopClock(dir string, pids ...int) (*Clock, error) {
	file, err := os.OpenFile(filepath.Join(dir, "clock"), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	size := int(unsafe.Sizeof(sharedClock{}))
	mapping, err := unix.Mmap(int(file.Fd()), 0, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("map %s: %w", file.Name(), err), file.Close())
	}
	c := &Clock{file: file, mapping: mapping, shared: (*sharedClock)(unsafe.Pointer(&mapping[0])),
		links: map[int]uint64{}, threads: map[string]*os.File{}}
	for _, pid := range pids {
		c.links[pid] = 0
	}
	runtime.LockOSThread() // Step must know which thread not to wait for
	// Stop a little ahead, so that no reader has seen a later time. Until then, the devices wake up
	// from their polling and begin to wait for steps.
	ahead := MachineTime() + 50*time.Millisecond
	err = c.set(c.shared.state.Load() + int64(ahead))
	pauseUntil(ahead)
	return c, err
}

func pauseUntil(machineTime time.Duration) {
	until := unix.NsecToTimespec(int64(machineTime))
	for MachineTime() < machineTime {
		_ = unix.ClockNanosleep(unix.CLOCK_MONOTONIC, unix.TIMER_ABSTIME, &until, nil) // may be interrupted
	}
}

// MachineTime reads the kernel's monotonic clock, which a Clock does not affect.
func MachineTime() time.Duration {
	var now unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) // this clock always exists
	return time.Duration(now.Nano())
}

// Step advances the time by d, and waits until the processes are idle.
func (c *Clock) Step(d time.Duration) error {
	c.Steps++
	if err := c.set(c.shared.state.Load() + int64(d)); err != nil {
		return err
	}
	deadline := MachineTime() + maxStepWait
	for idle := false; !idle; {
		pauseUntil(MachineTime() + busyPause)
		if err := c.findThreads(); err != nil {
			return err
		}
		idle = true
		for _, stat := range c.threads {
			for ; isBusy(stat); idle = false {
				if MachineTime() > deadline {
					c.Forced++
					return nil
				}
				pauseUntil(MachineTime() + busyPause)
			}
		}
	}
	return nil
}

// Resume lets the time run freely from where it stands, and releases c.
func (c *Clock) Resume() error {
	defer runtime.UnlockOSThread()
	pauseUntil(time.Duration(c.shared.state.Load())) // the fabric's time can lag, but not lead
	err := c.set(c.shared.state.Load() - int64(MachineTime()))
	for _, stat := range c.threads {
		err = errors.Join(err, stat.Close())
	}
	return errors.Join(err, unix.Munmap(c.mapping), c.file.Close())
}

// set changes the time, and wakes the devices and the programs that watch the file.
func (c *Clock) set(state int64) error {
	c.shared.state.Store(state)
	c.shared.steps.Add(1)
	_, _, errno := unix.Syscall(unix.SYS_FUTEX, uintptr(unsafe.Pointer(&c.shared.steps)), futexWake, math.MaxInt32)
	if errno != 0 {
		return fmt.Errorf("wake the devices: %w", errno)
	}
	_, err := c.file.WriteAt([]byte{0}, int64(unsafe.Offsetof(c.shared.notice)))
	return err
}

// findThreads opens the stat files of new threads.
func (c *Clock) findThreads() error {
	for pid, links := range c.links {
		dir := fmt.Sprintf("/proc/%d/task", pid)
		var stat unix.Stat_t
		if err := unix.Stat(dir, &stat); err != nil {
			return fmt.Errorf("watch process %d: %w", pid, err)
		}
		if c.links[pid] = uint64(stat.Nlink); c.links[pid] == links { //nolint:unconvert // 32 bits on arm64
			continue
		}
		threads, err := os.ReadDir(dir)
		if err != nil {
			return err
		}
		for _, thread := range threads {
			id := thread.Name()
			if c.threads[id] != nil || id == strconv.Itoa(unix.Gettid()) {
				continue
			}
			if file, err := os.Open(filepath.Join(dir, id, "stat")); err == nil {
				c.threads[id] = file
			} else if !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	return nil
}

// isBusy reports whether a thread is runnable or waits for a disk.
func isBusy(stat *os.File) bool {
	var line [32]byte              // "ID (NAME) STATE ..."
	_, _ = stat.ReadAt(line[:], 0) // a thread that has ended leaves it empty
	return bytes.Contains(line[:], []byte(") R")) || bytes.Contains(line[:], []byte(") D"))
}
