package clocks

import (
	"crypto/md5"
	"encoding/base64"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
)

// putChecked stores a document or an object with the checksum that locks and rules need.
func (c *cluster) putChecked(n *testcluster.Node, path, body string, headers ...string) testclient.Response {
	c.t.Helper()
	sum := md5.Sum([]byte(body))
	return c.put(n, path, body, append(headers, "Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))...)
}

// expiryRules keep the objects under kept/ for 30 days. Those under witness/ are due at once.
const expiryRules = `<LifecycleConfiguration>
<Rule><Status>Enabled</Status><Filter><Prefix>kept/</Prefix></Filter><Expiration><Days>30</Days></Expiration></Rule>
<Rule><Status>Enabled</Status><Filter><Prefix>witness/</Prefix></Filter><Expiration><Date>2026-01-01T00:00:00Z</Date></Expiration></Rule>
</LifecycleConfiguration>`

// voters returns the nodes with a replica of metadata group 1, beginning with its leader, and the others.
func (c *cluster) voters() (voters, others []*testcluster.Node) {
	c.awaitInfo(c.Nodes[0], "seven voters", func(info *admin.Info) error {
		voters, others = nil, nil
		group := info.Groups[slices.IndexFunc(info.Groups, func(g admin.GroupInfo) bool { return g.ID == 1 })]
		for _, member := range info.Nodes {
			n := c.Nodes[slices.IndexFunc(c.Nodes, func(n *testcluster.Node) bool { return n.Name == member.Name })]
			switch {
			case member.ID == group.Leader:
				voters = slices.Insert(voters, 0, n)
			case slices.ContainsFunc(group.Members, func(m admin.MemberInfo) bool { return m.Node == member.ID }):
				voters = append(voters, n)
			default:
				others = append(others, n)
			}
		}
		if len(voters) != 7 || slices.ContainsFunc(group.Members, func(m admin.MemberInfo) bool { return m.Learner }) || group.Leader == 0 {
			return fmt.Errorf("the group is %+v", group)
		}
		return nil
	})
	return voters, others
}

// Four wrong clocks of nine are a minority of the cluster, but a majority of the bucket's replicas.
func TestAMinorityOfWrongClocksEndsNoRetentionAndExpiresNothing(t *testing.T) {
	c := startCluster(t, make([]time.Duration, 9), "OBJ_META_GROUPS=1", "OBJ_LIFECYCLE_INTERVAL=1s")
	c.awaitClockFinding(c.Nodes[0], admin.HealthHealthy)
	voters, others := c.voters()
	wrong, gateway := voters[:4], others[0]
	var names []string
	for _, n := range wrong {
		names = append(names, n.Name)
	}
	slices.Sort(names)

	c.put(gateway, "/vault", "", "x-amz-bucket-object-lock-enabled", "true")
	c.putChecked(gateway, "/vault?lifecycle", expiryRules)
	locked := "/vault/locked?versionId=" + c.putChecked(gateway, "/vault/locked", "locked", "x-amz-object-lock-mode", "COMPLIANCE",
		"x-amz-object-lock-retain-until-date", time.Now().Add(24*time.Hour).UTC().Format(time.RFC3339)).Header.Get("X-Amz-Version-Id")
	kept := []string{"/vault/kept/first"}
	c.put(gateway, kept[0], "kept")

	// The deletions never pause, so that one meets the first moments after a step or a start.
	awaitRounds, stop := c.repeat(func(int64) error {
		response, err := c.s3.Do(t.Context(), http.MethodDelete, gateway.S3()+locked, nil)
		if err == nil && response.Status != http.StatusForbidden && response.Status != http.StatusServiceUnavailable {
			err = fmt.Errorf("deleting the locked version: status %d", response.Status)
		}
		return err
	})
	defer stop()
	for i, phase := range []struct {
		offset  time.Duration
		text    string
		restart bool
	}{{year, "365 days ahead", false}, {year, "365 days ahead", true}, {-year, "365 days behind", true}} {
		for _, n := range wrong {
			c.setClock(n, phase.offset)
		}
		if phase.restart {
			c.restart(wrong...)
		}
		awaitRounds()
		c.awaitClockFinding(gateway, admin.HealthDegraded, phase.text+" on nodes "+strings.Join(names[:3], ", "), "refusing")
		kept = append(kept, fmt.Sprint("/vault/kept/", i))
		c.put(gateway, kept[len(kept)-1], "kept")
		c.awaitReadiness(wrong)
		c.awaitInfo(gateway, "a leader with a right clock", func(info *admin.Info) error {
			if leader := testcluster.Leader(info, 1); leader == "" || slices.Contains(names, leader) {
				return fmt.Errorf("%q leads", leader)
			}
			return nil
		})
		c.awaitExpiry(gateway)
	}
	for _, n := range wrong {
		c.setClock(n, 0)
	}
	c.awaitClockFinding(gateway, admin.HealthHealthy)
	c.awaitReadiness(nil)
	c.awaitExpiry(gateway)
	stop()
	for _, path := range append(kept, locked) {
		response, err := c.request(gateway, http.StatusOK, http.MethodGet, path, nil)
		must.Succeed(t, err)
		if created, err := http.ParseTime(response.Header.Get("Last-Modified")); err != nil || time.Since(created).Abs() > time.Hour {
			t.Errorf("%s was created at %s: %v", path, created, err)
		}
	}
}

// awaitReadiness waits until the given nodes are not ready because of their clocks, and all others are ready.
func (c *cluster) awaitReadiness(skewed []*testcluster.Node) {
	c.t.Helper()
	for _, n := range c.Nodes {
		c.await("the readiness of "+n.Name, func() error {
			if !slices.Contains(skewed, n) {
				return n.Ready(c.t.Context())
			}
			response, err := testclient.Client{}.Do(c.t.Context(), http.MethodGet, n.S3()+"/-/ready", nil)
			if err == nil && (response.Status != http.StatusServiceUnavailable || !strings.Contains(string(response.Body), "clock")) {
				err = fmt.Errorf("status %d: %s", response.Status, response.Body)
			}
			return err
		})
	}
}

// awaitExpiry waits until lifecycle has expired a new object that is due. A pass reaches it last.
func (c *cluster) awaitExpiry(gateway *testcluster.Node) {
	c.t.Helper()
	c.put(gateway, "/vault/witness/key", "due")
	c.await("an object to expire", func() error {
		_, err := c.request(gateway, http.StatusNotFound, http.MethodHead, "/vault/witness/key", nil)
		return err
	})
}

func TestNodesThatCannotTellWhoIsWrongStayReady(t *testing.T) {
	c := startCluster(t, make([]time.Duration, 2))
	right, wrong := c.Nodes[0], c.Nodes[1]
	c.put(right, "/pair", "")
	c.setClock(wrong, 8*time.Hour)
	c.awaitClockFinding(right, admin.HealthDegraded, "8 hours ahead on node n2", "refuse")
	c.awaitReadiness(nil)
	c.put(right, "/pair/after-the-step", "body")
	metrics, err := testclient.Scrape(http.DefaultClient, wrong.Admin())
	must.Succeed(t, err)
	if got := time.Duration(metrics.Sum("objstore_clock_offset_seconds")) * time.Second; got.Round(time.Hour) != 8*time.Hour {
		t.Errorf("the metric says that the clock is %s ahead", got)
	}

	c.restart(right, wrong)
	c.awaitClockFinding(right, admin.HealthDegraded, "cannot tell the time", "8 hours ahead on node n2")
	c.setClock(wrong, 0)
	c.awaitClockFinding(right, admin.HealthHealthy)
	c.put(right, "/pair/after-the-correction", "body")
}
