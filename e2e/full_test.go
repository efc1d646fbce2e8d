package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
)

// TestSmallObjectsFillADriveAndNothingBreaks fills a node with bodies that live in the metadata, until it refuses more. It
// has to go on serving what it has, and take deletes.
func TestSmallObjectsFillADriveAndNothingBreaks(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	const bucket, size, clients = "full", 320 << 20, 16
	dir := t.TempDir()
	drive := filepath.Join(dir, "n1", "d1")
	if err := os.MkdirAll(drive, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Mount("none", drive, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		missing(t, "a mounted tmpfs ("+err.Error()+")", "run the test as root with CAP_SYS_ADMIN")
	}
	t.Cleanup(func() { syscall.Unmount(drive, syscall.MNT_DETACH) }) // after the cluster, whose cleanup is newer
	c := startCluster(t, options{dir: dir, args: []string{"--nodes", "1", "--drives", "1"}, env: []string{"OBJ_DRIVE_RESERVE_BYTES=auto", "OBJ_DRIVE_BALLAST_BYTES=auto", "OBJ_DRIVE_SEGMENT_BYTES=auto"}})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	url := c.Nodes[0].S3
	makeRawBucket(t, rc, url, bucket)
	body := rawBody("small", 8<<10)
	var next, refused, unanswered atomic.Int64
	const maxUnanswered = 4 * clients
	var wg sync.WaitGroup
	for range clients {
		wg.Go(func() {
			for refused.Load() == 0 && next.Load() < 2*size/int64(len(body)) {
				a, err := rc.do(context.Background(), url, "PUT", bucket, fmt.Sprint("k", next.Add(1)), "", body)
				switch {
				case err != nil || a.status == 503:
					if unanswered.Add(1) > maxUnanswered { // a busy machine leaves some
						t.Errorf("object %d: status %d, %v", next.Load(), a.status, err)
						refused.Add(1)
					}
				case a.status == 507:
					refused.Add(1)
				case a.status != 200:
					t.Errorf("object %d: status %d: %s", next.Load(), a.status, a.body)
					refused.Add(1)
				}
			}
		})
	}
	wg.Wait()
	if refused.Load() == 0 || t.Failed() {
		t.Fatalf("%d objects of %d bytes on %d: the drive was never full", next.Load(), len(body), size)
	}
	t.Logf("full after %d objects", next.Load())
	if a := rc.settled(t, url, "GET", bucket, "k1", nil); a.status != 200 || string(a.body) != string(body) {
		t.Fatalf("reading from a full drive: status %d", a.status)
	}
	for i := range next.Load() / 2 {
		if a := rc.settled(t, url, "DELETE", bucket, fmt.Sprint("k", i+1), nil); a.status != 204 {
			t.Fatalf("deleting object %d from a full drive: status %d", i+1, a.status)
		}
	}
	// When the room is there again is for the store to say: it drops what was deleted when it merges its tables.
	left := 0
	for i := range maxUnanswered + 1 { // so many puts at most may have had no answer
		if a := rc.settled(t, url, "GET", bucket, fmt.Sprint("k", next.Load()/2+1+int64(i)), nil); a.status == 200 && string(a.body) == string(body) {
			left++
		}
	}
	if left == 0 {
		t.Error("nothing is left of what was not deleted")
	}
}
