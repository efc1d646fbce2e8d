package e2e

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	"github.com/aws/aws-sdk-go-v2/service/s3/types"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// slowGetBytes is well above what sockets and the gateway's read-ahead hold, so most shards are read late.
const slowGetBytes = 48 << 20

// slowGet is a download that the test advances step by step.
type slowGet struct {
	name string
	body io.Reader
	rest []byte // expected
}

func startSlowGet(t *testing.T, c *cluster, n node, bucket, key string, want []byte) *slowGet {
	t.Helper()
	out, err := c.sdk(n, 5).GetObject(t.Context(), &s3.GetObjectInput{Bucket: &bucket, Key: &key})
	must.Succeed(t, err)
	t.Cleanup(func() { _ = out.Body.Close() })
	return &slowGet{name: key + " through " + n.Name, body: out.Body, rest: want}
}

// read verifies the next n bytes.
func (g *slowGet) read(t *testing.T, n int) {
	t.Helper()
	got := make([]byte, min(n, len(g.rest)))
	if read, err := io.ReadFull(g.body, got); err != nil || !bytes.Equal(got, g.rest[:len(got)]) {
		t.Fatalf("GET of %s: wrong or short body with %d bytes to go: %v", g.name, len(g.rest)-read, err)
	}
	g.rest = g.rest[len(got):]
}

func putInParts(t *testing.T, cl *s3.Client, bucket, key string, body []byte, parts int) {
	t.Helper()
	ctx := testwait.Context(t, 2*patience.Limit)
	up, err := cl.CreateMultipartUpload(ctx, &s3.CreateMultipartUploadInput{Bucket: &bucket, Key: &key})
	must.Succeed(t, err)
	var done types.CompletedMultipartUpload
	for i, size := 0, len(body)/parts; i < parts; i++ {
		number := aws.Int32(int32(i + 1))
		part, err := cl.UploadPart(ctx, &s3.UploadPartInput{Bucket: &bucket, Key: &key, UploadId: up.UploadId, PartNumber: number,
			Body: bytes.NewReader(body[i*size : (i+1)*size])})
		must.Succeed(t, err)
		done.Parts = append(done.Parts, types.CompletedPart{ETag: part.ETag, PartNumber: number})
	}
	if _, err := cl.CompleteMultipartUpload(ctx, &s3.CompleteMultipartUploadInput{Bucket: &bucket, Key: &key, UploadId: up.UploadId, MultipartUpload: &done}); err != nil {
		t.Fatal(err)
	}
}

func mustAnswer(t *testing.T, a rawAnswer, status int) {
	t.Helper()
	if a.status != status {
		t.Fatalf("status %d, expected %d: %s", a.status, status, a.body)
	}
}

func TestAGetThatProgressesSurvivesAnOverwriteAndADelete(t *testing.T) {
	t.Parallel()
	const bucket, parts = "leases", 6
	c := startCluster(t, options{env: []string{"OBJ_GARBAGE_GRACE=1s"}})
	s := testrand.Seed(t)
	rc := newRawClient(c, patience.Limit)
	url := c.Nodes[0].S3
	defer rc.close()
	makeRawBucket(t, rc, url, bucket)
	single := testrand.Bytes(slowGetBytes, s, 1)
	multi := testrand.Bytes(slowGetBytes, s, 2)
	newer := testrand.Bytes(1<<20, s, 3)
	mustAnswer(t, rc.settled(t, url, "PUT", bucket, "single", single), http.StatusOK)
	mustAnswer(t, rc.settled(t, url, "PUT", bucket, "unread", newer), http.StatusOK)
	putInParts(t, c.sdk(c.Nodes[0], 5), bucket, "multi", multi, parts)
	// At least one of the two gateways is not the node that collects the garbage.
	gets := []*slowGet{startSlowGet(t, c, c.Nodes[1], bucket, "single", single), startSlowGet(t, c, c.Nodes[2], bucket, "multi", multi)}

	mustAnswer(t, rc.settled(t, url, "PUT", bucket, "single", newer), http.StatusOK)
	mustAnswer(t, rc.settled(t, url, "DELETE", bucket, "multi", nil), http.StatusNoContent)
	mustAnswer(t, rc.settled(t, url, "DELETE", bucket, "unread", nil), http.StatusNoContent)
	collectedUntil := func(waiting float64) error {
		collected, err := c.metric("objstore_repair_garbage_blobs_total")
		if err != nil {
			return err
		}
		left, err := c.metric("objstore_repair_garbage_waiting_blobs")
		if err == nil && (collected == 0 || left > waiting) {
			err = fmt.Errorf("%v blobs were collected and %v wait", collected, left)
		}
		return err
	}
	testwait.Await(t, "the collection of the object that nobody reads", func() error {
		for _, g := range gets {
			g.read(t, 16<<10)
		}
		return collectedUntil(1 + parts)
	})
	for _, g := range gets {
		g.read(t, slowGetBytes)
	}
	testwait.Await(t, "the collection of the rest", func() error { return collectedUntil(0) })
	if a := rc.settled(t, url, "GET", bucket, "single", nil); !bytes.Equal(a.body, newer) {
		t.Errorf("the new version: status %d, %d bytes", a.status, len(a.body))
	}
}

// The grace period keeps its default of 15 minutes.
//
//test:quiet
//test:deadline
func TestAFullClusterTakesWritesWithinAMinuteOfDeletes(t *testing.T) {
	if !testcluster.Isolate(t) {
		return
	}
	const bucket, driveBytes, objectBytes = "full", 256 << 20, 8 << 20
	dir := t.TempDir()
	for i := range 4 {
		drive := filepath.Join(dir, fmt.Sprint("n", i+1), "d1")
		must.Succeed(t, os.MkdirAll(drive, 0o700))
		if err := syscall.Mount("none", drive, "tmpfs", 0, fmt.Sprint("size=", driveBytes)); err != nil {
			missing(t, "a mounted tmpfs ("+err.Error()+")", "run the test as root with CAP_SYS_ADMIN")
		}
		t.Cleanup(func() { _ = syscall.Unmount(drive, syscall.MNT_DETACH) })
	}
	c := startCluster(t, options{defaults: true, dir: dir, args: []string{"--drives", "1"}, env: []string{"OBJ_DRIVE_BALLAST_BYTES=auto", "OBJ_DRIVE_SEGMENT_BYTES=auto"}})
	s := testrand.Seed(t)
	rc := newRawClient(c, patience.Limit)
	url := c.Nodes[0].S3
	defer rc.close()
	makeRawBucket(t, rc, url, bucket)
	inUse := testrand.Bytes(slowGetBytes, s, 0)
	mustAnswer(t, rc.settled(t, url, "PUT", bucket, "in-use", inUse), http.StatusOK)
	body := func(i int) []byte { return testrand.Bytes(objectBytes, s, uint64(i+1)) }
	// A refusal may close the connection while the body is being sent, and settled then tries again.
	put := func(i int) int { return rc.settled(t, url, "PUT", bucket, fmt.Sprint("k", i), body(i)).status }
	full := 0
	for refusals := 0; refusals < 2; { // one refusal is not final: a node may free some space just then
		switch status := put(full); status {
		case http.StatusOK:
			full, refusals = full+1, 0
		case http.StatusInsufficientStorage:
			refusals++
		default:
			t.Fatalf("status %d after %d objects, expected a full cluster", status, full)
		}
		if full*objectBytes > 4*driveBytes {
			t.Fatal("the cluster never became full")
		}
	}

	get := startSlowGet(t, c, c.Nodes[1], bucket, "in-use", inUse)
	mustAnswer(t, rc.settled(t, url, "DELETE", bucket, "in-use", nil), http.StatusNoContent)
	const kept, refill = 4, 12
	for i := kept; i < full; i++ {
		mustAnswer(t, rc.settled(t, url, "DELETE", bucket, fmt.Sprint("k", i), nil), http.StatusNoContent)
	}
	clock := patience.Start()
	deleted := time.Now()
	next := kept
	testwait.AwaitWithin(t, 2*patience.Limit, "space from the deletes", func() error {
		get.read(t, 16<<10)
		for ; next < kept+refill; next++ {
			if status := put(next); status != http.StatusOK {
				return fmt.Errorf("status %d for object %d", status, next)
			}
		}
		return nil
	})
	t.Logf("full after %d objects; %d more were stored %s after the deletes", full, refill, time.Since(deleted).Round(time.Second))
	clock.Elapsed().Within(t, time.Minute, "making the space usable")
	get.read(t, slowGetBytes)
	for i := range kept + refill {
		if a := rc.settled(t, c.Nodes[3].S3, "GET", bucket, fmt.Sprint("k", i), nil); !bytes.Equal(a.body, body(i)) {
			t.Errorf("object %d: status %d, %d bytes that differ", i, a.status, len(a.body))
		}
	}
}
