package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"objstore/cmd/objstore/devcluster"
)

const (
	startTimeout = 2 * time.Minute
	idleTimeout  = 5 * time.Minute
	idleWindow   = 100 * time.Millisecond
	idleCPU      = idleWindow / 25 // per node and window; timers and heartbeats stay below it
	idleWindows  = 2               // in a row, so that a compaction that waits for one sync does not look finished
	loadStep     = 50_000          // objects between two saves of the count
	countFile    = "objects"
)

// cluster is a running dev cluster with one bucket, which holds the objects numbered 0 to objects-1.
type cluster struct {
	dir     string
	cmd     *exec.Cmd
	exited  chan struct{} // closed when cmd has ended
	exitErr error
	state   *devcluster.State
	bodies  []body
	objects int
}

func startCluster(o *options, dir string, port int) (*cluster, error) {
	c := &cluster{dir: dir, exited: make(chan struct{}), bodies: newBodies(o.size)}
	c.cmd = exec.Command(o.binary, "dev", "--dir", dir, "--nodes", strconv.Itoa(o.nodes), "--base-port", strconv.Itoa(port))
	c.cmd.Stderr = os.Stderr
	c.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
	if err := c.cmd.Start(); err != nil {
		return nil, err
	}
	go func() {
		c.exitErr = c.cmd.Wait()
		close(c.exited)
	}()
	timeout := time.After(startTimeout)
	for {
		select {
		case <-c.exited:
			return nil, errors.Join(errors.New("objstore dev ended before it was ready"), c.exitErr)
		case <-timeout:
			return nil, errors.Join(fmt.Errorf("objstore dev was not ready within %s", startTimeout), c.stop())
		case <-time.After(100 * time.Millisecond):
		}
		if s, err := devcluster.ReadState(dir); err == nil {
			c.state = s
			return c, nil
		}
	}
}

func (c *cluster) stop() error {
	_ = c.cmd.Process.Signal(syscall.SIGTERM) // fails only if the process has ended
	<-c.exited                                // dev kills nodes that do not stop in time
	return c.exitErr
}

// load fills the bucket up to the given number of objects, and prints the cost of each step.
func (c *cluster) load(ctx context.Context, objects int, out io.Writer) error {
	saved, err := os.ReadFile(filepath.Join(c.dir, countFile))
	if err == nil {
		c.objects, err = strconv.Atoi(string(saved))
	} else if errors.Is(err, fs.ErrNotExist) {
		if err = c.createBucket(ctx); err == nil {
			err = c.saveCount()
		}
	}
	if err != nil {
		return fmt.Errorf("prepare %s: %w", c.dir, err)
	}
	for c.objects < objects {
		n := min(loadStep, objects-c.objects)
		cpu, err := c.measure(ctx, "put", n)
		if err != nil {
			return fmt.Errorf("load %s: %w", c.dir, err)
		}
		fmt.Fprintf(out, "loaded %d of %d objects, %d µs of server CPU per PUT\n", c.objects, objects, cpu.Microseconds()/int64(n))
	}
	_, err = c.waitIdle(ctx)
	return err
}

func (c *cluster) saveCount() error {
	return os.WriteFile(filepath.Join(c.dir, countFile), []byte(strconv.Itoa(c.objects)), 0o600)
}

// measure returns the servers' CPU time for n requests, including the flushes and compactions that follow them.
func (c *cluster) measure(ctx context.Context, op string, n int) (time.Duration, error) {
	before, err := c.cpu()
	if err != nil {
		return 0, err
	}
	if err := c.send(ctx, op, n); err != nil {
		return 0, err
	}
	if op == "put" {
		c.objects += n
		if err := c.saveCount(); err != nil {
			return 0, err
		}
	}
	after, err := c.waitIdle(ctx)
	return after - before, err
}

// waitIdle waits until the servers have no background work left, and returns their CPU time.
func (c *cluster) waitIdle(ctx context.Context) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(ctx, idleTimeout)
	defer cancel()
	last, err := c.cpu()
	for idle := 0; err == nil && idle < idleWindows; {
		select {
		case <-ctx.Done():
			return 0, fmt.Errorf("wait for the servers to become idle: %w", ctx.Err())
		case <-time.After(idleWindow):
		}
		previous := last
		last, err = c.cpu()
		if idle++; last-previous > idleCPU*time.Duration(len(c.state.Nodes)) {
			idle = 0
		}
	}
	return last, err
}

// cpu returns the user and system time of all servers.
func (c *cluster) cpu() (time.Duration, error) {
	var sum time.Duration
	for _, n := range c.state.Nodes {
		clock := int32(^n.PID<<3 | 2) // the process's CPU clock, as clock_getcpuclockid(3) computes it
		var t unix.Timespec
		if err := unix.ClockGettime(clock, &t); err != nil {
			return 0, fmt.Errorf("read the CPU time of node %s: %w", n.Name, err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum, nil
}

// peakBytes returns the largest resident set that any server has had since it started.
func (c *cluster) peakBytes() (int64, error) {
	var peak int64
	for _, n := range c.state.Nodes {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID))
		if err != nil {
			return 0, err
		}
		_, value, _ := strings.Cut(string(status), "VmHWM:")
		var kib int64
		if _, err := fmt.Sscan(value, &kib); err != nil {
			return 0, fmt.Errorf("read VmHWM of node %s: %w", n.Name, err)
		}
		peak = max(peak, kib<<10)
	}
	return peak, nil
}
