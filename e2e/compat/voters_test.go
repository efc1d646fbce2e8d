package compat

import (
	"fmt"
	"testing"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"objstore/admin"
	"objstore/internal/test/benchprobe"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// checkVoters fails unless the cluster is healthy, and every group has this many voters.
func (c *putCluster) checkVoters(want int) error {
	info, err := c.admin.Info(c.b.Context())
	if err != nil {
		return err
	}
	if info.Health.Status != admin.HealthHealthy {
		return fmt.Errorf("%+v", info.Health)
	}
	for _, g := range info.Groups {
		voters := 0
		for _, m := range g.Members {
			if !m.Learner {
				voters++
			}
		}
		if voters != want {
			return fmt.Errorf("group %d has %+v", g.ID, g.Members)
		}
	}
	return nil
}

func (c *putCluster) awaitVoters(want int) {
	c.b.Helper()
	must.Succeed(c.b, c.Await(c.b.Context(), fmt.Sprint(want, " voters"), func() error { return c.checkVoters(want) }))
}

// The release forms groups of five voters. They grow once the upgrade is finalized.
func TestGroupsOfRelease04GrowToSevenVotersWhileServing(t *testing.T) {
	testcluster.Soak(t)
	c := startPutCluster(t, release04, 8)
	must.Succeed(c.b, c.Await(t.Context(), "seven voters", func() error {
		c.putObjects() // a failed PUT ends the test
		return c.checkVoters(7)
	}))
	for _, n := range c.Nodes[:3] {
		n.Kill()
	}
	listed := 0
	pages := s3.NewListObjectsV2Paginator(c.clients[3], &s3.ListObjectsV2Input{Bucket: new("bench")})
	for pages.HasMorePages() {
		page, err := pages.NextPage(t.Context())
		must.Succeed(c.b, err)
		listed += len(page.Contents)
	}
	if listed != c.keys {
		t.Errorf("listed %d of %d objects with three nodes down", listed, c.keys)
	}
}

// cpuSeconds asks the kernel, because scraping the nodes would add to the figure.
func (c *putCluster) cpuSeconds() (sum float64) {
	for _, n := range c.Nodes {
		seconds, err := benchprobe.CPUSeconds(n.Process.Cmd.Process.Pid)
		must.Succeed(c.b, err)
		sum += seconds
	}
	return sum
}
