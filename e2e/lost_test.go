package e2e

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// lostObject is one entry of `admin lost --json`.
type lostObject struct {
	Bucket       string    `json:"bucket"`
	Key          string    `json:"key"`
	Size         int       `json:"size"`
	Parts        []int     `json:"parts"`
	Shards       int       `json:"lost_shards"`
	MissingSince time.Time `json:"missing_since"`
}

// waitLost waits until `admin lost` succeeds and lists exactly want, all missing since after the time given.
func (c *cluster) waitLost(after time.Time, want ...lostObject) {
	c.t.Helper()
	testwait.Await(c.t, "the list of lost objects", func() error {
		var report struct{ Objects []lostObject }
		out, err := c.try("admin", "lost", "--json", "--dir", c.dir)
		if err == nil {
			err = json.Unmarshal(out, &report)
		}
		if err == nil && !slices.EqualFunc(report.Objects, want, func(a, b lostObject) bool {
			return a.Bucket == b.Bucket && a.Key == b.Key && a.Size == b.Size && slices.Equal(a.Parts, b.Parts) && a.Shards == b.Shards && a.MissingSince.After(after)
		}) {
			err = fmt.Errorf("got %s, want %+v", out, want)
		}
		return err
	})
}

// destroyShards removes the first count shard files of one part, and has the cluster check the object.
func (c *cluster) destroyShards(bucket, key string, part, count int) {
	c.t.Helper()
	testwait.Await(c.t, "all shards of "+key, func() error { return c.allOK(bucket, key) })
	shards, err := c.shards(bucket, key)
	for _, s := range shards {
		if s.Part == part && s.Index < count {
			err = errors.Join(err, os.Remove(s.Path))
		}
	}
	if _, checkErr := c.shards(bucket, key); err != nil || checkErr != nil {
		c.t.Fatal(err, checkErr)
	}
}

func TestAdminLostListsUnreadableObjects(t *testing.T) {
	t.Parallel()
	const size, oddKey = 5 << 20, "clear \x1b[2J\nscreen"
	c := startCluster(t, options{})
	cl := c.sdk(c.node("n1"), 5)
	body := testrand.Bytes(size, testrand.Seed(t), 0)
	begin := time.Now()
	createBucket(t, cl, "first")
	createBucket(t, cl, "second")
	must.Succeed(t, errors.Join(putObject(t, cl, "first", oddKey, body), putObject(t, cl, "first", "repairable", body)))
	putInParts(t, cl, "second", "parts", bytes.Repeat(body, 3), 3)
	c.waitRepaired()
	c.waitLost(begin)
	storeNoncurrent(t, c, largeVersion).expectLostUntilDeleted()

	c.destroyShards("first", "repairable", 0, 2) // the cluster has 2+2 shards
	c.destroyShards("first", oddKey, 0, 3)
	c.destroyShards("second", "parts", 2, 4)
	multipart := lostObject{Bucket: "second", Key: "parts", Size: 3 * size, Parts: []int{2}, Shards: 4}
	c.waitLost(begin, lostObject{Bucket: "first", Key: oddKey, Size: size, Shards: 3}, multipart)
	testwait.Await(t, "a table with the key escaped", func() error {
		out, err := c.try("admin", "lost", "--dir", c.dir)
		if err == nil && (!strings.Contains(string(out), `"clear \x1b[2J\nscreen"`) || bytes.ContainsRune(out, '\x1b')) {
			err = fmt.Errorf("got %q", out)
		}
		return err
	})

	must.Succeed(t, putObject(t, cl, "first", oddKey, body))
	c.waitLost(begin, multipart)

	for _, name := range []string{"n2", "n3", "n4"} {
		c.kill(name)
	}
	out, err := c.try("admin", "lost", "--dir", c.dir)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 3 || !bytes.Contains(out, []byte("did not answer")) || bytes.Contains(out, []byte("No lost")) {
		t.Errorf("without a quorum: got %v, want exit status 3 and the groups that did not answer\n%s", err, out)
	}
}
