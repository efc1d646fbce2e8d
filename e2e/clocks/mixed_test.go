package clocks

import (
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"objstore/admin"
	"objstore/e2e/internal/release"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// steppedRelease is steppedBinary for the last release.
func steppedRelease(t *testing.T) string {
	dir := t.TempDir()
	testcluster.MustRun(t, exec.Command("sh", "-ec", `git -C ../.. archive "$1" | tar -x --no-same-owner -C "$2"
		cp testdata/clock.go.txt "$2/cmd/objstore/steppedclock.go"
		cp testdata/clock_amd64.s.txt "$2/cmd/objstore/steppedclock_amd64.s"
		CGO_ENABLED=0 go build -C "$2" -trimpath -buildvcs=false -ldflags='-s -w -checklinkname=0' -o stepped ./cmd/objstore`,
		"sh", release.Last, dir))
	return filepath.Join(dir, "stepped")
}

// There are two Raft groups, so each version has a node that leads none. Those two exchange no Raft
// messages, and must ask each other for their clocks.
func TestBothVersionsReadEachOthersClocks(t *testing.T) {
	testcluster.Soak(t)
	c := newCluster(t, make([]time.Duration, 6), "OBJ_META_GROUPS=1")
	old := steppedRelease(t)
	for _, n := range c.Nodes[:3] {
		n.Binary = old
	}
	must.Succeed(t, c.Form(t.Context()))
	for _, wrong := range c.Nodes {
		c.setClock(wrong, -10*time.Minute)
		for _, n := range c.Nodes {
			c.awaitClockFinding(n, admin.HealthHealthy, "behind on node "+wrong.Name)
		}
		c.setClock(wrong, 0)
	}
}
