package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// putMany stores enough objects for every drive to get some.
func (s *stored) putMany() {
	s.t.Helper()
	for i := range 24 {
		key := fmt.Sprint("many-", i)
		s.want[key] = rawBody(key, 40<<10)
		if a := s.rc.settled(s.t, s.c.Nodes[0].S3, "PUT", s.bucket, key, s.want[key]); a.status != 200 {
			s.t.Fatalf("put %s: %d: %s", key, a.status, a.body)
		}
	}
}

// awaitFilled waits until the moves have ended, and the drives at paths have shards.
func (c *cluster) awaitFilled(t *testing.T, paths ...string) *admin.Info {
	t.Helper()
	return c.awaitInfo(t, "data on the new drives", func(i *admin.Info) bool {
		return i.Health.Status == admin.HealthHealthy && len(i.Moves.ByReason) == 0 &&
			!slices.ContainsFunc(paths, func(path string) bool { return driveAt(i, path).Shards == 0 })
	})
}

//test:race-nodes-soak
func TestAnAddedDriveGetsDataThoughItsNodeIsKilledDuringTheAddition(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{nodes: 1, args: []string{"--drives", "3"}, env: healingSettings()})
	s := newStored(t, c, "added")
	s.putMany()
	dir := t.TempDir()
	add := []string{"admin", "drive", "add", "n1", "--path", dir, "--json", "--dir", c.dir}
	interrupted := make(chan struct{})
	go func() {
		defer close(interrupted)
		_, _ = c.try(add...) // it may also finish before the kill
	}()
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(patience.Limit); time.Now().Before(deadline); <-tick.C {
		if _, err := os.Stat(filepath.Join(dir, "seeds.json")); err == nil { // the cluster has the drive, and formatting has begun
			break
		}
	}
	must.Succeed(t, syscall.Kill(c.node("n1").PID, syscall.SIGKILL))
	<-interrupted
	c.startNode("n1") // its command line does not name the folder
	c.awaitFilled(t, dir)
	var added admin.AddedDrive
	if err := json.Unmarshal(c.run(add...), &added); err != nil || added.Drive != 4 || !added.Repeated || !added.Unlisted {
		t.Errorf("the repeated command: %+v, %v", added, err)
	}
	if _, err := c.try("admin", "drive", "add", "n1", "--path", c.node("n1").Data[0], "--dir", c.dir); err == nil || !strings.Contains(err.Error(), "exit status 2") {
		t.Errorf("adding the folder of drive 1: %v", err)
	}
	s.healthyMeansWhole()
	s.read(c.Nodes[0])
}

func TestADevClusterKeepsAdditionsAndRemovalsAcrossARestart(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := startCluster(t, options{nodes: 3, env: healingSettings()})
	s := newStored(t, c, "grown")
	s.putMany()
	c.run("dev", "add", "--dir", c.dir)
	c.run("dev", "add", "--drive-on", "n2", "--dir", c.dir)
	if err := c.readDev(); err != nil || len(c.Nodes) != 4 || len(c.node("n2").Data) != 2 {
		t.Fatalf("dev.json has %+v: %v", c.Nodes, err)
	}
	c.awaitFilled(t, c.node("n4").Data[0], c.node("n2").Data[1])

	// The founder and the drive that n2 began with leave.
	old := c.node("n2").Data[0]
	drive, founder := fmt.Sprint(c.waitDrive(t, old, "active")), c.node("n1")
	c.run("admin", "node", "drain", "n1", "--wait=false", "--dir", c.dir)
	c.run("admin", "drive", "drain", drive, "--dir", c.dir)
	c.run("admin", "drive", "remove", drive, "--dir", c.dir)
	c.run("admin", "node", "drain", "n1", "--dir", c.dir)
	c.run("admin", "node", "remove", "n1", "--dir", c.dir)
	testwait.Await(t, "dev to drop n1", func() error {
		if err := c.readDev(); err != nil || len(c.Nodes) != 3 || syscall.Kill(founder.PID, 0) == nil {
			return fmt.Errorf("dev.json has %+v: %w", c.Nodes, err)
		}
		return nil
	})
	if _, err := c.try("dev", "start", "n1", "--dir", c.dir); err == nil || !strings.Contains(err.Error(), "was removed") {
		t.Errorf("starting the removed node: %v", err)
	}
	quiet := func(i *admin.Info) bool {
		return i.Health.Status == admin.HealthHealthy && len(i.Nodes) == 3 && len(clusterWarnings(i)) == 0
	}
	c.awaitInfo(t, "no warnings", quiet)
	c.stop()
	must.Succeed(t, os.RemoveAll(old))
	c.start()
	c.awaitInfo(t, "no warnings after the restart", quiet)
	s.healthyMeansWhole()
	s.read(c.node("n4"))
}
