package proxy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testenv"
)

// boto3Load is a running testdata/restart.py.
type boto3Load struct {
	name     string
	endpoint string
	ask      io.Writer
	reports  *json.Decoder
}

type loadReport struct {
	Requests, Retried int
	Failures          map[string]int
}

func startBoto3Load(t *testing.T, name string, settings, endpoint string, addresses ...string) *boto3Load {
	ctx, cancel := context.WithTimeout(t.Context(), 10*patience.Limit)
	cmd := exec.CommandContext(ctx, testenv.AppTool(t, "python/bin/python"),
		append([]string{"testdata/restart.py", endpoint, accessKey, secretKey}, addresses...)...)
	cmd.Env = []string{"HOME=" + t.TempDir(), "AWS_EC2_METADATA_DISABLED=true", "AWS_NEW_RETRIES_2026=true"}
	cmd.Env = append(cmd.Env, strings.Fields(settings)...)
	cmd.Stderr = os.Stderr
	in, err := cmd.StdinPipe()
	must.Succeed(t, err)
	out, err := cmd.StdoutPipe()
	must.Succeed(t, err)
	must.Succeed(t, cmd.Start())
	t.Cleanup(func() {
		cancel()
		_ = cmd.Wait() // it was killed
	})
	return &boto3Load{name, endpoint, in, json.NewDecoder(out)}
}

// report waits until each thread has finished another request.
func (l *boto3Load) report(t *testing.T, command string) (report loadReport) {
	_, err := fmt.Fprintln(l.ask, command)
	must.Succeed(t, err)
	must.Succeed(t, l.reports.Decode(&report))
	return report
}

// The SDKs' rules of 2026 give a refused connection three attempts within 150 ms. That must be enough
// for a client that can reach another node. docs/clients.md has the figures that this test logs.
func TestRestartsFailNoRequestOfAClientThatCanReachAnotherNode(t *testing.T) {
	testcluster.Soak(t)
	s := startStore(t, 4, false, trusted, "OBJ_RETRY_DEADLINE=10s", "OBJ_ACCESS_LOG=off", "OBJ_META_GROUPS=1")
	last := s.Nodes[3]
	var urls, hosts []string
	for _, n := range s.Nodes {
		urls = append(urls, n.S3())
		hosts = append(hosts, n.Host)
	}
	loads := []*boto3Load{
		startBoto3Load(t, haproxy, "", start(t, setup{program: haproxy, scheme: "http", nodes: urls}).s3),
		startBoto3Load(t, nginx, "", start(t, setup{program: nginx, scheme: "http", nodes: urls}).s3),
		startBoto3Load(t, "a name for all nodes", "", fmt.Sprint("http://s3.test:", testcluster.BasePort), hosts...),
		startBoto3Load(t, "one node", "", last.S3()),
		startBoto3Load(t, "one node, 10 attempts", "AWS_MAX_ATTEMPTS=10", last.S3()),
		startBoto3Load(t, "one node, legacy mode with 8 attempts", "AWS_RETRY_MODE=legacy AWS_MAX_ATTEMPTS=8", last.S3()),
	}
	// phase restarts the nodes one at a time, as the manual says.
	phase := func(what string, signal syscall.Signal, nodes ...*testcluster.Node) {
		for _, n := range nodes {
			must.Succeed(t, s.Await(t.Context(), n.Name+" to be dispensable", func() error {
				_, err := n.Run(t.Context(), "healthcheck", "--check", "stop", "--endpoint", n.S3())
				return err
			}))
			must.Succeed(t, testcluster.StopNodes(signal, n))
			for range 8 { // about 4 s, so that the gap does not depend on how fast this machine starts a node
				loads[0].report(t, "keep")
			}
			must.Succeed(t, n.Start())
			must.Succeed(t, s.AwaitReady(t.Context()))
		}
		for _, l := range loads {
			report := l.report(t, "reset")
			t.Logf("%s; %s: %+v", what, l.name, report)
			if signal == syscall.SIGKILL {
				delete(report.Failures, "cut")
			}
			if len(report.Failures) > 0 && (l.endpoint != last.S3() || !slices.Contains(nodes, last)) {
				t.Errorf("%s; %s: requests failed: %v", what, l.name, report.Failures)
			}
		}
	}
	phase("no restart", 0)
	phase("restart of the other nodes", syscall.SIGTERM, s.Nodes[:3]...)
	phase("restart of the last node", syscall.SIGTERM, last)
	phase("crash of the last node", syscall.SIGKILL, last)
	var leader int
	must.Succeed(t, s.Await(t.Context(), "a leader", func() error {
		var info admin.Info
		must.Succeed(t, json.Unmarshal([]byte(s.admin(t, "info", "--json")), &info))
		leader = slices.IndexFunc(s.Nodes, func(n *testcluster.Node) bool { return n.Name == testcluster.Leader(&info, 1) })
		if leader < 0 {
			return fmt.Errorf("groups: %+v", info.Groups)
		}
		return nil
	}))
	phase("crash of the bucket's leader, "+s.Nodes[leader].Name, syscall.SIGKILL, s.Nodes[leader])
}
