package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

// groupsInfo is what admin info says of metadata groups, and what it warns of.
type groupsInfo struct {
	Groups []struct {
		ID      int
		Settled bool
		Members []struct {
			Drive   int
			Learner bool
		}
	}
	Warnings []string
}

// groups asks the node that a folder belongs to.
func (c *cluster) groups(dir string) (info groupsInfo, err error) {
	err = c.tryJSON(&info, "admin", "info", "--dir", dir)
	return info, err
}

// waitNoGroup waits until a drive has no replica of any metadata group, and nothing is to be warned of.
func (c *cluster) waitNoGroup(drive int) {
	c.t.Helper()
	testwait.Await(c.t, "no metadata group on the drive", func() error {
		info, err := c.groups(c.dir)
		if err != nil {
			return err
		}
		for _, g := range info.Groups {
			for _, m := range g.Members {
				if m.Drive == drive && g.ID != 0 {
					return fmt.Errorf("group %d is still there", g.ID)
				}
			}
		}
		for _, w := range info.Warnings {
			if strings.Contains(w, "stopped its replica") {
				return errors.New(w)
			}
		}
		return nil
	})
}

// TestMetadataMovesToAnotherDriveOfItsNode: what the fenced drive had is led from the other then, and a node may die.
func TestMetadataMovesToAnotherDriveOfItsNode(t *testing.T) {
	t.Parallel()
	const buckets = 24
	c := startCluster(t, options{args: []string{"--drives", "2"}})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	for i := range buckets {
		makeRawBucket(t, rc, c.Nodes[0].S3, fmt.Sprint("bucket-", i))
	}
	_, id, err := c.driveState(c.node("n1").Data[0])
	if err != nil {
		t.Fatal(err)
	}
	c.run("admin", "drive", "fence", fmt.Sprint(id), "--dir", c.dir)
	c.waitNoGroup(id)
	c.kill("n2")
	for i := range buckets {
		if a := rc.settled(t, c.Nodes[2].S3, "PUT", fmt.Sprint("bucket-", i), "key", rawBody("key", 100)); a.status != 200 {
			t.Errorf("bucket %d: %d: %s", i, a.status, a.body)
		}
	}
	c.startNode("n2")
	c.run("admin", "drive", "lift", fmt.Sprint(id), "--dir", c.dir)
}

// TestTwoNodesMayDieForEverOneAfterTheOther: between their deaths the metadata of the first goes elsewhere. Profile 2+2 has
// the shards.
func TestTwoNodesMayDieForEverOneAfterTheOther(t *testing.T) {
	t.Parallel()
	const buckets = 12 // in as many metadata groups
	c := startCluster(t, options{})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	want := map[string][]byte{"inline": rawBody("inline", 1<<10), "shards": rawBody("shards", 300<<10)}
	for i := range buckets {
		bucket := fmt.Sprint("bucket-", i)
		makeRawBucket(t, rc, c.Nodes[0].S3, bucket)
		for key, body := range want {
			if a := rc.settled(t, c.Nodes[0].S3, "PUT", bucket, key, body); a.status != 200 {
				t.Fatalf("put %s: %d: %s", key, a.status, a.body)
			}
		}
	}
	first := c.node("n2").Data[0]
	_, id, err := c.driveState(first)
	if err != nil {
		t.Fatal(err)
	}
	c.kill("n2")
	if err := os.RemoveAll(filepath.Dir(first)); err != nil {
		t.Fatal(err)
	}
	c.run("admin", "drive", "fence", fmt.Sprint(id), "--dir", c.dir)
	c.waitNoGroup(id)
	c.kill("n3")
	for i := range buckets {
		for key, body := range want {
			testwait.Await(t, fmt.Sprintf("%s of bucket %d", key, i), func() error {
				a, err := rc.do(context.Background(), c.node("n1").S3, "GET", fmt.Sprint("bucket-", i), key, "", nil)
				if err == nil && (a.status != 200 || !bytes.Equal(a.body, body)) {
					err = fmt.Errorf("status %d, %d of %d bytes", a.status, len(a.body), len(body))
				}
				return err
			})
		}
	}
}
