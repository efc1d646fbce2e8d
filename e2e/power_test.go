package e2e

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
	"objstore/internal/test/testwait"
)

const (
	powerBucket  = "power"
	powerDrives  = 2 // of each node: a drive without a busy Raft log is not synced by accident
	powerWriters = 12
	powerKeys    = 24 // of each writer
	powerMinAcks = 60 // a cut follows between this many and three times as many acknowledgements
	powerTimeout = 30 * time.Second
	powerPart    = 5 << 20 // bytes of the first part of a multipart upload

	maxPowerErrors = 20 // that are reported one by one
)

// TestPowerLossLosesNothingThatWasAcknowledged cuts the power of all four nodes at once, with writes in flight. Every
// acknowledged object and part must read back right, and no acknowledged delete may be undone. See docs/testing.md.
//
//test:alone
//test:power
func TestPowerLossLosesNothingThatWasAcknowledged(t *testing.T) { forEachPowerFS(t, powerLoss) }

func powerLoss(t *testing.T, fs string, cuts int, seed uint64) {
	dir := t.TempDir()
	var mounts []string
	for i := range 4 * powerDrives {
		mounts = append(mounts, filepath.Join(dir, fmt.Sprintf("n%d/d%d", i/powerDrives+1, i%powerDrives+1)))
	}
	rig := newPowerRig(t, fs, seed, mounts)
	// With a short grace period, the cuts also hit the deletion of shards.
	c := startCluster(t, options{defaults: true, dir: dir, args: []string{"--drives", fmt.Sprint(powerDrives)}, env: []string{"OBJ_GARBAGE_GRACE=1s"}})
	rc := newRawClient(c, powerTimeout)
	defer rc.close()
	makeRawBucket(t, rc, c.Nodes[0].S3, powerBucket)
	var writers []*powerWriter
	for id := range powerWriters {
		writers = append(writers, &powerWriter{id: id, rnd: rand.New(rand.NewPCG(seed, uint64(id))), rc: rc, keys: map[string]*powerKey{}})
	}
	rnd := rand.New(rand.NewPCG(seed, powerWriters))
	reads, records := 0, 0
	for cut := range cuts {
		t.Logf("cut %d of %d", cut+1, cuts)
		cutPower(t, c, rig, writers, powerMinAcks+rnd.IntN(2*powerMinAcks))
		c.start()
		reads += checkAfterPower(t, c, rc, writers)
		records += countMiBRecords(t, c, writers)
	}
	acks := map[string]int{}
	for _, w := range writers {
		for kind, n := range w.acks {
			acks[kind] += n
		}
	}
	t.Logf("%d cuts, %d keys read back; acknowledged: %v; records of 1 MiB seen: %d", cuts, reads, acks, records)
	if records == 0 && cuts >= 10 { // a few cuts may by chance find none
		t.Error("no shard of 1 MiB was a record")
	}
	if acks["encrypted"] == 0 {
		t.Error("no encrypted object was acknowledged")
	}
	c.stop()
	c.expectNoSecretOnDrives(t)
}

// countMiBRecords returns how many shards of one object are records of exactly 1 MiB.
func countMiBRecords(t *testing.T, c *cluster, writers []*powerWriter) (n int) {
	for _, w := range writers {
		for key, k := range w.keys {
			if k.now.kind != "shards of 1 MiB" || k.now.encryption() != nil {
				continue
			}
			shards, err := c.shards(powerBucket, key)
			must.Succeed(t, err)
			for _, s := range shards {
				if s.Offset > 0 && s.Length == headerBytes+1<<20 {
					n++
				}
			}
			return n
		}
	}
	return 0
}

// cutPower lets the writers write, and cuts the power right after the given number of acknowledgements. That is when a
// missing sync is most likely to show.
func cutPower(t *testing.T, c *cluster, rig *powerRig, writers []*powerWriter, acks int) {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	defer func() { cancel(); wg.Wait() }()
	endpoints := make([]string, 0, len(c.Nodes))
	for _, n := range c.Nodes {
		endpoints = append(endpoints, n.S3)
	}
	acked := make(chan struct{}, acks)
	for _, w := range writers {
		wg.Go(func() { w.run(ctx, endpoints, acked) })
	}
	for n := range acks {
		select {
		case <-acked:
		case <-time.After(patience.Limit):
			cancel()
			wg.Wait()
			t.Fatalf("writes stopped after %d of %d acknowledgements; one writer's last failure: %v", n, acks, writers[0].failure)
		}
	}
	rig.cycle(func() { c.signalAll(t) }, func() { c.awaitKilled(t) })
}

// signalAll sends SIGKILL to dev and its nodes. A thread that is in a system call then never returns from it.
func (c *cluster) signalAll(t *testing.T) {
	t.Helper()
	for _, n := range c.Nodes {
		if err := syscall.Kill(n.PID, syscall.SIGKILL); err != nil && !errors.Is(err, syscall.ESRCH) {
			t.Fatalf("SIGKILL %s: %v", n.Name, err)
		}
	}
	c.dev.Process.Signal(syscall.SIGKILL)
}

// awaitKilled waits until the processes that signalAll killed are gone. start brings them back.
func (c *cluster) awaitKilled(t *testing.T) {
	t.Helper()
	<-c.dev.Process.Exited()
	c.dev.Process = nil
	for _, n := range c.Nodes {
		testwait.Await(t, n.Name+" to be gone", func() error {
			// An orphan that nobody reaps stays a zombie, which holds no file open.
			stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", n.PID))
			if err != nil || zombie(stat) {
				return nil
			}
			return fmt.Errorf("pid %d: %s", n.PID, stat)
		})
	}
	// Dev did not live to remove it, and start takes it for the new one.
	if err := os.Remove(filepath.Join(c.dir, "dev.json")); err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
}

// zombie reads the state, which follows the name in parentheses (proc_pid_stat(5)).
func zombie(stat []byte) bool {
	i := slices.Index(stat, ')')
	return i >= 0 && i+2 < len(stat) && stat[i+2] == 'Z'
}

// checkAfterPower reads every key and returns their number. What was in doubt is settled by what is there: from then on
// it must stay.
func checkAfterPower(t *testing.T, c *cluster, rc *rawClient, writers []*powerWriter) int {
	t.Helper()
	resumed := 0
	for _, w := range writers {
		resumed += w.resumeUploads(t, c.Nodes[w.id%len(c.Nodes)].S3)
	}
	listed := listAll(t, rc, c.Nodes[1].S3, powerBucket)
	checked, inDoubt, bad := 0, 0, 0
	for _, w := range writers {
		for key, k := range w.keys {
			if bad == maxPowerErrors {
				t.Fatal("and perhaps more")
			}
			if k.open != nil {
				inDoubt++
			}
			etag, there := listed[key]
			delete(listed, key)
			got, err := k.read(t, rc, c.Nodes[checked%len(c.Nodes)].S3, key)
			checked++
			if err == nil && (there == got.deleted || there && etag != got.etag()) {
				err = fmt.Errorf("reads as %s, and LIST shows it: %v, ETag %q", got, there, etag)
			}
			if err != nil {
				bad++
				shards, serr := c.try("admin", "object", powerBucket+"/"+key, "--dir", c.dir)
				t.Errorf("%s: %v\nadmin object: %v\n%s", key, err, serr, shards)
				continue
			}
			k.now, k.open = got, nil
		}
	}
	for key := range listed {
		t.Errorf("%s is listed and was never written", key)
	}
	t.Logf("%d keys read back, %d of them were in doubt; %d interrupted uploads completed", checked, inDoubt, resumed)
	if t.Failed() {
		t.FailNow() // the next cut would bury the traces; the cleanup prints the nodes' logs
	}
	return checked
}

// read returns which of its possible states the key has. Some groups may have no leader yet, so a 503 or a missing answer
// is logged and tried again, until the first key has failed. Every other answer is final.
func (k *powerKey) read(t *testing.T, rc *rawClient, endpoint, key string) (*powerVersion, error) {
	t.Helper()
	var a rawAnswer
	var err error
	logged := false
	testwait.Poll(context.Background(), patience.Limit, time.Second, func() bool {
		a, err = rc.do(context.Background(), endpoint, "GET", powerBucket, key, "", nil)
		final := (a.status != 0 && a.status != 503) || t.Failed()
		if !final && !logged {
			t.Logf("retrying %s via %s: status %d, error %v: %q", key, endpoint, a.status, err, tail(a.body, 400))
			logged = true
		}
		return final
	})
	for _, v := range []*powerVersion{k.now, k.open} {
		if v != nil && err == nil && (v.deleted && a.status == 404 || !v.deleted && a.status == 200 && bytes.Equal(a.body, v.body())) {
			return v, a.checkEncryption()
		}
	}
	return nil, fmt.Errorf("GET via %s: status %d, error %v, %d bytes beginning %.400q; expected %s or (in doubt) %s", //nolint:errorlint // err may be nil
		endpoint, a.status, err, len(a.body), a.body, k.now, k.open)
}

// listAll lists a bucket page by page.
func listAll(t *testing.T, rc *rawClient, endpoint, bucket string) map[string]string {
	t.Helper()
	all := map[string]string{}
	after := ""
	for more := true; more; {
		testwait.Await(t, "a page after "+after, func() error {
			a, p, err := rc.list(context.Background(), endpoint, bucket, after, 100)
			if err != nil || a.status != 200 {
				return fmt.Errorf("status %d, %v: %s", a.status, err, tail(a.body, 400))
			}
			for _, o := range p.Contents {
				all[o.Key], after = o.ETag, o.Key
			}
			more = p.IsTruncated && len(p.Contents) > 0
			return nil
		})
	}
	return all
}

func mustCommand(t *testing.T, name string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), patience.Limit)
	defer cancel()
	testcluster.MustRun(t, exec.CommandContext(ctx, name, args...))
}

// needRoot fails without root, as need does without a program.
func needRoot(t *testing.T) {
	t.Helper()
	if os.Geteuid() == 0 {
		return
	}
	testenv.Missing(t, "mounting file systems needs root")
}
