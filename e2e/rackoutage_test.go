package e2e

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
)

const inlineLimit = 8 << 10

func TestANarrowerProfileResumesWritesWhileOneOfThreeRacksIsDown(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if testcluster.Isolate(t) {
		writeThroughRackOutage(t, 6, "4+2", "2+2")
	}
}

func TestTwelveNodesWriteAtFourPlusFourWhileARackIsDown(t *testing.T) {
	testcluster.Soak(t)
	if testcluster.Isolate(t) {
		writeThroughRackOutage(t, 12, "8+4", "4+4")
	}
}

// writeThroughRackOutage follows "Write while a rack is down" in docs/operations/scaling.md.
func writeThroughRackOutage(t *testing.T, nodes int, usual, narrower string) {
	const allWritesFail = "all writes above 8 KiB fail"
	c := startLAN(t, lanOptions{nodes: nodes, racks: 3, env: smallNodeSettings(1, "OBJ_META_GROUPS=1", "OBJ_GARBAGE_GRACE=1s")})
	c.awaitSurvives("Racks: with any 1 rack down, all reads work; with 1 rack down, " + allWritesFail)
	l, via := c.newLedger(1), c.all[0]
	l.awaitServing(via)
	c.awaitHealthy()

	var rack []*machine
	var names []string
	for i := 2; i < nodes; i += 3 {
		rack, names = append(rack, c.all[i]), append(names, c.all[i].Name)
	}
	if out := c.operate("objstore admin node maintenance " + strings.Join(names, " ") + " on"); !strings.Contains(string(out), allWritesFail) {
		t.Errorf("the maintenance command does not warn:\n%s", out)
	}
	for _, m := range rack {
		m.crash()
	}
	c.awaitFinding(via, admin.KindWrites, allWritesFail)
	l.verify(via)
	c.await("an inline write", func() error {
		_, err := l.put(via, l.buckets[0], inlineLimit)
		return err
	})
	var refusal statusError
	if _, err := l.put(via, l.buckets[0], inlineLimit+1); !errors.As(err, &refusal) || refusal.status != http.StatusServiceUnavailable {
		t.Fatalf("a write above the inline limit: %v", err)
	}

	if out := c.operate("objstore admin profile set " + narrower); !strings.Contains(string(out), "admin profile set "+usual) {
		t.Errorf("the command does not say how to return:\n%s", out)
	}
	l.awaitServing(c.running()...)

	for _, m := range rack {
		c.boot(m)
	}
	if out := c.operate("objstore admin profile set " + usual); !strings.Contains(string(out), "admin profile retire "+narrower) {
		t.Errorf("the command does not say how to re-encode:\n%s", out)
	}
	c.operate("objstore admin profile retire " + narrower + " --wait")
	c.awaitHealthy()
	c.awaitSurvives("Profile " + usual + " on")
	l.verify(c.running()...)
}

// The planning page promises about 1 KB in each backup for an object at 8+4 whose key has 77 bytes.
func TestAnObjectAddsAKilobyteToABackup(t *testing.T) {
	testcluster.Soak(t)
	if !testcluster.Isolate(t) {
		return
	}
	const objects, bucket = 500, "data"
	c := startLAN(t, lanOptions{nodes: 12, env: smallNodeSettings(1, "OBJ_META_GROUPS=1")})
	client, key := c.sdk(c.all[0].node, 5), c.backupKey()
	createBucket(t, client, bucket)
	backupBytes := func() int64 {
		file := filepath.Join(t.TempDir(), "cluster.backup")
		c.run("admin", "backup", file, "--key-file", key+".pub", "--dir", c.dir)
		info, err := os.Stat(file)
		c.must(err)
		return info.Size()
	}
	empty, body := backupBytes(), testrand.Bytes(inlineLimit+1, testrand.Seed(t), 0)
	for i := range objects {
		c.must(putObject(t, client, bucket, fmt.Sprintf("%077d", i), body))
	}
	c.awaitHealthy()
	perObject := (backupBytes() - empty) / objects
	t.Logf("%d bytes for each object", perObject)
	if perObject < 850 || perObject > 1150 {
		t.Error("correct the costs in docs/operations/plan.md")
	}
}
