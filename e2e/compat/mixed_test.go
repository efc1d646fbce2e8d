package compat

import (
	"fmt"
	"os/exec"
	"slices"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

func TestMixedClusterOverRDMA(t *testing.T) {
	lib, fabric := t.TempDir(), t.TempDir()
	must.Succeed(t, double.Build(lib))
	c := newCluster(t)
	for i, n := range c.nodes {
		address := fmt.Sprintf("10.77.0.%d", i+1)
		testcluster.MustRun(t, exec.Command("ip", "address", "replace", address+"/24", "dev", "lo"))
		n.Env = append(double.Env(n.Env, lib, fabric, "mlx5_0@"+address),
			"OBJ_RDMA_INTERNODE=on", "OBJ_RDMA_POOL_BYTES=64MiB", "OBJ_RDMA_TRAFFIC_CLASS=0")
	}
	m := c.bootstrapMixed()
	c.awaitRDMA(m, fabric)
	c.exchangeEncrypted(m)
	c.rollingUpgrade(m)
	c.awaitRDMA(m, fabric)
}

func TestMixedClusterInPlaintext(t *testing.T) {
	c := newCluster(t)
	c.setenv("OBJ_SHARD_TLS=off")
	m := c.bootstrapMixed()
	for i, n := range c.nodes {
		m.writer(t, n, bucketName(i)).put("object", fileSize)
	}
	c.exchangeEncrypted(m)
	c.verifyShards(m)
	for _, n := range c.nodes {
		m.verify(t, n)
	}
	m.verifyBatches(t, c.nodes[1])
	c.checkMixedTraffic()
	c.checkMixedCommands()
	c.checkMixedDiagnosis()
	c.checkMixedUploadOrder()
}

// checkMixedUploadOrder starts an upload with the release's random ID and then some with this version's.
// Each version must list them in that order, and accept the other's IDs. Versions must alternate by node.
func (c *testCluster) checkMixedUploadOrder() {
	ctx, key := c.t.Context(), new("ordered")
	for group := range groupCount {
		bucket, vias := new(bucketName(group)), []int{0, 1, 3, 1}
		var ids []string
		for _, via := range vias {
			out, err := c.nodes[via].s3.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: bucket, Key: key})
			must.Succeed(c.t, err)
			ids = append(ids, *out.UploadId)
		}
		for _, n := range c.nodes[:2] {
			var listed []string
			pages := s3.NewListMultipartUploadsPaginator(n.s3, &s3.ListMultipartUploadsInput{Bucket: bucket, Prefix: key, MaxUploads: new(int32(1))})
			for pages.HasMorePages() {
				page, err := pages.NextPage(ctx)
				must.Succeed(c.t, err)
				for _, u := range page.Uploads {
					listed = append(listed, *u.UploadId)
				}
			}
			if !slices.Equal(listed, ids) {
				c.t.Errorf("%s lists %q, want %q", n.Name, listed, ids)
			}
		}
		for i, via := range vias {
			_, err := c.nodes[1-via%2].s3.AbortMultipartUpload(ctx, &s3.AbortMultipartUploadInput{Bucket: bucket, Key: key, UploadId: &ids[i]})
			must.Succeed(c.t, err)
		}
	}
}

// bootstrapMixed forms a healthy cluster in which the versions alternate. It can encrypt.
func (c *testCluster) bootstrapMixed() manifest {
	c.useEncryption()
	c.bootstrap(previous, current, previous, current)
	c.awaitHealthy()
	m := manifest{}
	for i := range groupCount { // first, so that each group gets one
		m.writer(c.t, c.nodes[0], bucketName(i))
	}
	return m
}

// exchangeEncrypted has each version read the large encrypted objects of the other.
func (c *testCluster) exchangeEncrypted(m manifest) {
	m.createEncryptedBuckets(c.t, c.nodes[0])
	for _, n := range c.nodes[:2] {
		m.writeLargeEncrypted(c.t, n, n.Name+"/")
	}
	for _, n := range c.nodes[:2] {
		m.verify(c.t, n)
	}
}

// awaitRDMA writes and reads through every node until the device has seen each process read shard data from each other one.
func (c *testCluster) awaitRDMA(m manifest, fabric string) {
	c.poll("RDMA between all nodes", func() error {
		for i, n := range c.nodes {
			w := m.writer(c.t, n, bucketName(i))
			w.put("rdma", fileSize)
			must.Succeed(c.t, w.Objects["rdma"].verify(c.t, n, bucketName(i), "rdma"))
		}
		accesses, err := double.Accesses(fabric)
		must.Succeed(c.t, err)
		moved := map[[2]int]uint64{}
		for _, a := range accesses {
			if a.Op == "read" && a.Status == 0 {
				moved[[2]int{a.By, a.Of}] += a.Bytes
			}
		}
		for _, by := range c.nodes {
			for _, of := range c.nodes {
				if bytes := moved[[2]int{by.Process.PID(), of.Process.PID()}]; by != of && bytes < fileSize/2 {
					return fmt.Errorf("%s (%s) has read %d bytes from %s (%s)", by.Name, by.version, bytes, of.Name, of.version)
				}
			}
		}
		return nil
	})
}

// exerciseMixed writes to every group through both versions while both lead groups. Versions must alternate by node.
func (c *testCluster) exerciseMixed(m manifest) {
	t := c.t
	c.awaitHealthy()
	c.awaitInfo("leaders of both versions", func(_ *node, info admin.Info) bool {
		leads := map[version]bool{}
		for _, g := range info.Groups {
			if g.ID != 0 && g.Leader != 0 {
				leads[c.nodes[g.Leader-1].version] = true
			}
		}
		return len(leads) == 2
	})
	for i := range groupCount {
		first := m.writer(t, c.nodes[i], bucketName(i))
		if i < 2 { // once through each version
			first.writeAll("first/")
		} else {
			first.writeBasic("first/")
		}
		other := m.writer(t, c.nodes[1-i%2], bucketName(i))
		other.finishUploads()
		other.writeBasic("second/")
	}
	for i, n := range c.nodes[:2] {
		m.writer(t, n, "deleted").put("object", segmentSize)
		m.deleteBucket(t, c.nodes[1-i], "deleted")
		m.verify(t, n)
		m.verifyBatches(t, n)
	}
	c.compareReplicas()
}

// rollingUpgrade replaces the release one node at a time, with writes while each is down. First it rolls one node back, so
// the release also has to open a folder that the current version wrote, and catch up.
func (c *testCluster) rollingUpgrade(m manifest) {
	swap := func(i int, to version) {
		n, peer := c.nodes[i], c.nodes[(i+1)%nodeCount]
		c.stop(syscall.SIGTERM, n)
		m.writer(c.t, peer, bucketName(i)).writeBasic(fmt.Sprintf("to-%s/", to))
		c.restart(to, n)
		c.awaitHealthy()
	}
	c.awaitHealthy()
	swap(slices.IndexFunc(c.nodes, func(n *node) bool { return n.version == current }), previous)
	c.compareReplicas()
	c.verifyShards(m)
	for i, n := range c.nodes {
		if n.version == previous {
			swap(i, current)
		}
	}
	c.compareReplicas()
	c.verifyShards(m)
	m.verify(c.t, c.nodes[0])
}

// checkMixedCommands runs the admin commands of each version against a node of the other.
func (c *testCluster) checkMixedCommands() {
	keyFolder := c.nodes[0].Dirs[0] // Only the first node saves the root key.
	for i, via := range c.nodes[:2] {
		other := c.nodes[1-i]
		for _, command := range [][]string{{"info"}, {"upgrade", "status"}, {"user", "list"}, {"rebalance", "status"}, {"traffic"}} {
			_, err := other.Run(c.t.Context(), slices.Concat([]string{"admin"}, command, []string{"--dir", keyFolder, "--endpoint", via.Admin()})...)
			must.Succeed(c.t, err)
		}
	}
}
