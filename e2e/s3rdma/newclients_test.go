package s3rdma

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"objstore/client"
	"objstore/internal/test/stores"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

// newHosts is a kind of client host. Each one gets addresses of its own, so that nothing a node has
// learned about one helps the next. None has a setting.
type newHosts struct {
	count     int
	options   string // of the storage port
	useless   int    // further ports, which reach no node
	transport string // that must carry the bodies: dc or rc
	warning   string // part of the only warning; "" if there is none
}

// hostRig starts new clients of all three kinds against one node with two ports.
type hostRig struct {
	*cluster
	python string
	hosts  int // so far
}

func startHostRig(t *testing.T, env ...string) *hostRig {
	r := &hostRig{python: testcluster.Python(t, "pytest", "botocore")}
	r.cluster = startWithPorts(t, "mlx5_0@10.88.0.1,mlx5_1@10.88.0.2",
		append(env, "OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.88.0.0/16")...)
	r.awaitFailedSelfTests(0)
	r.bucket(r.client(0, nil), "bucket")
	r.put("key", hostBody())
	return r
}

// nextHost describes the ports of a host that the node has never seen.
func (r *hostRig) nextHost(h newHosts) string {
	r.hosts++
	ports := fmt.Sprintf("storage%d@10.88.%d.10%s", r.hosts, r.hosts, h.options)
	for i := range h.useless {
		ports += fmt.Sprintf(",gpu%d@10.88.%d.2%d/rate=400/fabric=1%s", i, r.hosts, i, h.options)
	}
	return ports
}

// expectRDMA runs a subtest for the Go client, objstore cp and the Python package.
func (r *hostRig) expectRDMA(name string, h newHosts) {
	parent := r.t
	defer func() { r.t = parent }()
	for kind, run := range map[string]func(newHosts){"Go": r.runGoHosts, "cp": r.runCpHosts, "Python": r.runPythonHosts} {
		parent.Run(name+"/"+kind, func(t *testing.T) {
			r.t = t
			before := r.bytesBy(h.transport)
			run(h)
			if moved, want := r.bytesBy(h.transport)-before, 2*h.count*len(hostBody()); moved < want {
				t.Errorf("%s carried %d bytes, expected %d", h.transport, moved, want)
			}
		})
	}
}

// bytesBy sums what the device has delivered over a transport.
func (c *cluster) bytesBy(transport string) (n int) {
	all, err := double.Accesses(c.fabric)
	c.check(err)
	for _, a := range all {
		if a.Status == 0 && strings.EqualFold(a.Transport, transport) {
			n += int(a.Bytes)
		}
	}
	return n
}

func (r *hostRig) runGoHosts(h newHosts) {
	var hosts []*goHost
	for range h.count {
		hosts = append(hosts, r.startGoHost(r.nodes[0].url(), r.nextHost(h), client.TransportAny))
	}
	for _, op := range []string{"get", "put"} {
		for _, host := range hosts {
			host.begin(op)
		}
		for _, host := range hosts {
			got := host.report()
			if !got.RDMA || !strings.Contains(got.TransportWarning, h.warning) || (h.warning == "" && got.TransportWarning != "") {
				r.t.Errorf("%s: %+v", op, got)
			}
		}
	}
}

func (r *hostRig) runCpHosts(h newHosts) {
	rig := &cpRig{stores.New(r.t), r.cluster}
	for _, upload := range []bool{false, true} {
		var running []*exec.Cmd
		for i := range h.count {
			from, to := "s3://bucket/key", fmt.Sprint("host", i)
			if upload {
				from, to = to, fmt.Sprint("s3://bucket/copy", r.hosts)
			}
			cmd := rig.withKeys(r.bin, "cp", "--endpoint-url", r.nodes[0].url(), from, to)
			cmd.Env = double.Env(cmd.Env, double.Lib(), r.fabric, r.nextHost(h))
			cmd.Stdout = new(bytes.Buffer)
			cmd.Stderr = cmd.Stdout
			r.check(cmd.Start())
			running = append(running, cmd)
		}
		for i, cmd := range running {
			err := cmd.Wait()
			out := fmt.Sprint(cmd.Stdout)
			warned := strings.Count(out, "Warning: ") == min(len(h.warning), 1) && strings.Contains(out, h.warning)
			if err != nil || !strings.Contains(out, "iB by RDMA, ") || strings.Contains(out, "failed at") || !warned {
				r.t.Errorf("%q: %v\n%s", cmd.Args[1:], err, out)
			}
			if got, err := os.ReadFile(filepath.Join(rig.Home, fmt.Sprint("host", i))); err != nil || !bytes.Equal(got, hostBody()) {
				r.t.Errorf("the file of host %d differs: %v", i, err)
			}
		}
	}
}

// runPythonHosts has one process stand for all hosts, because Python starts slowly.
func (r *hostRig) runPythonHosts(h newHosts) {
	var hosts []string
	for range h.count {
		hosts = append(hosts, r.nextHost(h))
	}
	r.runPython(r.python, fmt.Sprintf("tests/ports/new_clients.py %d %s '%s'", h.count, h.transport, h.warning),
		double.Env(nil, double.Lib(), r.fabric, strings.Join(hosts, ","))...)
}

// expectNoBlame requires that no transfer has failed, and that nothing counts against a port.
func (r *hostRig) expectNoBlame() {
	r.t.Helper()
	if n := r.metric(0, "objstore_s3_rdma_failures_total"); n != 0 {
		r.t.Errorf("%v transfers failed", n)
	}
	for _, p := range r.portReport().Ports {
		if p.Paths.NoAnswers != 0 || p.PathFault() != "" {
			r.t.Errorf("%s has the paths %+v", p.Name, p.Paths)
		}
	}
}

func TestNewClientsWithAnotherMTUUseRC(t *testing.T) {
	r := startHostRig(t)
	r.expectRDMA("smaller", newHosts{count: 10, options: "/1024", transport: "rc", warning: "RDMA MTU is 4096, and"})
	r.expectRDMA("equal", newHosts{count: 1, transport: "dc"})
	out, err := r.benchFrom(r.nextHost(newHosts{options: "/1024"}), "put")
	if err != nil || !strings.Contains(out, "warning: using RC instead of DC") {
		t.Errorf("rdma-bench: %v\n%s", err, out)
	}
	r.nodeFaults(0, "blackhole any 0 -1 mlx5_0")
	r.expectRDMA("and a silent port", newHosts{count: 10, options: "/1024", transport: "rc", warning: "RDMA MTU is 4096, and"})
	r.expectNoBlame()
}

func TestNewClientsWithAnotherDCKeyUseRC(t *testing.T) {
	r := startHostRig(t, "OBJ_S3_RDMA_DC_KEY=0x1234")
	r.expectRDMA("key", newHosts{count: 1, transport: "rc", warning: "OBJ_S3_RDMA_DC_KEY"})
	r.expectNoBlame()
}

func TestNewClientsAvoidEitherSilentPortOfANode(t *testing.T) {
	testcluster.Soak(t)
	r := startHostRig(t)
	for _, port := range []string{"mlx5_0", "mlx5_1"} {
		r.nodeFaults(0, "blackhole any 0 -1 "+port)
		r.expectRDMA("RC without "+port, newHosts{count: 10, options: "/nodc", transport: "rc"})
	}
	r.expectNoBlame()
	for _, port := range []string{"mlx5_0", "mlx5_1"} {
		r.nodeFaults(0, "blackhole any 0 -1 "+port)
		r.expectRDMA("DC without "+port, newHosts{count: 10, transport: "dc"})
	}
}

func TestEightUselessPortsBlameNoPortOfANode(t *testing.T) {
	testcluster.Soak(t)
	r := startHostRig(t)
	awaitProbes := func(h newHosts, want float64) {
		const unanswered = `objstore_s3_rdma_port_probes_total{outcome="declined",reason="no_answer"}`
		want += r.metric(0, unanswered)
		host := r.startGoHost(r.nodes[0].url(), r.nextHost(h), client.TransportAny)
		host.overRDMA("get")
		r.poll("the probes of the useless ports", func() error {
			if got := r.metric(0, unanswered); got < want {
				return errorf("%v of %v", got, want)
			}
			return nil
		})
	}
	overDC := newHosts{count: 1, useless: 8, transport: "dc"}
	awaitProbes(overDC, 8)
	r.expectRDMA("DC", overDC)
	overRC := newHosts{count: 1, useless: 8, options: "/nodc", transport: "rc"}
	awaitProbes(overRC, 2*8)
	r.expectRDMA("RC", overRC)
	r.expectNoBlame()
}
