package compat

import (
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

func TestSingleCopiesOfTheLastReleaseGainParity(t *testing.T) { gainParity(t, previous) }

func TestSingleCopiesOfOtherVersionsGainParity(t *testing.T) {
	testcluster.Soak(t)
	for _, v := range []version{current, release04, release03, release02, release01} {
		t.Run(string(v), func(t *testing.T) { gainParity(t, v) })
	}
}

const manyParts = "many-parts"

// gainParity grows one node of a version to four, and retires 1+0 without a master key.
func gainParity(t *testing.T, old version) {
	c, m := newCluster(t), manifest{}
	n1 := c.nodes[0]
	n2 := c.nodes[1]
	n4 := c.nodes[3]
	encrypts := old.level() >= release03.level()
	if encrypts {
		c.useEncryption()
	}
	if old != release01 {
		c.setenv("OBJ_LIFECYCLE_INTERVAL=off")
	}
	c.start(n1, old)
	c.awaitReady()
	w := m.writer(t, n1, bucketName(0))
	w.writeAll("")
	w.openUpload(manyParts, types.ChecksumTypeComposite, slices.Repeat([]int{partSize}, testcluster.SoakSize(8, 40))...)
	must.Succeed(t, w.complete(manyParts))
	var features *level2
	if old != release01 {
		features = c.writeLevel2(m, n1)
	}
	if encrypts {
		m.createEncryptedBuckets(t, n1)
		m.writeSmallEncrypted(t, n1, "old/")
	}

	c.stop(syscall.SIGTERM, n1)
	for _, n := range c.nodes {
		n.Env = slices.DeleteFunc(n.Env, func(kv string) bool { return strings.HasPrefix(kv, "OBJ_KMS_") })
	}
	c.setenv("OBJ_MOVE_RATE_BYTES=0", "OBJ_GARBAGE_GRACE=0s", "OBJ_IDLE_TIMEOUT=1h")
	c.open(old, n1)
	listed := m.versionListings(t, n1)
	c.retireBesideStalledRequests(w)
	c.awaitHealthy()

	c.stop(syscall.SIGKILL, c.nodes...)
	if encrypts {
		c.setenv("OBJ_KMS_KEY_FILE=" + c.keyFile())
	}
	c.restart(current, c.nodes...)
	c.verifyShards(m)
	for _, down := range testcluster.SoakSize([]*node{n1, n4}, c.nodes) {
		c.awaitHealthy()
		c.stop(syscall.SIGKILL, down)
		via := c.running()[0]
		m.verify(t, via)
		wantJSON(t, "the versions", m.versionListings(t, via), listed)
		if features != nil {
			features.verify(t, via)
		}
		if down != n4 {
			c.restart(current, down)
		}
	}
	must.Succeed(t, os.RemoveAll(n4.Dirs[0]))
	c.join(n4, current, n4.Name)
	c.awaitReady()
	m.writer(t, n2, bucketName(0)).finishUploads()
	m.verify(t, n4)
}

// retireBesideStalledRequests grows the cluster, and goes from 1+0 to 2+2, while a GET and a PUT of 1+0 are unfinished.
func (c *testCluster) retireBesideStalledRequests(w writer) {
	t, n1 := c.t, c.nodes[0]
	get, err := w.s3.GetObject(t.Context(), &s3.GetObjectInput{Bucket: w.bucket, Key: new(manyParts)})
	must.Succeed(t, err)
	defer get.Body.Close()
	const sent = 40 << 20 // more than the sockets hold, so the gateway has placed the blob
	pipe, feed := io.Pipe()
	put := make(chan error, 1)
	go func() {
		_, err := w.s3.PutObject(t.Context(), &s3.PutObjectInput{Bucket: w.bucket, Key: new("stalled"),
			Body: io.LimitReader(pipe, sent+1), ContentLength: new(int64(sent + 1))}, streamOnce)
		put <- errors.Join(err, pipe.Close())
	}()
	if _, err := feed.Write(make([]byte, sent)); err != nil {
		t.Fatalf("the PUT ended early: %v", <-put)
	}

	for _, n := range c.nodes[1:] {
		c.join(n, current, "")
	}
	c.awaitReady()
	c.poll("the new profile", func() error { return n1.succeeds(t, "profile", "set", "2+2") })
	n1.expectOutput(t, "", "profile", "retire", "1+0")
	c.awaitRebalance("all data to be re-encoded", func(r *admin.Rebalance) bool {
		return r.Reencoding != nil && r.Reencoding.Known && r.Reencoding.RemainingBytes == 0
	})
	data, err := io.ReadAll(get.Body)
	if err != nil || digest(data) != w.Objects[manyParts].SHA256 {
		t.Fatalf("the stalled GET got %d bytes that are not the object: %v", len(data), err)
	}
	n1.expectOutput(t, "", "profile", "retire", "1+0", "--wait")

	_, _ = feed.Write([]byte{0}) // it fails if the gateway has given up
	must.Succeed(t, feed.Close())
	if <-put == nil {
		t.Fatal("a PUT was committed into a retired placement group")
	}
}

// streamOnce sends a body that cannot be read twice.
func streamOnce(o *s3.Options) {
	o.RetryMaxAttempts, o.RequestChecksumCalculation = 1, aws.RequestChecksumCalculationWhenRequired
	o.APIOptions = append(o.APIOptions, v4.SwapComputePayloadSHA256ForUnsignedPayloadMiddleware)
}

// versionListings returns all that ListObjectVersions says, by bucket.
func (m manifest) versionListings(t *testing.T, via *node) map[string][2]any {
	all := map[string][2]any{}
	for bucket := range m {
		out, err := via.s3.ListObjectVersions(t.Context(), &s3.ListObjectVersionsInput{Bucket: &bucket})
		must.Succeed(t, err)
		all[bucket] = [2]any{out.Versions, out.DeleteMarkers}
	}
	return all
}

func TestSixNodesOfAReleaseShrinkToFour(t *testing.T) {
	testcluster.Soak(t)
	for _, v := range []version{previous, release04, release03, release02, release01} {
		t.Run(string(v), func(t *testing.T) { shrinkToFour(t, v) })
	}
}

func shrinkToFour(t *testing.T, old version) {
	c, m := newCluster(t), manifest{}
	n1, leaving := c.nodes[0], []*node{c.addNode(), c.addNode()}
	c.start(n1, old, "--bootstrap-expect", fmt.Sprint(len(c.nodes)))
	for _, n := range c.nodes[1:] {
		c.join(n, old, "")
	}
	c.awaitReady()
	m.writer(t, n1, bucketName(0)).writeAll("")
	c.stop(syscall.SIGTERM, c.nodes...)
	c.setenv("OBJ_MOVE_RATE_BYTES=0")
	c.open(old, c.nodes...)
	c.awaitHealthy()
	c.poll("the new profile", func() error { return n1.succeeds(t, "profile", "set", "2+2") })
	n1.expectOutput(t, "", "profile", "retire", "4+2", "--wait")
	for _, n := range leaving {
		n1.expectOutput(t, "", "node", "drain", n.Name)
		c.stop(syscall.SIGTERM, n)
		n1.expectOutput(t, "", "node", "remove", n.Name)
	}
	c.verifyShards(m)
	m.writer(t, n1, bucketName(0)).finishUploads()
	m.verify(t, c.nodes[3])
}
