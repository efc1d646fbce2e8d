package e2e

import (
	"bytes"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testwait"
)

// disasterWriter puts objects into one bucket, one after the other, until it is stopped.
type disasterWriter struct {
	bucket string
	count  atomic.Int64
	acked  []string // keys, in order
}

func disasterBody(bucket, key string) []byte {
	sizes := []int{100 << 10, 1 << 10, 20 << 10}
	return rawBody(bucket+key, sizes[int(key[len(key)-1])%len(sizes)])
}

// startWriters writes to each bucket through a node. progress waits for more writes to every bucket.
func startWriters(t *testing.T, rc *rawClient, via node, buckets []string) (writers []*disasterWriter, progress, stop func()) {
	done := make(chan struct{})
	var running sync.WaitGroup
	for _, bucket := range buckets {
		w := &disasterWriter{bucket: bucket}
		writers = append(writers, w)
		running.Go(func() {
			for i, tick := 0, time.Tick(50*time.Millisecond); ; i++ {
				select {
				case <-done:
					return
				case <-tick:
				}
				key := fmt.Sprint("load-", i)
				if a, err := rc.do(t.Context(), via.S3, "PUT", bucket, key, "", disasterBody(bucket, key)); err == nil && a.status == http.StatusOK {
					w.acked = append(w.acked, key)
					w.count.Add(1)
				}
			}
		})
	}
	stop = sync.OnceFunc(func() {
		close(done)
		running.Wait()
	})
	t.Cleanup(stop)
	return writers, func() {
		var goals []int64
		for _, w := range writers {
			goals = append(goals, w.count.Load()+4)
		}
		testwait.Await(t, "writes to every bucket", func() error {
			for i, w := range writers {
				if w.count.Load() < goals[i] {
					return fmt.Errorf("%s has %d", w.bucket, w.count.Load())
				}
			}
			return nil
		})
	}, stop
}

// fillBuckets creates one bucket in each of the four metadata groups, with objects that have all their shards.
func fillBuckets(t *testing.T, c *cluster) (all []*stored, names []string) {
	for i := range 4 {
		s := newStored(t, c, fmt.Sprint("bucket-", i))
		s.putEachKind("before")
		all, names = append(all, s), append(names, s.bucket)
	}
	c.waitRepaired()
	return all, names
}

// putEachKind stores an inline object, one in a segment and one in files.
func (s *stored) putEachKind(prefix string) {
	s.t.Helper()
	for i, size := range []int{1 << 10, 100 << 10, 2<<20 + 1} {
		key := fmt.Sprint(prefix, "-", i)
		s.want[key] = rawBody(s.bucket+key, size)
		if a := s.rc.settled(s.t, s.c.Nodes[len(s.c.Nodes)-1].S3, "PUT", s.bucket, key, s.want[key]); a.status != http.StatusOK {
			s.t.Fatalf("put %s: %d: %s", key, a.status, a.body)
		}
	}
}

// twoWithMostVotes orders the nodes so that the first two hold the most voters, among them a majority of group 0's.
func twoWithMostVotes(t *testing.T, c *cluster) []node {
	info, err := c.infoOf(c.dir)
	must.Succeed(t, err)
	nameOf, votes := map[uint32]string{}, map[string]int{}
	for _, n := range info.Nodes {
		nameOf[n.ID] = n.Name
	}
	for _, g := range info.Groups {
		for _, m := range g.Members {
			if !m.Learner {
				votes[nameOf[m.Node]]++
			}
		}
	}
	nodes := slices.Clone(c.Nodes)
	slices.SortStableFunc(nodes, func(a, b node) int { return votes[b.Name] - votes[a.Name] })
	return nodes
}

// TestTwoOfFourNodesAreDestroyedUnderWrites also lets one survivor fall behind first. Some acknowledged writes then have only
// one surviving shard, some have no surviving record, and group 0 is newest on its learner.
func TestTwoOfFourNodesAreDestroyedUnderWrites(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: disasterEnv()})
	c.waitGroups(3, c.Nodes[0])
	buckets, names := fillBuckets(t, c)
	nodes := twoWithMostVotes(t, c)
	lost := nodes[:2]
	behind := nodes[2]
	learner := nodes[3]
	lostFlag := "--lost=" + lost[0].Name + "," + lost[1].Name
	rc := buckets[0].rc
	writers, progress, stopWriters := startWriters(t, rc, lost[0], names)
	progress()
	c.wantRefusal(behind, "is in use by another objstore process", lostFlag)
	c.kill(behind.Name)
	c.wantRefusal(behind, "is still running at", lostFlag, "--yes")
	makeRawBucket(t, rc, lost[0].S3, "latest")
	progress()
	c.kill(lost[0].Name)
	c.kill(lost[1].Name)
	c.kill(learner.Name)
	stopWriters()
	gone := []node{moveAway(t, lost[0]), moveAway(t, lost[1])}

	var finished func()
	testcluster.WantUnchanged(t, foldersOf(nodes[2:]...), func() {
		c.wantRefusal(behind, "node "+learner.Name+" does not answer", lostFlag, "--yes")
		finished = c.recoverWait(learner)
		c.wantRefusal(behind, "node "+lost[1].Name+" does not answer", "--lost", lost[0].Name, "--yes")
		c.wantRefusal(behind, "is not lost", lostFlag, "--lost", learner.Name, "--yes")
		c.wantRefusal(behind, "the plan was not confirmed", lostFlag)
		t.Log(c.wantRecover(behind, "", []string{lostFlag, "--dry-run"}, "replica on "+behind.Name, "its surviving majority", names[0]))
	})
	c.wantRecover(behind, "recover\n", []string{lostFlag}, "Recovered.")
	finished()
	c.serve(t, behind, behind.Data, "--existing")
	c.serve(t, learner, learner.Data, "--existing")
	c.waitGroups(2, behind)
	for _, s := range buckets {
		s.read(learner)
	}
	testwait.Await(t, "the bucket that only the learner of group 0 knew", func() error {
		if a := rc.settled(t, behind.S3, "HEAD", "latest", "", nil); a.status != http.StatusOK {
			return fmt.Errorf("status %d", a.status) // if its group lost the span, the controller creates it again
		}
		return nil
	})
	checkAcknowledged(t, c, writers, buckets, behind)

	// The lost nodes were a majority. Together or alone, they stop and say why.
	var returned sync.WaitGroup
	for _, n := range gone {
		returned.Go(func() { c.wantServerExit(n, exitStayDown, "declared this node lost") })
	}
	returned.Wait()
	c.wantRefusal(gone[0], "declared this node lost", "--lost", behind.Name+","+learner.Name)

	c.replaceNode(lost[0], behind)
	c.addNode("new", behind)
	c.waitGroups(3, behind)
	testwait.Await(t, "the removal of "+lost[1].Name, func() error {
		_, err := c.try("admin", "node", "remove", lost[1].Name, "--dir", behind.Data[0])
		return err
	})
	for _, s := range buckets {
		s.putEachKind("after")
		testwait.Await(t, "four shards of an old object", func() error { return c.through(behind).allOK(s.bucket, "before-2") })
		s.read(lost[0])
	}
	c.waitGroups(3, behind) // no hash check has stopped a replica
}

// checkAcknowledged reads every acknowledged write back. One may lack its record only together with all later ones of its
// bucket, and be unreadable only with fewer than two shards. The report must list both kinds.
func checkAcknowledged(t *testing.T, c *cluster, writers []*disasterWriter, buckets []*stored, via node) {
	var unreadable, unrecorded []string
	for i, w := range writers {
		s, forgotten := buckets[i], false
		for _, key := range w.acked {
			body := disasterBody(w.bucket, key)
			if a := s.rc.settled(t, via.S3, "HEAD", w.bucket, key, nil); a.status == http.StatusNotFound {
				forgotten = true
				if len(body) > 8<<10 { // an inline object leaves no trace
					unrecorded = append(unrecorded, w.bucket+"/"+key)
				}
				continue
			} else if forgotten {
				t.Errorf("%s/%s has a record (status %d), but an earlier write has none", w.bucket, key, a.status)
			}
			if len(body) > 8<<10 && c.through(via).goodShards(w.bucket, key) < 2 {
				unreadable = append(unreadable, w.bucket+"/"+key)
			} else if a := s.rc.settled(t, via.S3, "GET", w.bucket, key, nil); a.status != http.StatusOK || !bytes.Equal(a.body, body) {
				t.Errorf("%s/%s: status %d and %d of %d bytes", w.bucket, key, a.status, len(a.body), len(body))
			} else {
				s.want[key] = body
			}
		}
	}
	if len(unreadable) == 0 || len(unrecorded) == 0 {
		t.Errorf("the test is meant to lose some writes of each kind, but lost shards of %v and records of %v", unreadable, unrecorded)
	}
	found, _ := c.findingsByKind(via)
	wantListed(t, found, admin.FindingUnreadable, unreadable)
	wantListed(t, found, admin.FindingUnrecorded, unrecorded)
	for _, s := range buckets {
		for key := range s.want {
			if slices.Contains(found[admin.FindingUnreadable], s.bucket+"/"+key) {
				t.Errorf("%s/%s is readable, but the report lists it", s.bucket, key)
			}
		}
	}
}

// TestAllMetadataIsRestoredFromABackup leaves nothing but the shards and the identities.
func TestAllMetadataIsRestoredFromABackup(t *testing.T) {
	t.Parallel()
	other := startCluster(t, options{env: disasterEnv(), args: []string{"--nodes", "1"}})
	files := t.TempDir()
	path := func(name string) string { return filepath.Join(files, name) }
	other.run("admin", "backup", "keygen", path("key"))
	other.run("admin", "backup", "keygen", path("wrong-key"))
	other.run("admin", "backup", path("foreign"), "--key-file", path("key"), "--dir", other.dir)
	other.stop()

	c := startCluster(t, options{env: disasterEnv()})
	buckets, _ := fillBuckets(t, c)
	access := giveAccess(t, c)
	taken := c.run("admin", "backup", path("good"), "--key-file", path("key"), "--dir", c.dir)
	fingerprint := string(regexp.MustCompile(`[0-9a-f]{64}`).Find(taken))
	good := must.ReadFile(t, path("good"))
	must.Succeed(t, os.WriteFile(path("truncated"), good[:len(good)-1], 0o600))
	good[len(good)/2] ^= 1
	must.Succeed(t, os.WriteFile(path("damaged"), good, 0o600))
	later := &stored{t, c, buckets[0].rc, buckets[0].bucket, map[string][]byte{}}
	later.putEachKind("later")
	access.change()
	for _, n := range c.Nodes {
		c.kill(n.Name)
	}
	n1, n2 := c.Nodes[0], c.Nodes[1]
	from := func(file, key string) []string { return []string{"--backup", path(file), "--key-file", path(key)} }
	for _, n := range c.Nodes {
		for _, name := range []string{"meta", "replicas.json", "seeds.json", "credentials.json"} {
			must.Succeed(t, os.RemoveAll(filepath.Join(n.Data[0], name)))
		}
	}
	must.Succeed(t, os.Remove(filepath.Join(n2.Data[0], "node.json")))

	var finished []func()
	testcluster.WantUnchanged(t, foldersOf(c.Nodes...), func() {
		c.wantRefusal(n2, "pass --backup", "--wait")
		c.wantRefusal(n2, "not from this cluster", append(from("foreign", "key"), "--wait")...)
		c.wantRefusal(n2, "pass --ca-fingerprint", append(from("good", "key"), "--wait")...)
		finished = []func(){c.recoverWait(n2, append(from("good", "key"), "--ca-fingerprint", fingerprint)...), c.recoverWait(c.Nodes[2]), c.recoverWait(c.Nodes[3])}
		c.wantRefusal(n1, "no replica of group 0 has survived", "--yes")
		for file, reason := range map[string]string{"foreign": "not from this cluster", "truncated": "incomplete", "damaged": "damaged", "key": "not an objstore backup"} {
			c.wantRefusal(n1, reason, append(from(file, "key"), "--yes")...)
		}
		c.wantRefusal(n1, "another key", append(from("good", "wrong-key"), "--yes")...)
	})
	if out := c.wantRecover(n1, "", append(from("good", "key"), "--yes"), "Recovered."); strings.Count(out, "the backup  ") != 5 {
		t.Errorf("not every group comes from the backup:\n%s", out)
	}
	for _, f := range finished {
		f()
	}
	for _, n := range c.Nodes {
		c.serve(t, n, n.Data, "--existing")
	}
	c.waitGroups(3, n1)
	for _, s := range buckets {
		s.putEachKind("after")
		s.read(n2)
	}
	access.checkRestored(n1)
	found, confirm := c.findingsByKind(n1)
	wantListed(t, found, admin.FindingUnrecorded, []string{later.bucket + "/later-1", later.bucket + "/later-2"})
	c.run("admin", "recovery", "finish", "--confirm", confirm, "--dir", n1.Data[0])
	buckets[0].read(n1)
	for key := range later.want {
		if a := later.rc.settled(t, n2.S3, "GET", later.bucket, key, nil); a.status != http.StatusNotFound {
			t.Errorf("%s was written after the backup, and has status %d", key, a.status)
		}
	}
}

// TestOneNodeLosesTwoOfFourDrives has the lost drives return to the node, where no connection can be refused.
func TestOneNodeLosesTwoOfFourDrives(t *testing.T) {
	t.Parallel()
	c := startCluster(t, options{env: disasterEnv(), args: []string{"--nodes", "1", "--drives", "4"}})
	n := c.Nodes[0]
	c.waitGroups(3, n)
	s := newStored(t, c, "drives")
	s.putEachKind("before")
	makeRawBucket(t, s.rc, n.S3, "later")
	c.waitRepaired()
	c.kill(n.Name)
	left := n
	left.Data = n.Data[2:]
	c.wantRefusal(left, "add 2 to --lost-drives", "--yes")
	c.wantRecover(left, "", []string{"--lost-drives", "1,2", "--yes"}, "Lost drives, which can never be used again: 1, 2")

	marker := filepath.Join(left.Data[0], "recovery.json") // as if the last round had not reached this folder
	must.Succeed(t, os.WriteFile(marker, []byte(`{"pending": true}`), 0o600))
	c.wantServerExit(left, exitRefused, "objstore recover was interrupted")
	c.wantRecover(left, "", []string{"--yes"}, "Recovered.")

	c.serve(t, n, n.Data, "--existing")
	c.waitGroups(2, left)
	s.read(n)
	for i, dir := range n.Data[:2] {
		must.Succeed(t, os.RemoveAll(dir))
		must.Succeed(t, os.Mkdir(dir, 0o700))
		testwait.Await(t, "a drive to be replaced", func() error {
			_, err := c.try("admin", "drive", "replace", fmt.Sprint(i+1), "--path", dir, "--dir", left.Data[0])
			return err
		})
	}
	c.waitGroups(3, left)
	s.putEachKind("after")
	s.read(n)
}
