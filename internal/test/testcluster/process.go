package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"objstore/internal/test/patience"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

const tailBytes = 6000 // of a log that is quoted

// Environ returns this process's environment without the settings of objstore and of AWS clients.
func Environ() []string { return testenv.Environ() }

// Process is a child process that writes its output to a file and ends with its parent.
type Process struct {
	Cmd *exec.Cmd // ProcessState is valid once Exited is closed

	log    string
	offset int64 // where this process's output begins
	exited chan struct{}
}

// StartProcess starts cmd and appends its output to the file log. Unless cmd has a SysProcAttr, it
// is killed when this process ends.
func StartProcess(cmd *exec.Cmd, log string) (*Process, error) {
	file, err := os.OpenFile(log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, err
	}
	defer func() { _ = file.Close() }() // the child has its own descriptor
	info, err := file.Stat()
	if err != nil {
		return nil, err
	}
	cmd.Stdout, cmd.Stderr = file, file
	if cmd.SysProcAttr == nil {
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &Process{Cmd: cmd, log: log, offset: info.Size(), exited: make(chan struct{})}
	go func() {
		_ = cmd.Wait() // callers read ProcessState
		close(p.exited)
	}()
	return p, nil
}

// PID returns the process's ID.
func (p *Process) PID() int { return p.Cmd.Process.Pid }

// Exited is closed when the process has ended.
func (p *Process) Exited() <-chan struct{} { return p.exited }

// Output returns what the process has written so far.
func (p *Process) Output() string {
	b, err := os.ReadFile(p.log)
	if err != nil {
		return err.Error()
	}
	return string(b[min(p.offset, int64(len(b))):])
}

// Err returns nil while the process runs, and afterwards an error with the end of its output.
func (p *Process) Err() error {
	select {
	case <-p.exited:
		return fmt.Errorf("the process ended with %s:\n%s", p.Cmd.ProcessState, Tail(p.Output()))
	default:
		return nil
	}
}

// Signal sends a signal, unless the process has ended.
func (p *Process) Signal(sig syscall.Signal) {
	_ = p.Cmd.Process.Signal(sig) // it fails only for a child that has ended
}

// Kill kills the process and waits until it has ended.
func (p *Process) Kill() {
	p.Signal(syscall.SIGKILL)
	<-p.exited
}

// Wait waits until the process has ended, with any status. It kills a process that hangs, and
// returns an error.
func (p *Process) Wait() error {
	select {
	case <-p.exited:
		return nil
	case <-time.After(patience.Limit):
		p.Kill()
		return fmt.Errorf("the process did not end within %s", patience.Limit)
	}
}

// Tail returns the end of a log, for messages.
func Tail(log string) string { return log[max(0, len(log)-tailBytes):] }

// Poll calls try until it succeeds or limit has passed.
func Poll(ctx context.Context, limit time.Duration, what string, try func() error) error {
	return poll(ctx, limit, what, func() error { return nil }, try)
}

// poll is Poll, but gives up at once when fatal fails.
func poll(ctx context.Context, limit time.Duration, what string, fatal, try func() error) error {
	var last, failure error
	ended := testwait.Poll(ctx, limit, testwait.Slow, func() bool {
		last = try()
		failure = fatal()
		return last == nil || failure != nil
	})
	switch {
	case failure != nil:
		return fmt.Errorf("waiting for %s: %w", what, failure)
	case !ended:
		cause := cmp.Or(ctx.Err(), context.DeadlineExceeded)
		return fmt.Errorf("waiting for %s: %w; last result: %w", what, cause, last)
	}
	return nil
}

// dataRace returns the first report of the race detector in a log file, as an error.
func dataRace(log string) error {
	b, err := os.ReadFile(log)
	if err != nil {
		return err
	}
	if at := bytes.Index(b, []byte("WARNING: DATA RACE")); at >= 0 {
		return fmt.Errorf("%s:\n%s", log, b[at:min(len(b), at+tailBytes)])
	}
	return nil
}
