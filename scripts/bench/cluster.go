package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"time"

	"objstore/cmd/objstore/devcluster"
)

const (
	upTimeout   = 2 * time.Minute
	downTimeout = 15 * time.Second
	benchNodes  = 4
)

// cluster is a running store.
type cluster struct {
	*devcluster.State
	stop func() error
}

// startObjstore runs objstore dev and waits for its dev.json.
func startObjstore(ctx context.Context, binary, dir string, basePort int, l layout, env ...string) (*cluster, error) {
	cmd := exec.Command(binary, "dev", "--dir", dir, "--nodes", strconv.Itoa(l.Nodes), "--drives", strconv.Itoa(l.Drives), "--base-port", strconv.Itoa(basePort))
	cmd.Env = append(os.Environ(), env...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGTERM, Setpgid: true}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	stop := func() error {
		cmd.Process.Signal(syscall.SIGTERM)
		select {
		case err := <-exited:
			return err
		case <-time.After(downTimeout):
			cmd.Process.Kill()
			return fmt.Errorf("objstore dev did not stop within %s", downTimeout)
		}
	}
	deadline := time.Now().Add(upTimeout)
	for {
		s, err := devcluster.ReadState(dir)
		if err == nil {
			return &cluster{State: s, stop: stop}, nil
		}
		select {
		case e := <-exited:
			return nil, fmt.Errorf("objstore dev ended: %w", e)
		case <-ctx.Done():
			return nil, errors.Join(ctx.Err(), stop())
		case <-time.After(100 * time.Millisecond):
		}
		if time.Now().After(deadline) {
			return nil, errors.Join(err, stop())
		}
	}
}
