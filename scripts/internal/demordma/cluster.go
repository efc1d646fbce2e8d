package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"

	"objstore/client"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

const (
	nodeCount = 4
	bucket    = "demo"
)

type cluster struct {
	testcluster.Cluster
	dir         string
	credentials struct {
		AccessKey string `json:"access_key"`
		SecretKey string `json:"secret_key"`
	}
}

// start forms the cluster and waits until every pair of nodes has an RDMA connection on each port.
// enter is the command prefix that enters the nodes' network namespace.
func (c *cluster) start(ctx context.Context, binary string, enter []string) error {
	for i := range nodeCount {
		name := fmt.Sprint("n", i+1)
		c.Nodes = append(c.Nodes, &testcluster.Node{
			Name: name, Binary: binary, Prefix: enter,
			Host: nodeAddress(i), Dirs: []string{filepath.Join(c.dir, name)},
			Env: append(deviceEnv(c.dir, nodeDevices(i)), double.EnvFaults+"="+faultsFile(name), "OBJ_RDMA_INTERNODE=on",
				// The emulated adapter has no PFC configuration to read the class from.
				"OBJ_RDMA_TRAFFIC_CLASS=104",
				// A repeated GET would fill the cache, whose buffers look like a transfer in flight.
				testcluster.NoCache,
				// Every GET must pass the gateway, whose silent port the demo is about.
				"OBJ_S3_RDMA_DIRECT=off",
				// The nodes share one machine and one disk. Each sizes its memory for one core and
				// claims little space.
				"GOMAXPROCS=1", "OBJ_DRIVE_BALLAST_BYTES=16MiB", "OBJ_DRIVE_RESERVE_BYTES=64MiB",
				"OBJ_DRIVE_SEGMENT_BYTES=16MiB"),
		})
	}
	if err := c.Form(ctx); err != nil {
		return err
	}
	saved, err := os.ReadFile(filepath.Join(c.Nodes[0].Dirs[0], "credentials.json"))
	if err != nil {
		return err
	}
	if err := json.Unmarshal(saved, &c.credentials); err != nil {
		return err
	}
	return c.Await(ctx, "the RDMA paths", func() error {
		m, err := c.metrics(ctx)
		if paths := m.sum("rdma_paths", `state="ready"`); err == nil && int(paths) != len(ports)*nodeCount*(nodeCount-1) {
			return fmt.Errorf("only %d are ready", paths)
		}
		return err
	})
}

func faultsFile(node string) string { return "faults-" + node }

// silence makes a node's port carry nothing while its link stays up, as when a switch loses its uplinks.
func (c *cluster) silence(n *testcluster.Node, port string) error {
	return double.SetFaultsOf(c.dir, faultsFile(n.Name), "blackhole any 0 -1 "+port)
}

// connect returns a Go client of a node, once the bucket's metadata group has a leader.
func (c *cluster) connect(ctx context.Context, n *testcluster.Node) (*session, error) {
	cl, err := client.New(client.Config{Endpoint: n.S3(), Transport: client.TransportDC, SmallPutsOverRDMA: true,
		AccessKey: c.credentials.AccessKey, SecretKey: c.credentials.SecretKey})
	if err != nil {
		return nil, err
	}
	if err := cl.NoRDMA(); err != nil {
		return nil, fmt.Errorf("the client cannot use RDMA: %w", err)
	}
	buffer, err := cl.Alloc(partBytes)
	if err != nil {
		return nil, err
	}
	return &session{client: cl, buffer: buffer}, c.Await(ctx, "the bucket", func() error {
		err := cl.Delete(ctx, bucket, "absent")
		if s3Err, ok := errors.AsType[*client.Error](err); ok && s3Err.Code == "NoSuchBucket" {
			return errors.Join(err, cl.CreateBucket(ctx, bucket))
		}
		return err
	})
}

func (c *cluster) printLogs(w io.Writer) {
	for _, n := range c.Nodes {
		if n.Process != nil {
			fmt.Fprintf(w, "--- end of the log of %s\n%s\n", n.Name, testcluster.Tail(n.Process.Output()))
		}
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
