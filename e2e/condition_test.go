package e2e

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

// awaitFinding waits until a node reports a finding of the kind whose text contains each of the words.
func (c *lan) awaitFinding(via *machine, kind admin.FindingKind, words ...string) *admin.Info {
	return c.awaitStatus(via, fmt.Sprint("the finding ", kind, words), func(i *admin.Info) bool {
		return slices.ContainsFunc(i.Health.All(), func(f admin.Finding) bool {
			return f.Kind == kind && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(f.Text, w) })
		})
	})
}

// awaitProbe waits until healthcheck passes, or until it fails with the reason.
func (c *lan) awaitProbe(via *machine, check, reason string) {
	c.await("the "+check+" probe", func() error {
		out, err := c.try("healthcheck", "--endpoint", via.S3, "--check", check)
		if reason == "" {
			return err
		} else if err == nil || !strings.Contains(err.Error(), reason) {
			return fmt.Errorf("want %q, got %s %w", reason, out, err)
		}
		return nil
	})
}

func TestStatusAndProbesAgreeOnACutLinkFullDrivesAndALostMajority(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 3, driveBytes: smallDriveBytes})
	n1 := c.all[0]
	n2 := c.all[1]
	n3 := c.all[2]
	l := c.newLedger(1)
	l.awaitServing(c.all...)
	c.awaitStatus(n1, "the stored totals", func(i *admin.Info) bool { return i.Stored != nil && i.Stored.Complete && i.Stored.Bytes > 0 })
	c.awaitProbe(n1, "cluster", "")

	c.cutLink(n2, n3)
	for _, via := range c.all {
		c.awaitFinding(via, admin.KindLink, "nodes n2 and n3", "internode port")
	}
	c.heal()
	c.awaitHealthy()

	var frees []func()
	for _, m := range c.all {
		frees = append(frees, c.fillDrive(m.Data[0]))
	}
	c.awaitFinding(n1, admin.KindWrites, "all writes fail")
	c.awaitProbe(n1, "cluster", "all writes fail")
	c.awaitProbe(n1, "ready", "")
	for _, free := range frees {
		free()
	}
	c.awaitProbe(n1, "cluster", "")

	n2.crash()
	n3.crash()
	c.awaitFinding(n1, admin.KindNoQuorum)
	if out := c.run("admin", "info", "--dir", n1.Data[0]); !strings.Contains(string(out), "objstore recover") {
		t.Errorf("admin info does not point to the recovery:\n%s", out)
	}
	if _, err := c.try("cluster", "token", "--replace", "n2", "--dir", n1.Data[0]); err == nil || !strings.Contains(err.Error(), "objstore recover") {
		t.Errorf("the replacement does not point to the recovery: %v", err)
	}
	c.awaitProbe(n1, "ready", "did not answer")
}
