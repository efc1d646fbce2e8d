package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

// damageAround flips the same byte in two shards of a version, if a third is on the given node.
func (c *lan) damageAround(v ledgerVersion, node string) (damaged bool) {
	var o struct{ Shards []shardInfo }
	args := []string{"admin", "object", v.bucket + "/" + v.key, "--dir", c.dir}
	if v.id != "" {
		args = append(args, "--version-id", v.id)
	}
	c.await("the shards of "+v.key, func() error {
		err := c.tryJSON(&o, args...)
		if err == nil && slices.ContainsFunc(o.Shards, func(s shardInfo) bool { return s.State != "ok" }) {
			err = fmt.Errorf("not all are in place: %+v", o.Shards)
		}
		return err
	})
	others := slices.DeleteFunc(slices.Clone(o.Shards), func(s shardInfo) bool { return s.Node == node })
	if len(others) == len(o.Shards) {
		return false
	}
	for _, s := range others[:2] {
		c.must(flip(s.Path, s.Offset+headerBytes+100))
	}
	return true
}

// awaitUnreadable waits until admin lost lists exactly these versions as unreadable, and none as lost.
func (c *lan) awaitUnreadable(want []ledgerVersion) (report admin.LostReport) {
	c.tb.Helper()
	c.await(fmt.Sprint(len(want), " unreadable versions"), func() error {
		report = admin.LostReport{}
		err := c.tryJSON(&report, "admin", "lost", "--dir", c.dir)
		unlisted := func(v ledgerVersion) bool {
			return !slices.ContainsFunc(report.Unreadable, func(o admin.UnreadableObject) bool {
				return o.Bucket == v.bucket && o.Key == v.key && o.VersionID == v.id
			})
		}
		if err == nil && (len(report.Objects) > 0 || len(report.Unreadable) != len(want) || slices.ContainsFunc(want, unlisted)) {
			err = fmt.Errorf("the list is %+v", report)
		}
		return err
	})
	return report
}

// Nothing reads the damaged objects: the rebuild of the stopped node must find them.
func TestObjectsThatNeedAStoppedNodeAreCountedAndListedUntilItReturns(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 4, env: []string{"OBJ_REBUILD_AFTER=2s", "OBJ_VERIFY_INTERVAL=0", "OBJ_MOVE_RATE_BYTES=0"}})
	n1, n5 := c.all[0], c.newMachine("n5") // the profile stays 2+2, so a rebuild has room
	c.join(n5)
	c.await("n5 to get its share", func() error {
		client, err := c.adminClient(n1)
		c.must(err)
		r, err := client.Rebalance(t.Context())
		if err == nil && r.State != admin.RebalanceIdle {
			err = fmt.Errorf("the status is %+v", r)
		}
		return err
	})
	c.awaitHealthy()
	l := c.newLedger(2)
	l.awaitServing(c.all...)
	var damaged []ledgerVersion
	for writes := 0; len(damaged) < 3; writes++ {
		if writes == 50 {
			t.Fatal("n5 gets no shards")
		}
		var v ledgerVersion
		c.await("a write", func() (err error) {
			v, err = l.put(n1, l.buckets[len(damaged)%2], shardedSize)
			return err
		})
		if c.damageAround(v, n5.Name) {
			damaged = append(damaged, v)
		}
	}
	c.shutdown(n5)

	report := c.awaitUnreadable(damaged)
	info := c.awaitStatus(n1, "the count", func(i *admin.Info) bool {
		reported := slices.ContainsFunc(i.Health.All(), func(f admin.Finding) bool { return f.Kind == admin.KindUnreadable })
		return reported && i.Unreadable.Complete && i.Unreadable.Objects == int64(len(damaged))
	})
	owner := info.Nodes[slices.IndexFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.Name == n5.Name })]
	drive := info.Drives[slices.IndexFunc(info.Drives, func(d admin.DriveInfo) bool { return d.Node == owner.ID })].ID
	for _, o := range report.Unreadable {
		if !slices.Equal(o.Drives, []uint32{drive}) || o.Needed != 1 {
			t.Errorf("%+v, want it to need drive %d", o, drive)
		}
	}
	c.await("the rebuild to name an object", func() error {
		out, err := c.try("admin", "rebalance", "status", "--dir", c.dir)
		if !slices.ContainsFunc(damaged, func(v ledgerVersion) bool {
			return strings.Contains(string(out), fmt.Sprintf("object %q in bucket %s", v.key, v.bucket))
		}) {
			return fmt.Errorf("the status is %s (%w)", out, err)
		}
		return nil
	})
	if err := l.get(n1, damaged[0]); err == nil {
		t.Error("a listed object can be read")
	}

	c.boot(n5)
	c.awaitUnreadable(nil)
	c.awaitHealthy()
	l.verify(c.all...)
}
