package apps

import (
	"bytes"
	"context"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testwait"
)

// script returns the absolute path of a file in testdata.
func (f *fixture) script(name string) string {
	path, err := filepath.Abs(filepath.Join("testdata", name))
	f.check(err)
	return path
}

// run runs a program in the fixture's directory, requires success and returns the standard output.
func (f *fixture) run(program string, args ...string) []byte {
	f.Helper()
	out, stderr, err := f.try(program, args...)
	if err != nil {
		f.Fatalf("%s %q: %v\n%.2000s\n%s", program, args, err, out, stderr)
	}
	return out
}

// refused is run for a program that must fail. It returns the standard error.
func (f *fixture) refused(program string, args ...string) []byte {
	f.Helper()
	out, stderr, err := f.try(program, args...)
	if err == nil {
		f.Fatalf("%s %q succeeded:\n%.2000s", program, args, out)
	}
	return stderr
}

func (f *fixture) try(program string, args ...string) (out, errOut []byte, err error) {
	ctx, cancel := context.WithTimeout(f.Context(), patience.Limit)
	defer cancel()
	var stderr bytes.Buffer
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir = f.dir
	cmd.Env = f.env
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	out, err = cmd.Output()
	return out, stderr.Bytes(), err
}

// startDaemon starts cmd, polls ready until it succeeds, and stops the process when the test ends.
func startDaemon(t *testing.T, cmd *exec.Cmd, ready func() error) {
	t.Helper()
	var output bytes.Buffer
	cmd.Stdout, cmd.Stderr = &output, &output
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM}
	must.Succeed(t, cmd.Start())
	var exitErr error
	exited := make(chan struct{})
	go func() {
		exitErr = cmd.Wait()
		close(exited)
	}()
	t.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM) // it may have exited already
		defer time.AfterFunc(patience.Limit, func() { _ = cmd.Process.Kill() }).Stop()
		<-exited
		if t.Failed() {
			t.Logf("output of %q:\n%s", cmd.Args, &output)
		}
	})
	err := testwait.Retry(patience.Limit, func() error {
		err := ready()
		select {
		case <-exited:
			if err != nil {
				t.Fatalf("%q exited before it was ready: %v", cmd.Args, exitErr)
			}
		default:
		}
		return err
	})
	if err != nil {
		t.Fatalf("%q is not ready after %s: %v", cmd.Args, patience.Limit, err)
	}
}
