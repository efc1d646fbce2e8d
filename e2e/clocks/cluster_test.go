package clocks

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testclient"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

const (
	year = 365 * 24 * time.Hour

	region     = "us-east-1"
	rootKey    = "clocksroot"
	rootSecret = "clockssecret"
)

// steppedBinary adds the files in testdata to the main package, so only that is compiled again.
var steppedBinary = sync.OnceValues(func() (string, error) {
	program, err := filepath.Abs("../../bin/e2e/objstore-stepped-clock")
	if err != nil {
		return "", err
	}
	return program, testcluster.GoBuild("-overlay", "testdata/overlay.json", "-ldflags=-s -w -checklinkname=0", "-o", program, "objstore/cmd/objstore")
})

type cluster struct {
	testcluster.Cluster
	t       *testing.T
	program string
	network *testcluster.Network
	env     []string
	dir     string
	s3      testclient.Client // It has the right time, and never retries.
}

// startCluster forms a cluster with a node for each offset, which that node's clock has from the start.
func startCluster(t *testing.T, offsets []time.Duration, settings ...string) *cluster {
	c := newCluster(t, offsets, settings...)
	must.Succeed(t, c.Form(t.Context()))
	return c
}

// newCluster is startCluster, but starts no node.
func newCluster(t *testing.T, offsets []time.Duration, settings ...string) *cluster {
	testenv.RequireE2E(t)
	if runtime.GOARCH != "amd64" {
		t.Skip("the stepped clock is written for amd64")
	}
	t.Parallel()
	program, err := steppedBinary()
	must.Succeed(t, err)
	c := &cluster{t: t, program: program, network: testcluster.MustReserve(t), dir: t.TempDir(),
		s3: testclient.Client{AccessKey: rootKey, SecretKey: rootSecret, Region: region}}
	c.env = append(testcluster.Settings(settings...), "OBJ_ROOT_ACCESS_KEY="+rootKey, "OBJ_ROOT_SECRET_KEY="+rootSecret,
		"OBJ_DRIVE_BALLAST_BYTES=4MiB", "OBJ_DRIVE_SEGMENT_BYTES=16MiB", "OBJ_RETRY_DEADLINE=1m", "OBJ_GARBAGE_GRACE=10s")
	for _, offset := range offsets {
		c.newNode(offset)
	}
	testcluster.Manage(t, c)
	return c
}

// newNode adds a node to the list, and does not start it.
func (c *cluster) newNode(offset time.Duration) *testcluster.Node {
	number := len(c.Nodes) + 1
	name := fmt.Sprint("n", number)
	n := &testcluster.Node{Name: name, Binary: c.program, Host: c.network.Host(number), Port: testcluster.BasePort,
		Dirs: []string{filepath.Join(c.dir, name)}}
	n.Env = append(slices.Clone(c.env), "CLOCK_STEP_FILE="+c.stepFile(n))
	c.setClock(n, offset)
	c.Nodes = append(c.Nodes, n)
	return n
}

func (c *cluster) stepFile(n *testcluster.Node) string { return filepath.Join(c.dir, n.Name+".clock") }

// setClock makes a node's clock wrong by offset at once.
func (c *cluster) setClock(n *testcluster.Node, offset time.Duration) {
	c.writeStep(n, 0, int64(offset/time.Second))
}

// writeStep sets one of the numbers in a node's file. The node has mapped it, so it is written in place.
func (c *cluster) writeStep(n *testcluster.Node, index, value int64) {
	file, err := os.OpenFile(c.stepFile(n), os.O_WRONLY|os.O_CREATE, 0o600)
	must.Succeed(c.t, err)
	_, err = file.WriteAt(binary.LittleEndian.AppendUint64(nil, uint64(value)), 8*index)
	must.Succeed(c.t, errors.Join(err, file.Close()))
}

func (c *cluster) restart(nodes ...*testcluster.Node) {
	must.Succeed(c.t, testcluster.StopNodes(syscall.SIGTERM, nodes...))
	for _, n := range nodes {
		must.Succeed(c.t, n.Start())
	}
}

func (c *cluster) await(what string, try func() error) {
	c.t.Helper()
	must.Succeed(c.t, c.Await(c.t.Context(), what, try))
}

// awaitInfo waits until a node's status passes a check.
func (c *cluster) awaitInfo(n *testcluster.Node, what string, check func(*admin.Info) error) {
	c.t.Helper()
	client, err := admin.NewClient([]string{n.Admin()}, rootKey, rootSecret, region)
	must.Succeed(c.t, err)
	c.await(what, func() error {
		info, err := client.Info(c.t.Context())
		if err != nil {
			return err
		}
		return check(&info)
	})
}

// awaitClockFinding waits until a node's status has a health, and a finding about clocks that has
// all the texts. Without texts, it must have no such finding.
func (c *cluster) awaitClockFinding(n *testcluster.Node, status admin.HealthStatus, texts ...string) {
	c.t.Helper()
	c.awaitInfo(n, fmt.Sprintf("%s to say %s and %q", n.Name, status, texts), func(info *admin.Info) error {
		got := ""
		for _, f := range info.Health.All() {
			if f.Kind == admin.KindClock {
				got = f.Text
			}
		}
		missing := slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(got, text) })
		if info.Health.Status != status || missing || (len(texts) == 0 && got != "") {
			return fmt.Errorf("%s: %s; the clocks: %q", info.Health.Status, info.Health.Summary, got)
		}
		return nil
	})
}

// request sends one request, and fails unless it gets the status.
func (c *cluster) request(n *testcluster.Node, status int, method, path string, body []byte, headers ...string) (testclient.Response, error) {
	response, err := c.s3.Do(c.t.Context(), method, n.S3()+path, body, headers...)
	if err == nil && response.Status != status {
		err = fmt.Errorf("%s %s through %s: got %d, want %d: %s", method, path, n.Name, response.Status, status, response.Body)
	}
	return response, err
}

func (c *cluster) put(n *testcluster.Node, path, body string, headers ...string) testclient.Response {
	c.t.Helper()
	response, err := c.request(n, http.StatusOK, http.MethodPut, path, []byte(body), headers...)
	must.Succeed(c.t, err)
	return response
}
