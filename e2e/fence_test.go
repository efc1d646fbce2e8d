package e2e

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

// TestANodeStartsWithADriveThatCannotBeOpened: the drive is fenced, the cluster hears of it, and everything goes on. So it does
// when the folder of the other one vanishes.
func TestANodeStartsWithADriveThatCannotBeOpened(t *testing.T) {
	t.Parallel()
	const bucket = "fence"
	c := startCluster(t, options{args: []string{"--drives", "2"}})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	makeRawBucket(t, rc, c.Nodes[0].S3, bucket)
	want := map[string][]byte{}
	put := func(key string, size int) {
		t.Helper()
		want[key] = rawBody(key, size)
		if a := rc.settled(t, c.Nodes[0].S3, "PUT", bucket, key, want[key]); a.status != 200 {
			t.Fatalf("put %s: %d: %s", key, a.status, a.body)
		}
	}
	for i := range 20 {
		put(fmt.Sprintf("before-%d", i), 20<<10*(i+1))
	}
	bad := c.node("n2").Data[1]
	c.kill("n2")
	if err := os.Truncate(filepath.Join(bad, "shardstore"), 0); err != nil { // as a file system leaves it that lost its log
		t.Fatal(err)
	}
	c.startNode("n2")
	testwait.Await(t, bad+" to be fenced", func() error {
		out, err := c.try("admin", "info", "--json", "--dir", c.dir)
		if err != nil {
			return err
		}
		var info struct {
			Drives []struct{ Path, State string } `json:"drives"`
		}
		if err := json.Unmarshal(out, &info); err != nil {
			return err
		}
		for _, d := range info.Drives {
			if d.Path == bad && d.State == "fenced" {
				return nil
			}
		}
		return fmt.Errorf("drives %v", info.Drives)
	})
	for i := range 20 {
		put(fmt.Sprintf("after-%d", i), 20<<10*(i+1))
	}
	// The other one goes from under the running node, and the node's metadata with it.
	if err := os.RemoveAll(c.node("n2").Data[0]); err != nil {
		t.Fatal(err)
	}
	c.waitDrive(t, c.node("n2").Data[0], "fenced")
	for i := range 20 {
		put(fmt.Sprintf("vanished-%d", i), 20<<10*(i+1))
	}
	for key, body := range want {
		if a := rc.settled(t, c.node("n2").S3, "GET", bucket, key, nil); a.status != 200 || string(a.body) != string(body) {
			t.Errorf("%s: status %d, %d of %d bytes", key, a.status, len(a.body), len(body))
		}
	}
}

// TestEveryBucketTakesWritesWhenOneOfThreeFoldersIsGone: there is no other drive for the metadata that was there, and two replicas
// of it are left, one of which has to lead.
func TestEveryBucketTakesWritesWhenOneOfThreeFoldersIsGone(t *testing.T) {
	t.Parallel()
	const buckets = 12 // some are led from each drive
	c := startCluster(t, options{args: []string{"--nodes", "1", "--drives", "3"}})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	n := c.Nodes[0]
	c.waitVoters(t, 3, c.dir)
	for i := range buckets {
		makeRawBucket(t, rc, n.S3, fmt.Sprint("bucket-", i))
	}
	if err := os.Rename(n.Data[2], n.Data[2]+"-away"); err != nil {
		t.Fatal(err)
	}
	c.waitDrive(t, n.Data[2], "fenced")
	for i := range buckets {
		testwait.Await(t, fmt.Sprintf("bucket %d to take a put", i), func() error {
			a, err := rc.do(t.Context(), n.S3, "PUT", fmt.Sprint("bucket-", i), "key", "", rawBody("key", 100))
			if err == nil && a.status != 200 {
				err = fmt.Errorf("status %d: %s", a.status, a.body)
			}
			return err
		})
	}
}

// TestNothingIsAcknowledgedOnTheOnlyDriveWhenItIsGone: small bodies are metadata, which no other drive can take over here.
func TestNothingIsAcknowledgedOnTheOnlyDriveWhenItIsGone(t *testing.T) {
	t.Parallel()
	const bucket = "gone"
	c := startCluster(t, options{env: []string{"OBJ_RETRY_DEADLINE=1s"}, args: []string{"--nodes", "1", "--drives", "1"}})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	n := c.Nodes[0]
	makeRawBucket(t, rc, n.S3, bucket)
	if err := os.Rename(n.Data[0], n.Data[0]+"-away"); err != nil {
		t.Fatal(err)
	}
	c.waitDrive(t, n.Data[0], "failed") // group 0 was on it, so nothing can record a fence
	for _, size := range []int{100, 100 << 10} {
		testwait.Await(t, "a put to be refused", func() error {
			a, err := rc.do(t.Context(), n.S3, "PUT", bucket, "key", "", rawBody("key", size))
			if err == nil && a.status != 503 {
				err = fmt.Errorf("%d bytes: status %d, expected 503", size, a.status)
			}
			return err
		})
	}
	c.stop()
	if log := readLog(c.log); bytes.Contains(log, []byte("did not stop")) {
		t.Errorf("the node did not end in order:\n%s", tail(log, 200))
	}
}
