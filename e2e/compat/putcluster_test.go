package compat

import (
	"bytes"
	"fmt"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/format"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testsdk"
)

// putCluster is a cluster that a release formed, and that runs this binary now.
type putCluster struct {
	testcluster.Cluster
	b       testing.TB
	admin   *admin.Client
	clients []*s3.Client
	keys    int
}

func startPutCluster(b testing.TB, founder version, nodes int) *putCluster {
	return startPutClusterOf(b, founder, current, nodes)
}

// startPutClusterOf runs the given version instead of this binary. It finalizes an upgrade from
// below the serving level.
func startPutClusterOf(b testing.TB, founder, running version, nodes int) *putCluster {
	testenv.RequireE2E(b)
	c := &putCluster{b: b}
	network := testcluster.MustReserve(b)
	dir := b.TempDir()
	for i := range nodes {
		name := fmt.Sprint("n", i+1)
		n := &testcluster.Node{Name: name, Binary: founder.binary(), Host: network.Host(i + 1), Dirs: []string{filepath.Join(dir, name)},
			Env: []string{"OBJ_ROOT_ACCESS_KEY=" + accessKey, "OBJ_ROOT_SECRET_KEY=" + secretKey, "OBJ_S3_RDMA=off",
				"OBJ_META_GROUPS=2", "OBJ_DRIVE_RESERVE_BYTES=16MiB", "OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_VERIFY_INTERVAL=0"}}
		c.Nodes = append(c.Nodes, n)
		c.clients = append(c.clients, testsdk.S3(n.S3(), region, accessKey, secretKey))
	}
	testcluster.Manage(b, &c.Cluster)
	must.Succeed(c.b, c.Form(b.Context()))
	must.Succeed(c.b, testcluster.StopNodes(syscall.SIGTERM, c.Nodes...))
	for _, n := range c.Nodes {
		n.Binary = running.binary()
		n.Env = append(n.Env, benchprobe.LeaderLeaseFor(n.Binary)...)
		must.Succeed(c.b, n.Start("--existing"))
	}
	var err error
	c.admin, err = admin.NewClient([]string{c.Nodes[0].Admin()}, accessKey, secretKey, region)
	must.Succeed(c.b, err)
	if founder.level() < format.Serving {
		must.Succeed(c.b, c.Await(b.Context(), "the upgrade", func() error {
			_, err := c.admin.FinalizeUpgrade(b.Context())
			return err
		}))
	}
	must.Succeed(c.b, c.AwaitReady(b.Context()))
	_, err = c.clients[0].CreateBucket(b.Context(), &s3.CreateBucketInput{Bucket: new("bench")})
	must.Succeed(c.b, err)
	return c
}

// putObjects writes a thousand new objects on 16 connections.
func (c *putCluster) putObjects() {
	body := make([]byte, 16<<10)
	var g errgroup.Group
	g.SetLimit(16)
	for i := range 1000 {
		c.keys++
		key := fmt.Sprintf("some/folder/with/keys/%08d", c.keys)
		g.Go(func() error {
			_, err := c.clients[i%len(c.clients)].PutObject(c.b.Context(), &s3.PutObjectInput{Bucket: new("bench"), Key: &key, Body: bytes.NewReader(body)})
			return err
		})
	}
	must.Succeed(c.b, g.Wait())
}
