package e2e

import (
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
)

// waitHealth waits until the output of admin info starts with a match of pattern, and returns the output.
func (c *cluster) waitHealth(t *testing.T, dir, pattern string) string {
	t.Helper()
	start := regexp.MustCompile("^" + pattern)
	var out []byte
	testwait.Await(t, "admin info to start with "+pattern, func() (err error) {
		if out, err = c.try("admin", "info", "--dir", dir); err == nil && !start.Match(out) {
			err = fmt.Errorf("it printed:\n%s", out)
		}
		return err
	})
	t.Logf("admin info:\n%s", out)
	return string(out)
}

// clusterWarnings returns the warnings that do not depend on this machine. The drives of a test cluster report the free
// space of the file system that holds the temporary folder.
func clusterWarnings(info *admin.Info) []string {
	space := info.SpaceWarnings()
	return slices.DeleteFunc(slices.Clone(info.Warnings), func(w string) bool { return slices.Contains(space, w) })
}

func TestAdminInfoOpensWithHealthAndNextAction(t *testing.T) {
	t.Parallel()
	const healthy = "HEALTHY: 4 nodes and 4 drives are up; no repairs are pending\n" +
		"Next: (No action needed|(?s:Read the warnings below.*nearly full))"
	quiet := func(i *admin.Info) bool { return len(clusterWarnings(i)) == 0 }
	const promise = "all reads and writes work"
	c := startCluster(t, options{env: []string{"OBJ_REPAIR_AGE=1s"}})
	rc := newRawClient(c, 30*time.Second)
	defer rc.close()
	makeRawBucket(t, rc, c.Nodes[0].S3, "health")
	if !strings.Contains(c.waitHealth(t, c.dir, healthy), promise) {
		t.Error("a healthy cluster does not state its fault tolerance")
	}
	c.awaitInfo(t, "no warnings", quiet)
	c.waitHealth(t, c.dir, "(?s).*\nscrub +last finished ")
	for command, want := range map[string]string{
		"node list":  `^NODE .*VERSION\n(\d +n\d +alive [^?\n]+\n){4}$`,
		"drive list": `^DRIVE .*PATH\n(\d +n\d +active .*\n){4}$`,
		"config":     `\nOBJ_REPAIR_AGE +1s \*`,
	} {
		testwait.Await(t, "admin "+command+" to match "+want, func() error {
			out, err := c.try(append(strings.Fields("admin "+command), "--dir", c.dir)...)
			if err == nil && !regexp.MustCompile(want).Match(out) {
				err = fmt.Errorf("it printed:\n%s", out)
			}
			return err
		})
	}
	requireDocumentedMetrics(t, c.Nodes[0].Admin)
	_, id, err := c.driveState(c.node("n3").Data[0])
	must.Succeed(t, err)
	drive := fmt.Sprint(id)

	c.kill("n3")
	c.waitHealth(t, c.dir, "DEGRADED: node n3 is (down|not responding)( \\(since .* UTC\\))?\nNext: objstore dev start n3 --dir ")
	if a := rc.settled(t, c.Nodes[0].S3, "PUT", "health", "key", rawBody("key", 100<<10)); a.status != http.StatusOK {
		t.Fatalf("PUT: %d: %s", a.status, a.body)
	}
	c.waitHealth(t, c.dir, "DEGRADED: node n3 .*; repair is pending for ")
	_, err = c.try("admin", "drive", "replace", drive, "--path", t.TempDir(), "--dir", c.dir)
	if err == nil || !strings.Contains(err.Error(), "objstore cluster token --replace n3") {
		t.Errorf("replacing a drive of a dead node does not give the next step: %v", err)
	}

	c.startNode("n3")
	c.waitHealth(t, c.dir, healthy)
	c.awaitInfo(t, "no warnings after the restart", quiet)
	c.run("admin", "drive", "fence", drive, "--dir", c.dir)
	c.waitHealth(t, c.dir, "DEGRADED: drive "+drive+" is fenced\nNext: .*objstore admin drive lift "+drive)

	c.kill("n2")
	c.kill("n4")
	if strings.Contains(c.waitHealth(t, c.dir, "CRITICAL: nodes n2 and n4 are .*no quorum"), promise) {
		t.Error("a cluster with two dead nodes promises to survive a failure")
	}
	var info admin.Info
	if err := json.Unmarshal(c.run("admin", "info", "--json", "--dir", c.dir), &info); err != nil || info.Health.Status != admin.HealthCritical {
		t.Errorf("health in JSON: %+v, %v", info.Health, err)
	}
}

// requireDocumentedMetrics finds a collector that a real node has, but the generator of the page lacks.
func requireDocumentedMetrics(t *testing.T, endpoint string) {
	t.Helper()
	client, err := admin.NewClient([]string{endpoint}, "unused", "unused", "us-east-1")
	must.Succeed(t, err)
	text, err := client.Metrics(t.Context())
	names := regexp.MustCompile(`# TYPE (objstore_\w+)`).FindAllStringSubmatch(text, -1)
	if err != nil || len(names) == 0 {
		t.Fatalf("%d metrics: %v", len(names), err)
	}
	documented := regexp.MustCompile(`objstore_\w+`).FindAllString(string(readLog("../docs/metrics.md")), -1)
	for _, name := range names {
		if !slices.Contains(documented, name[1]) {
			t.Errorf("docs/metrics.md lacks %s", name[1])
		}
	}
}
