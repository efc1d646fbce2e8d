package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

func oldProfileOptions(nodes int) lanOptions {
	return lanOptions{nodes: nodes, env: []string{"OBJ_VERIFY_INTERVAL=0", "OBJ_MOVE_RATE_BYTES=0"}}
}

// operate runs a command line, as status and refusals print it, until it succeeds.
func (c *lan) operate(line string) (out []byte) {
	c.tb.Helper()
	c.await(line, func() (err error) {
		out, err = c.try(append(strings.Fields(line)[1:], "--dir", c.dir)...)
		return err
	})
	return out
}

// awaitRefusal waits until a command line is refused with the advice. It must never succeed.
func (c *lan) awaitRefusal(line, advice string) {
	c.tb.Helper()
	c.await("the refusal of "+line, func() error {
		out, err := c.try(append(strings.Fields(line)[1:], "--dir", c.dir)...)
		if err == nil {
			c.tb.Fatalf("%s was accepted: %s", line, out)
		}
		if !strings.Contains(err.Error(), advice) {
			return fmt.Errorf("want %q: %w", advice, err)
		}
		c.tb.Log(err)
		return nil
	})
}

// joinWithToken starts a new machine with the token that a command line prints.
func (c *lan) joinWithToken(name, line string) {
	c.tb.Helper()
	file := filepath.Join(c.tb.TempDir(), "token")
	c.must(os.WriteFile(file, c.operate(line), 0o600))
	via, m := c.running()[0], c.newMachine(name)
	c.must(m.server.Start("--join", via.Internode, "--token-file", file, "--allow-shared-device"))
	c.await(name+" to be ready", func() error { return m.server.Ready(c.tb.Context()) })
}

// addVersions stores versions that have shards.
func (c *lan) addVersions(l *ledger, count int) {
	c.tb.Helper()
	for i := range count {
		c.await("a new version", func() error {
			_, err := l.put(c.running()[0], l.buckets[i%len(l.buckets)], shardedSize)
			return err
		})
	}
}

// dropVersions deletes versions, and takes them out of the ledger.
func (c *lan) dropVersions(l *ledger, versions []ledgerVersion) {
	c.tb.Helper()
	for _, v := range versions {
		c.await("the deletion of a version", func() error {
			a, err := l.rc.do(c.tb.Context(), c.running()[0].S3, http.MethodDelete, v.bucket, v.key, "versionId="+url.QueryEscape(v.id), nil)
			if a.status == http.StatusNoContent {
				return err
			}
			return unlessOK(a, err)
		})
	}
	l.versions = slices.DeleteFunc(l.versions, func(v ledgerVersion) bool { return slices.Contains(versions, v) })
}

// growFromOneDrive returns four nodes with profile 2+2, and the old versions, which have no parity.
func growFromOneDrive(t *testing.T, drivesOfN4 int) (c *lan, l *ledger, old []ledgerVersion) {
	c = startLAN(t, oldProfileOptions(1))
	l = c.newLedger(2)
	c.addVersions(l, 80) // enough for every node to get some
	old = l.acknowledged()
	n2, n3 := c.newMachine("n2"), c.newMachine("n3")
	c.options.drives = drivesOfN4
	c.grow(n2, n3, c.newMachine("n4"))
	c.awaitStatus(c.all[0], "parity for new objects", func(i *admin.Info) bool { return i.Profile == "1+2" })
	c.operate("objstore admin profile set 2+2")
	c.awaitSurvives("Metadata, small objects included: any 1 node")
	c.awaitMoves("the end of the moves", isIdle)
	for _, m := range c.running() {
		c.awaitStatus(m, "no fault but the single copies", func(i *admin.Info) bool {
			return i.Health.Status == admin.HealthDegraded &&
				!slices.ContainsFunc(i.Health.All(), func(f admin.Finding) bool { return !f.Notice() && f.Kind != admin.KindUnderprotected })
		})
	}
	c.addVersions(l, 8)
	return c, l, old
}

// followNextAction runs a command line once status advises it.
func (c *lan) followNextAction(line string) {
	c.tb.Helper()
	info := c.awaitStatus(c.running()[0], "the advice "+line, func(i *admin.Info) bool { return strings.HasSuffix(i.Health.NextAction, line) })
	c.tb.Logf("%s\n%s\n%s", info.Health.Summary, info.Health.NextAction, c.operate(line))
}

func needsNoAction(i *admin.Info) bool {
	return i.Health.Status == admin.HealthHealthy && i.Protection.State == admin.ProtectionFull && !strings.Contains(i.Health.Summary, "profile")
}

func TestStatusLeadsAGrownClusterToProtectItsOldData(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c, l, old := growFromOneDrive(t, 1)
	n1, bytes := c.all[0], uint64(len(old)*shardedSize)
	c.awaitFinding(n1, admin.KindUnderprotected, "7.0 MiB", "1+0 has no redundancy")
	c.await("the metric and the dry run to count the old data", func() error {
		var plan admin.RetirementPlan
		c.must(json.Unmarshal(c.operate("objstore admin profile retire 1+0 --dry-run --json"), &plan))
		metric, err := nodeMetric(c.leaderOfGroup0().node, "objstore_cluster_underprotected_bytes")
		if err == nil && (uint64(metric) != bytes || plan.Bytes != bytes || plan.NeededBytes != 2*bytes) {
			err = fmt.Errorf("want %d bytes, got %v and %+v", bytes, metric, plan)
		}
		return err
	})
	c.operate("objstore admin rebalance pause")
	c.awaitRefusal("objstore admin profile retire 1+0 --wait", "objstore admin rebalance resume")
	c.operate("objstore admin profile retire 1+0 --cancel")
	c.operate("objstore admin rebalance resume")
	c.followNextAction("objstore admin profile retire 1+0 --wait")
	c.awaitStatus(n1, "full protection", needsNoAction)
	n1.crash()
	l.verify(c.running()...)
}

func TestASingleNodeMovesToNewHardwareWithoutGainingParity(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, oldProfileOptions(1))
	l := c.newLedger(2)
	c.addVersions(l, 16)
	n1, n2 := c.all[0], c.newMachine("n2")
	c.grow(n2)
	c.awaitHealthy()
	c.operate("objstore admin node drain n1")
	c.shutdown(n1)
	c.operate("objstore admin node remove n1 --endpoint " + n2.Admin)
	c.awaitStatus(n2, "one healthy node without parity", func(i *admin.Info) bool {
		return i.Health.Status == admin.HealthHealthy && i.Profile == "1+0"
	})
	c.addVersions(l, 8)
	l.verify(n2)
}

// awaitListed returns the versions that admin lost lists, once it has a complete list that is not empty.
func (c *lan) awaitListed(l *ledger) (listed []ledgerVersion) {
	c.tb.Helper()
	c.await("a list of what needs drive 4", func() error {
		var report admin.LostReport
		c.must(json.Unmarshal(c.operate("objstore admin lost --json"), &report))
		if len(report.Unreadable) == 0 || slices.ContainsFunc(report.Unreadable, func(o admin.UnreadableObject) bool { return !slices.Equal(o.Drives, []uint32{4}) }) {
			return fmt.Errorf("%+v", report)
		}
		listed = slices.DeleteFunc(l.acknowledged(), func(v ledgerVersion) bool {
			return !slices.ContainsFunc(report.Unreadable, func(o admin.UnreadableObject) bool { return o.VersionID == v.id })
		})
		return nil
	})
	return listed
}

func TestADeadNodeOrDriveIsGivenUpWithExactlyTheListedLoss(t *testing.T) {
	t.Parallel()
	const replace, remove = "objstore cluster token --replace n4", "objstore admin node remove n4 --abandon-shards"
	for name, giveUp := range map[string]func(*lan){
		"replace": func(c *lan) {
			c.awaitRefusal("objstore admin node drain n4", replace)
			c.awaitRefusal(remove, replace)
			c.awaitRefusal(replace, replace+" --abandon-shards")
			c.joinWithToken("n5", replace+" --abandon-shards")
		},
		"drive": func(c *lan) {
			dir := filepath.Join(c.root, "new")
			c.must(os.Mkdir(dir, 0o700))
			c.awaitRefusal("objstore admin drive replace 4 --path "+dir, "--abandon-shards")
			c.operate("objstore admin drive replace 4 --abandon-shards --path " + dir)
		},
		"remove": func(c *lan) {
			c.join(c.newMachine("n5"))
			c.awaitRefusal("objstore admin node drain n4", "--allow-unreadable --wait=false")
			c.operate("objstore admin node drain n4 --allow-unreadable --wait=false")
			c.awaitRefusal(remove, "objstore admin drive fence 4")
			c.operate("objstore admin drive fence 4")
			c.operate(remove)
		},
	} {
		t.Run(name, func(t *testing.T) {
			if name != "replace" {
				testcluster.Soak(t)
			}
			t.Parallel()
			if !testcluster.Isolate(t) {
				return
			}
			drives := 1
			if name == "drive" {
				drives = 2
			}
			c, l, _ := growFromOneDrive(t, drives)
			n4 := c.all[3]
			n4.crash()
			c.must(os.RemoveAll(n4.Data[0]))
			n4.server.Dirs = n4.Data[1:]
			if drives > 1 {
				c.boot(n4)
			}
			listed := c.awaitListed(l)
			giveUp(c)
			c.awaitStatus(c.all[0], "the listed loss", func(i *admin.Info) bool { return i.Repair.Lost == int64(len(listed)) })
			c.operate("objstore admin profile retire 1+0")
			c.awaitMoves("the rest to be re-encoded", func(r *admin.Rebalance) bool {
				e := r.Reencoding
				return e != nil && e.Unreadable > 0 && e.RemainingBytes == uint64(len(listed)*shardedSize)
			})
			c.dropVersions(l, listed)
			c.operate("objstore admin profile retire 1+0 --wait")
			c.awaitStatus(c.all[0], "full protection", needsNoAction)
			l.verify(c.running()...)
		})
	}
}

func TestAProfileWithoutDataBlocksNothing(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c, l, old := growFromOneDrive(t, 1)
	n1 := c.all[0]
	c.dropVersions(l, old)
	c.awaitStatus(n1, "full protection", needsNoAction)
	c.all[3].crash()
	const replace = "objstore cluster token --replace n4"
	c.awaitStatus(n1, "the advice to replace n4", func(i *admin.Info) bool {
		return i.Health.Status == admin.HealthDegraded && strings.HasSuffix(i.Health.NextAction, replace)
	})
	c.awaitProbe(n1, "cluster", "")
	c.joinWithToken("n5", replace)
	c.awaitHealthy()
	l.verify(c.running()...)

	old = l.acknowledged()
	c.operate("objstore admin profile set 2+1")
	c.addVersions(l, 8)
	c.awaitRefusal("objstore admin node drain n5", "objstore admin profile retire 2+2")
	c.dropVersions(l, old)
	c.operate("objstore admin node drain n5")
	c.removeDrained(c.all[4])
	l.verify(c.running()...)
}

func (c *lan) removeDrained(m *machine) {
	c.tb.Helper()
	c.shutdown(m)
	c.operate("objstore admin node remove " + m.Name)
	c.awaitHealthy()
}

func TestSixNodesShrinkToFourAfterRetiringTheirProfile(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, oldProfileOptions(6))
	l := c.newLedger(2)
	c.addVersions(l, 24)
	stop := l.load(c.all[:2]...)
	const drain, retire = "objstore admin node drain n5 n6", "objstore admin profile retire 4+2 --wait"
	c.awaitRefusal(drain, "objstore admin profile set")
	c.operate("objstore admin profile set 2+2")
	c.awaitRefusal(drain, retire)
	c.operate(retire)
	c.operate(drain)
	stop()
	c.removeDrained(c.all[4])
	c.removeDrained(c.all[5])
	c.all[3].crash()
	l.verify(c.running()...)
}

func TestADeadNodeIsRemovedWithoutASpareByChoosingFewerShards(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, oldProfileOptions(4))
	l := c.newLedger(2)
	c.addVersions(l, 16)
	c.all[3].crash()
	c.awaitRefusal("objstore admin node drain n4", "objstore admin profile set")
	c.operate("objstore admin profile set 2+1")
	c.operate("objstore admin profile retire 2+2 --wait")
	c.operate("objstore admin node drain n4")
	c.operate("objstore admin node remove n4")
	c.awaitStatus(c.all[0], "full protection", needsNoAction)
	l.verify(c.running()...)
}
