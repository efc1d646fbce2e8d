package main

import (
	"context"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/test/testcluster"
)

const (
	upTimeout  = 75 * time.Second
	benchNodes = 4
)

// cluster is a running store.
type cluster struct {
	*devcluster.State
	stop  func() error
	dev   *testcluster.Dev // nil unless objstore dev runs it
	roots *x509.CertPool   // nil without HTTPS

	prepared preparation // of the last load
	stored   []string    // prefixes whose objects exist
}

// startObjstore runs objstore dev and waits until it is ready. The nodes get this process's
// environment, so that any setting can be measured, followed by env.
func startObjstore(ctx context.Context, binary, dir string, basePort int, l layout, env ...string) (*cluster, error) {
	if err := os.MkdirAll(filepath.Dir(dir), 0o755); err != nil {
		return nil, err
	}
	dev := &testcluster.Dev{Binary: binary, Dir: dir, Host: "127.0.0.1", Port: basePort,
		Env: append(os.Environ(), env...), Args: []string{"--nodes", strconv.Itoa(l.Nodes), "--drives", strconv.Itoa(l.Drives)}}
	if err := dev.Start(ctx); err != nil {
		return nil, err
	}
	process := dev.Process
	return &cluster{State: &dev.State, dev: dev, stop: func() error {
		err := dev.Stop()
		if !process.Cmd.ProcessState.Success() {
			err = errors.Join(err, fmt.Errorf("objstore dev: %w", process.Err()))
		}
		return errors.Join(err, os.Remove(dir+".log"))
	}}, nil
}
