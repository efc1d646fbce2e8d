package s3rdma

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/client"
	"objstore/internal/base/retry"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

const (
	clientsPerFault = 8
	faultPause      = 500 * time.Millisecond // between the requests of one client
	// faultSpan is how long each fault must have lasted. Status reports a node's failures after 2 s.
	faultSpan = 3 * time.Second
)

// blameRig is a cluster whose status is watched while clients fail.
type blameRig struct {
	*cluster
	api     *admin.Client
	upload  string
	sources int // HTTP addresses in use
}

// startBlameRig starts one node for each string of options for its emulated port.
func startBlameRig(t *testing.T, options ...string) *blameRig {
	r := &blameRig{cluster: startEach(t, len(options), func(i int) []string {
		return []string{"OBJ_S3_RDMA_PEER=network", "OBJ_S3_RDMA_NETWORKS=10.77.0.0/24", "OBJ_IDLE_TIMEOUT=1s",
			"OBJ_PUT_GRACE=5s", // a busy machine must not leave a shard for repair
			fmt.Sprintf("%s=mlx5_0@10.77.0.%d%s", double.EnvDevices, i+1, options[i])}
	})}
	var err error
	r.api, err = admin.NewClient([]string{r.nodes[0].admin()}, r.accessKey, r.secretKey, "us-east-1")
	r.check(err)
	cl := r.client(0, func(cfg *client.Config) { cfg.HTTPOnly = true })
	r.bucket(cl, "bucket")
	r.await(admin.HealthHealthy, "")
	r.put("small", random(testrand.Stream(t), faultyBytes))
	r.put("large", random(testrand.Stream(t), placedBytes))
	id, err := cl.StartUpload(t.Context(), "bucket", "parts")
	r.check(err)
	r.upload = "partNumber=1&uploadId=" + id
	r.await(admin.HealthHealthy, "")
	return r
}

func (r *blameRig) health() admin.Health {
	r.t.Helper()
	info, err := r.api.Info(r.t.Context())
	r.check(err)
	return info.Health
}

// await waits for a status, and for its summary unless that is "".
func (r *blameRig) await(status admin.HealthStatus, summary string) {
	r.t.Helper()
	r.poll(fmt.Sprint(status, " ", summary), func() error {
		if h := r.health(); h.Status != status || h.Summary != cmp.Or(summary, h.Summary) {
			return errorf("%s: %s", h.Status, h.Summary)
		}
		return nil
	})
}

// expectHealthyUntil requires every sample to be HEALTHY, up to one after done has succeeded.
func (r *blameRig) expectHealthyUntil(what string, done func() error) (last admin.Health) {
	r.t.Helper()
	samples := 0
	r.poll(what, func() error {
		err := done()
		samples++
		if last = r.health(); last.Status != admin.HealthHealthy {
			r.t.Fatalf("sample %d while waiting for %s: %s: %s", samples, what, last.Status, last.Summary)
		}
		return err
	})
	r.t.Logf("%s: %d samples", what, samples)
	return last
}

// faultLog is what the clients of one fault have been told.
type faultLog struct {
	clientFault
	mu       sync.Mutex
	outcomes map[string]int
	first    time.Time // of the wanted outcome
	span     time.Duration
}

func (l *faultLog) add(outcome string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.outcomes[outcome]++
	if outcome == l.want {
		l.first = cmp.Or(l.first, time.Now())
		l.span = time.Since(l.first)
	}
}

func (l *faultLog) lasted() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.outcomes[l.want] < clientsPerFault || l.span < faultSpan {
		return errorf("%s: got %v, expected %q for %s", l.name, l.outcomes, l.want, faultSpan)
	}
	return nil
}

// crowd is the running clients of some faults.
type crowd struct {
	logs []*faultLog
	stop func()
}

func (c *crowd) lasted() (err error) {
	for _, l := range c.logs {
		err = errors.Join(err, l.lasted())
	}
	return err
}

// expectOnlyWanted checks that no operation has succeeded, or has failed for another fault than its own.
func (c *crowd) expectOnlyWanted(t *testing.T) {
	t.Helper()
	for _, l := range c.logs {
		l.mu.Lock()
		t.Logf("%s: %v", l.name, l.outcomes)
		for outcome := range l.outcomes {
			if outcome != l.want && outcome != "501 penalty" && !strings.HasPrefix(outcome, "503") {
				t.Errorf("%s: got %q, expected %q", l.name, outcome, l.want)
			}
		}
		l.mu.Unlock()
	}
}

// startFaults starts the clients. Those of one fault use one node, and the faults take turns with the nodes.
func (r *blameRig) startFaults(faults ...clientFault) *crowd {
	ctx, cancel := context.WithCancel(r.t.Context())
	var running sync.WaitGroup
	c := &crowd{stop: func() {
		cancel()
		running.Wait()
	}}
	for i, fault := range faults {
		log := &faultLog{clientFault: fault, outcomes: map[string]int{}}
		c.logs = append(c.logs, log)
		send := fault.send
		if send == nil {
			send = (*faultyClient).anyTransfer
		}
		for turn := range clientsPerFault {
			f := r.faultyClient(fault, i%len(r.nodes))
			running.Go(func() {
				for f.turn = turn; retry.Pause(ctx, faultPause); f.turn++ {
					log.add(send(f, ctx))
				}
			})
		}
	}
	r.t.Cleanup(c.stop)
	return c
}

func (r *blameRig) faultyClient(fault clientFault, node int) *faultyClient {
	r.sources++
	from, addr := fmt.Sprint("10.77.0.", 50+r.sources), clientAddr
	testcluster.MustRun(r.t, exec.Command("ip", "addr", "add", from+"/24", "dev", "clients"))
	if fault.device != "" {
		addr = mismatched
	}
	b := r.bareClient(cmp.Or(fault.device, "mlx5_0"), addr, cmp.Or(fault.dcKey, dc.DefaultKey), placedBytes)
	f := &faultyClient{bareClient: b, node: node, from: from, upload: r.upload,
		token: rdma.Token{Kind: rdma.DC, GID: b.gid(), GRH: true, DCT: b.dct.Num(), Addr: b.mr.Addr(0), RKey: uint32(b.mr.RKey())}}
	if fault.prepare != nil {
		fault.prepare(f)
	}
	return f
}

// deadToken returns the token of a process that has been killed.
func (r *blameRig) deadToken() rdma.Token {
	victim, text := r.startVictim()
	r.check(victim.Process.Kill())
	_ = victim.Wait() // it reports the signal
	token, err := rdma.ParseToken(text)
	r.check(err)
	return token
}

// testedItsPort fails until node i has had an answer from another node's port.
func (r *blameRig) testedItsPort(i int) error {
	all, err := double.Accesses(r.fabric)
	r.check(err)
	for _, a := range all {
		toNode := slices.ContainsFunc(r.nodes, func(n *node) bool { return n.addr == a.Responder.GID.Unmap().String() })
		if a.By == r.nodes[i].Process.PID() && toNode && a.Status == 0 {
			return nil
		}
	}
	return errorf("node %d has probed no other node", i)
}

func findingOf(h admin.Health, kind admin.FindingKind) admin.Finding {
	for _, f := range h.All() {
		if f.Kind == kind {
			return f
		}
	}
	return admin.Finding{}
}

//test:alone
func TestStatusBlamesNodesForTheirOwnFailuresOnly(t *testing.T) {
	testcluster.Soak(t)
	r := startBlameRig(t, "/firmware", "", "", "")

	// No client answers on any node, so nothing but other nodes shows that the ports work.
	unanswered := r.startFaults(unansweredFaults(r.deadToken())...)
	h := r.expectHealthyUntil("clients that do not answer", func() error {
		return errors.Join(unanswered.lasted(), r.testedItsPort(0), r.testedItsPort(1), r.testedItsPort(2), r.testedItsPort(3))
	})
	if f := findingOf(h, admin.KindClientFaults); !f.Notice() {
		t.Errorf("no warning about the clients: %+v", h.All())
	}
	others := r.startFaults(slices.Concat([]clientFault{floodFault()}, refusedFaults(), httpFaults())...)
	r.expectHealthyUntil("the other faults", others.lasted)
	unanswered.expectOnlyWanted(t)
	others.expectOnlyWanted(t)
	others.stop()

	r.nodeFaults(1, "blackhole any 0 -1")
	r.await(admin.HealthDegraded, "RDMA port mlx5_0:1 reaches no client and no other node on node n2")
	if r.metric(1, "objstore_s3_rdma_port_silent") != 1 {
		t.Error("the alert's gauge is not set")
	}
	r.nodeFaults(1)
	r.await(admin.HealthHealthy, "")

	r.nodeFaults(2, "error any 4 -1") // a local protection error
	r.await(admin.HealthDegraded, "requests through node n3 are failing")
	r.nodeFaults(2, "error any 4 -1", "error loopback 4 -1")
	r.await(admin.HealthDegraded, "RDMA port mlx5_0:1 failed its self-test on node n3")
	r.nodeFaults(2)

	good := r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, faultyBytes)
	r.poll("a transfer through node n4", func() error {
		if a := good.send(3, "GET", "small"); a.status != 200 {
			return errorf("%v", a)
		}
		return nil
	})
	r.nodeFaults(3, "down any 0 -1")
	r.await(admin.HealthDegraded, "RDMA port mlx5_0:1 is down on node n4")
	r.nodeFaults(3)
	r.await(admin.HealthHealthy, "")
}

func TestStatusAndErrorsNameAnOddRDMAMTU(t *testing.T) {
	testcluster.Soak(t)
	r := startBlameRig(t, "", "", "/1024", "")
	var info admin.Info
	r.poll("all nodes to report", func() (err error) {
		if info, err = r.api.Info(t.Context()); err == nil && len(info.S3RDMA) < len(r.nodes) {
			return errorf("%d have reported", len(info.S3RDMA))
		}
		return err
	})
	if f := findingOf(info.Health, admin.KindSettingsDiffer); !strings.Contains(f.Text, "1024 on node n3; 4096 on nodes n1, n2 and n4") {
		t.Errorf("status reports %+v", f)
	}
	a := r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, faultyBytes).send(2, "GET", "small")
	if text := string(a.body); outcomeOf(a, nil) != "500 mtu" || !strings.Contains(text, "active_mtu 1024") || !strings.Contains(text, "all nodes and clients") {
		t.Errorf("%v", a)
	}

	r.nodeFaults(2, "mtu any 4096 -1")
	r.poll("the warning to end", func() error {
		if f := findingOf(r.health(), admin.KindSettingsDiffer); f.Text != "" {
			return errors.New(f.Text)
		}
		return nil
	})
}
