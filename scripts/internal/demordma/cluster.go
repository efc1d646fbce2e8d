package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/client"
)

const (
	nodeCount    = 4
	accessKey    = "demo"
	bucket       = "demo"
	waitLimit    = 3 * time.Minute
	pollInterval = 200 * time.Millisecond
)

type cluster struct {
	dir, binary string
	enter       []string // command prefix that enters the nodes' network namespace
	secretKey   string
	nodes       []*node
}

type node struct {
	name, address, logPath string
	cmd                    *exec.Cmd
	exited                 chan error // receives once
	killed                 bool
}

// start forms the cluster and waits until every pair of nodes has an RDMA connection.
func (c *cluster) start(ctx context.Context) error {
	c.secretKey = rand.Text()
	if err := c.startNode("--bootstrap-expect", fmt.Sprint(nodeCount)); err != nil {
		return err
	}
	founder, err := admin.NewClient([]string{"http://" + nodeAddress(0) + ":9001"}, accessKey, c.secretKey, "us-east-1")
	if err != nil {
		return err
	}
	for i := 1; i < nodeCount; i++ {
		tokenFile := filepath.Join(c.dir, fmt.Sprint("token", i))
		if err := c.waitFor(ctx, "a join token", func(ctx context.Context) error {
			token, err := founder.Token(ctx, time.Hour, "")
			if err != nil {
				return err
			}
			return os.WriteFile(tokenFile, []byte(token.Token), 0o600)
		}); err != nil {
			return err
		}
		if err := c.startNode("--join", nodeAddress(0), "--token-file", tokenFile); err != nil {
			return err
		}
	}
	return c.waitFor(ctx, "the cluster", c.ready)
}

func (c *cluster) ready(ctx context.Context) error {
	for _, n := range c.nodes {
		if _, err := fetch(ctx, "http://"+n.address+":9000/-/ready"); err != nil {
			return err
		}
	}
	m, err := c.metrics(ctx)
	if paths := m.sum("rdma_paths", `state="ready"`); err == nil && paths != nodeCount*(nodeCount-1) {
		return fmt.Errorf("only %d RDMA paths are ready", paths)
	}
	return err
}

func (c *cluster) startNode(flags ...string) error {
	n := &node{name: fmt.Sprint("n", len(c.nodes)+1), address: nodeAddress(len(c.nodes)), exited: make(chan error, 1)}
	data := filepath.Join(c.dir, n.name)
	if err := os.Mkdir(data, 0o700); err != nil {
		return err
	}
	n.logPath = data + ".log"
	log, err := os.Create(n.logPath)
	if err != nil {
		return err
	}
	args := slices.Concat(c.enter, []string{c.binary, "server", data, "--name", n.name,
		"--s3", n.address + ":9000", "--admin", n.address + ":9001", "--internode", n.address + ":9002", "--gossip", n.address + ":7946"}, flags)
	n.cmd = exec.Command(args[0], args[1:]...)
	n.cmd.Stdout, n.cmd.Stderr = log, log
	n.cmd.Env = append(deviceEnv(c.dir, n.address), "OBJ_RDMA_INTERNODE=on",
		"OBJ_ROOT_ACCESS_KEY="+accessKey, "OBJ_ROOT_SECRET_KEY="+c.secretKey,
		"OBJ_RDMA_TRAFFIC_CLASS=104", // the emulated adapter has no PFC configuration to read the class from
		// The nodes share one machine and one disk. Each sizes its memory for one core and claims little space.
		"GOMAXPROCS=1", "OBJ_DRIVE_BALLAST_BYTES=16MiB", "OBJ_DRIVE_RESERVE_BYTES=64MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB")
	if err := errors.Join(n.cmd.Start(), log.Close()); err != nil {
		return err
	}
	go func() { n.exited <- n.cmd.Wait() }()
	c.nodes = append(c.nodes, n)
	return nil
}

func (n *node) kill() error {
	if err := n.cmd.Process.Kill(); err != nil {
		return fmt.Errorf("kill %s: %w", n.name, err)
	}
	if err := <-n.exited; err == nil {
		return fmt.Errorf("%s stopped before it was killed", n.name)
	}
	n.killed = true
	return nil
}

// connect returns an RDMA client of a node, once the bucket's metadata group has a leader.
func (c *cluster) connect(ctx context.Context, n *node) (session, error) {
	cl, err := client.New(client.Config{Endpoint: "http://" + n.address + ":9000", AccessKey: accessKey, SecretKey: c.secretKey, Transport: client.TransportDC})
	if err != nil {
		return session{}, err
	}
	if err := cl.NoRDMA(); err != nil {
		return session{}, fmt.Errorf("the client cannot use RDMA: %w", err)
	}
	buffer, err := cl.Alloc(partBytes)
	if err != nil {
		return session{}, err
	}
	return session{cl, buffer}, c.waitFor(ctx, "the bucket", func(ctx context.Context) error {
		err := cl.Delete(ctx, bucket, "absent")
		if s3Err, ok := errors.AsType[*client.Error](err); ok && s3Err.Code == "NoSuchBucket" {
			return errors.Join(err, cl.CreateBucket(ctx, bucket))
		}
		return err
	})
}

// waitFor polls until try succeeds, a node exits unexpectedly or waitLimit passes.
func (c *cluster) waitFor(ctx context.Context, what string, try func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, waitLimit)
	defer cancel()
	for {
		for _, n := range c.nodes {
			if len(n.exited) > 0 {
				return fmt.Errorf("%s ended unexpectedly: %s", n.name, n.cmd.ProcessState)
			}
		}
		err := try(ctx)
		if err == nil {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("waited %s for %s: %w", waitLimit, what, err)
		case <-time.After(pollInterval):
		}
	}
}

func (c *cluster) printLogs(w io.Writer) {
	const tailLines = 10
	for _, n := range c.nodes {
		text, err := os.ReadFile(n.logPath)
		if err != nil {
			text = []byte(err.Error())
		}
		lines := slices.Collect(strings.Lines(string(text)))
		fmt.Fprintf(w, "--- end of the log of %s\n%s\n", n.name, strings.Join(lines[max(0, len(lines)-tailLines):], ""))
	}
}

func fetch(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return "", fmt.Errorf("%s: %s", url, resp.Status)
	}
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}
