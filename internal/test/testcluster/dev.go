package testcluster

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/patience"
)

// devLimit is longer than dev's own limit for a start, so that dev reports what it waited for.
const devLimit = patience.Limit + time.Minute

// Dev is a cluster run by `objstore dev`. Set the first group of fields, then call Start.
type Dev struct {
	Binary string
	Dir    string   // dev's output goes to Dir + ".log"
	Host   string   // of all listeners
	Port   int      // the base port; default BasePort
	Env    []string // added to Environ
	Args   []string // more flags, such as --nodes

	devcluster.State          // dev.json, as of the last Start or Refresh
	Process          *Process // nil while stopped
}

// Start starts the cluster, new or from its folder, and waits until all nodes are ready. After an
// error, nothing runs.
func (d *Dev) Start(ctx context.Context) (err error) {
	d.Port = cmp.Or(d.Port, BasePort)
	args := []string{"dev", "--dir", d.Dir, "--host", d.Host, "--base-port", strconv.Itoa(d.Port)}
	cmd := exec.Command(d.Binary, append(args, d.Args...)...)
	cmd.Env = append(Environ(), d.Env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
	if d.Process, err = StartProcess(cmd, d.Dir+".log"); err != nil {
		return err
	}
	if err := poll(ctx, devLimit, "objstore dev", d.Process.Err, d.Refresh); err != nil {
		return errors.Join(err, d.Stop())
	}
	return nil
}

// Refresh reads dev.json again, which changes when a node is started or added.
func (d *Dev) Refresh() error {
	state, err := devcluster.ReadState(d.Dir)
	if err == nil {
		d.State = *state
	}
	return err
}

// Stop stops the cluster if it runs. It reports a stop that hangs or leaves dev.json, and a data
// race in a node.
func (d *Dev) Stop() error {
	if d.Process == nil {
		return nil
	}
	d.Process.Signal(syscall.SIGTERM)
	problems := []error{d.Process.Wait()}
	d.Process = nil
	if _, err := os.Stat(filepath.Join(d.Dir, "dev.json")); !errors.Is(err, fs.ErrNotExist) {
		problems = append(problems, errors.New("dev.json is still there after the stop"))
	}
	for _, log := range d.Logs() {
		problems = append(problems, dataRace(log))
	}
	return errors.Join(problems...)
}

// Logs returns the log files of dev and its nodes.
func (d *Dev) Logs() []string {
	nodes, _ := filepath.Glob(filepath.Join(d.Dir, "*", "log")) // a folder named like a bad pattern has none
	return slices.Concat([]string{d.Dir + ".log"}, nodes)
}

// Run runs an objstore command and returns its standard output. An error includes all output.
func (d *Dev) Run(ctx context.Context, args ...string) ([]byte, error) {
	return output(ctx, append([]string{d.Binary}, args...), Environ())
}

func output(ctx context.Context, argv, env []string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, devLimit)
	defer cancel()
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	var stderr bytes.Buffer
	cmd.Env, cmd.Stderr = env, &stderr
	out, err := cmd.Output()
	if err != nil {
		return out, fmt.Errorf("%s: %w\n%s%s", cmd, err, out, &stderr)
	}
	return out, nil
}
