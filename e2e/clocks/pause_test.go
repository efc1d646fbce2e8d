package clocks

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
)

// pausingCluster pauses leaders as a hypervisor does that stops a guest's clock.
type pausingCluster struct {
	*cluster
	missed map[*testcluster.Node]time.Duration // This is how long each node's clock has stood still.
	writes int                                 // The object's body is this number.
}

func startPausingCluster(t *testing.T, settings ...string) *pausingCluster {
	settings = append(settings, "CLOCK_PAUSES=1", "OBJ_META_GROUPS=1", "OBJ_META_ELECTION_TIMEOUT=500ms")
	c := &pausingCluster{cluster: startCluster(t, make([]time.Duration, 3), settings...), missed: map[*testcluster.Node]time.Duration{}}
	c.put(c.Nodes[0], "/paused", "")
	c.put(c.Nodes[0], "/paused/key", "0")
	return c
}

// leader waits until the group can elect another leader, and returns the present one.
func (c *pausingCluster) leader() (leader *testcluster.Node) {
	c.awaitInfo(c.Nodes[0], "three voters and a leader", func(info *admin.Info) error {
		i := slices.IndexFunc(c.Nodes, func(n *testcluster.Node) bool { return n.Name == testcluster.Leader(info, 1) })
		if i < 0 || slices.ContainsFunc(info.Groups, lacksAVoter) {
			return fmt.Errorf("the groups are %+v", info.Groups)
		}
		leader = c.Nodes[i]
		return nil
	})
	return leader
}

func lacksAVoter(g admin.GroupInfo) bool {
	return len(g.Members) < 3 || slices.ContainsFunc(g.Members, func(m admin.MemberInfo) bool { return m.Learner })
}

// pause stops a node, and returns a function that resumes it with the clock that it had.
func (c *pausingCluster) pause(n *testcluster.Node) (resume func()) {
	must.Succeed(c.t, syscall.Kill(n.Process.PID(), syscall.SIGSTOP))
	var stopped time.Time
	for stopped.IsZero() { // A pause between two looks would use up the lease.
		must.Succeed(c.t, c.t.Context().Err())
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", n.Process.PID()))
		must.Succeed(c.t, err)
		if !slices.ContainsFunc(threads, isRunning) {
			stopped = time.Now()
		}
	}
	return func() {
		c.missed[n] += time.Since(stopped)
		c.writeStep(n, 1, int64(c.missed[n]))
		must.Succeed(c.t, syscall.Kill(n.Process.PID(), syscall.SIGCONT))
	}
}

func isRunning(statusFile string) bool {
	status, err := os.ReadFile(statusFile)
	return err == nil && !strings.Contains(string(status), "T (stopped)")
}

// staleReads overwrites the object while the leader is paused. It then sends that node GETs, resumes
// it, and returns how many of them got the old object.
func (c *pausingCluster) staleReads() (stale int) {
	leader := c.leader()
	other := c.Nodes[(slices.Index(c.Nodes, leader)+1)%len(c.Nodes)]
	get, err := c.s3.NewRequest(c.t.Context(), http.MethodGet, leader.S3()+"/paused/key", nil)
	must.Succeed(c.t, err)
	read := func(conn net.Conn) string {
		response, err := http.ReadResponse(bufio.NewReader(conn), get)
		must.Succeed(c.t, err)
		body, err := io.ReadAll(response.Body)
		must.Succeed(c.t, errors.Join(err, response.Body.Close()))
		if response.StatusCode != http.StatusOK {
			c.t.Fatalf("GET: status %d: %s", response.StatusCode, body)
		}
		return string(body)
	}
	conns := make([]net.Conn, 20)
	for i := range conns { // These reads also give the leader its lease, if it takes one.
		conns[i], err = net.Dial("tcp", get.URL.Host)
		must.Succeed(c.t, err)
		c.t.Cleanup(func() { _ = conns[i].Close() })
		must.Succeed(c.t, get.Write(conns[i]))
		read(conns[i])
	}

	resume := c.pause(leader)
	c.writes++
	c.put(other, "/paused/key", fmt.Sprint(c.writes))
	for _, conn := range conns {
		must.Succeed(c.t, get.Write(conn))
	}
	resume()
	for _, conn := range conns {
		if read(conn) != fmt.Sprint(c.writes) {
			stale++
		}
	}
	c.t.Logf("pause %d, of %s: %d of %d reads were stale", c.writes, leader.Name, stale, len(conns))
	return stale
}

func TestALeaderWhoseClockStopsReturnsNothingStaleByDefault(t *testing.T) {
	if cpus, _ := os.ReadFile("/proc/cpuinfo"); !strings.Contains(string(cpus), " hypervisor") {
		t.Skip("this is no virtual machine, so the default may be the lease")
	}
	c := startPausingCluster(t)
	for range testcluster.SoakSize(2, 20) {
		if stale := c.staleReads(); stale > 0 {
			t.Fatalf("%d reads returned an object that had been overwritten", stale)
		}
	}
}

// This control proves that the test above can fail. A resumed node may hear of the new leader before
// it reads a request, so it can take several pauses.
func TestALeaderWhoseClockStopsReturnsStaleObjectsUnderALease(t *testing.T) {
	testcluster.Soak(t)
	c := startPausingCluster(t, "OBJ_META_LEADER_LEASE=on")
	for range 20 {
		if c.staleReads() > 0 {
			return
		}
	}
	t.Error("no read was stale, so the pauses prove nothing")
}
