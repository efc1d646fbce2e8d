package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"objstore/cmd/objstore/devcluster"
	"objstore/internal/loadgen"
)

// startMinIO runs one MinIO process per node on loopback, and waits until all drives are online.
func startMinIO(ctx context.Context, binary, dir string, basePort int, l layout, https bool) (_ *cluster, err error) {
	scheme := "http://"
	var cert certificate
	if https {
		scheme = "https://"
		if cert, err = newCertificate(filepath.Join(dir, "certs")); err != nil {
			return nil, err
		}
	}
	state := &devcluster.State{AccessKey: "bench", SecretKey: rand.Text(), Region: "us-east-1"}
	var drives []string
	for i := range l.Nodes {
		n := devcluster.NodeState{Name: fmt.Sprintf("n%d", i+1), S3: fmt.Sprintf("%s127.0.0.1:%d", scheme, basePort+10*i)}
		for j := range l.Drives {
			path := filepath.Join(dir, n.Name, fmt.Sprintf("d%d", j+1))
			if err := os.MkdirAll(path, 0o700); err != nil {
				return nil, err
			}
			n.Data = append(n.Data, path)
			if l.Nodes > 1 {
				path = n.S3 + path
			}
			drives = append(drives, path)
		}
		state.Nodes = append(state.Nodes, n)
	}
	log, err := os.Create(filepath.Join(dir, "log"))
	if err != nil {
		return nil, err
	}
	defer func() { _ = log.Close() }()

	// The data is discarded, so cancelling ctx simply kills the processes.
	ctx, cancel := context.WithCancelCause(ctx)
	var exits []chan struct{}
	c := &cluster{State: state, roots: cert.roots, stop: func() error {
		cancel(nil)
		for _, exited := range exits {
			<-exited
		}
		return nil
	}}
	for i, n := range state.Nodes {
		addr := strings.TrimPrefix(n.S3, scheme)
		args := []string{"server", "--quiet", "--address", addr, "--certs-dir", filepath.Join(dir, "certs")}
		cmd := exec.CommandContext(ctx, binary, append(args, drives...)...)
		cmd.Env = minioEnv(state, dir, addr)
		if l.Nodes == wideNodes {
			cmd.Env = append(cmd.Env, "MINIO_STORAGE_CLASS_STANDARD=EC:4")
		}
		cmd.Stdout, cmd.Stderr = log, log
		cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
		if err := cmd.Start(); err != nil {
			return nil, errors.Join(err, c.stop())
		}
		state.Nodes[i].PID = cmd.Process.Pid
		exited := make(chan struct{})
		exits = append(exits, exited)
		go func() {
			defer close(exited)
			err := cmd.Wait()
			cancel(errors.Join(fmt.Errorf("node %s exited", n.Name), err))
		}()
	}
	if err := awaitMinIO(ctx, c); err != nil {
		text, _ := os.ReadFile(log.Name())
		return nil, errors.Join(fmt.Errorf("%w; its log ends with:\n%s", err, text[max(0, len(text)-2000):]), c.stop())
	}
	return c, nil
}

// minioEnv keeps MinIO's defaults, except for features that contact other hosts. It inherits only GOMAXPROCS.
func minioEnv(s *devcluster.State, home, addr string) []string {
	return []string{
		"HOME=" + home,
		"GOMAXPROCS=" + os.Getenv("GOMAXPROCS"),
		"MINIO_ROOT_USER=" + s.AccessKey,
		"MINIO_ROOT_PASSWORD=" + s.SecretKey,
		"MINIO_UPDATE=off",
		"MINIO_CALLHOME_ENABLE=off",
		"MINIO_BROWSER=off",
		// Allow drives on the root file system. MINIO_CI_CD would too, but it also shrinks the buffer pool.
		"MINIO_ROOTDRIVE_THRESHOLD_SIZE=1",
		// In a container, MinIO does not recognize a loopback address as its own unless it is told.
		"_MINIO_SERVER_LOCAL=" + addr,
	}
}

// awaitMinIO waits until every node writes to every drive. MinIO reports that it is healthy before all of its nodes are
// connected, and a run that started then would include refusals and the healing of missing shards.
func awaitMinIO(ctx context.Context, s *cluster) error {
	ctx, cancel := context.WithTimeout(ctx, upTimeout)
	defer cancel()
	for _, n := range s.Nodes {
		for {
			err := probeMinIO(ctx, s, n.S3)
			if err == nil {
				break
			}
			select {
			case <-ctx.Done():
				return fmt.Errorf("%w (%w)", context.Cause(ctx), err)
			case <-time.After(100 * time.Millisecond):
			}
		}
	}
	return nil
}

// probeMinIO writes through one node, and checks that each drive has a folder for the new keys.
func probeMinIO(ctx context.Context, s *cluster, endpoint string) error {
	if _, err := s.httpGet(ctx, endpoint+"/minio/health/cluster", http.Header{}); err != nil {
		return err
	}
	l := loadgen.Config{Endpoints: []string{endpoint}, AccessKey: s.AccessKey, SecretKey: s.SecretKey, Region: s.Region, RootCAs: s.roots,
		Bucket: "probe", Prefix: rand.Text() + "/", Op: "put", Size: 1, Concurrency: 1, Duration: 10 * time.Millisecond, Keep: true}
	if err := runChecked(ctx, l); err != nil {
		return err
	}
	for _, n := range s.Nodes {
		for _, drive := range n.Data {
			if _, err := os.Stat(filepath.Join(drive, l.Bucket, l.Prefix)); err != nil {
				return fmt.Errorf("a write through %s missed a drive: %w", endpoint, err)
			}
		}
	}
	return nil
}
