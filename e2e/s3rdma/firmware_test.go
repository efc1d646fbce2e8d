package s3rdma

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"objstore/admin"
	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

// firmwareRig is four nodes with two ports each, whose adapters retry for 3.2 s as a ConnectX does.
// A placement's patience, its budget and the test of an RC path then all expire first.
type firmwareRig struct {
	*placementRig
	healthy *bareClient
}

func startFirmwareRig(t *testing.T) *firmwareRig {
	needPlacementMemory(t)
	r := newPlacementRig(startEach(t, 4, func(i int) []string {
		ports := fmt.Sprintf("mlx5_0@10.81.0.%d/firmware,mlx5_1@10.82.0.%[1]d/firmware", i+1)
		return []string{noHedge, double.EnvDevices + "=" + ports}
	}))
	return &firmwareRig{r, r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, len(r.body))}
}

// getPlaced reads the object, which must succeed. The error says that not all of it was placed.
func (r *firmwareRig) getPlaced() error {
	const series = "objstore_s3_rdma_port_bytes_total"
	before := r.metric(r.gateway, series)
	a := r.healthy.get(r.gateway, r.key, r.body, promise()...)
	if a.status != 200 {
		r.t.Fatalf("a GET through a healthy gateway: %v", a)
	}
	if a.header.Get(rdma.HeaderWrites) != rdma.WritesEnded {
		r.healthy.revoke()
	}
	if sent := r.metric(r.gateway, series) - before; sent > 0 {
		return errorf("the gateway sent %v bytes", sent)
	}
	return nil
}

// rdmaFindings returns what status says about RDMA.
func (r *firmwareRig) rdmaFindings() (found []admin.Finding) {
	var info admin.Info
	r.poll("all nodes to report", func() error {
		args := r.inside(r.bin, "admin", "info", "--json", "--dir", r.nodes[0].dir)
		out, _ := exec.Command(args[0], args[1:]...).Output() // the JSON decides
		info = admin.Info{}
		if err := json.Unmarshal(out, &info); err != nil || len(info.S3RDMA) != len(r.nodes) {
			return errorf("admin info says %s", out)
		}
		return nil
	})
	for _, f := range info.Health.All() {
		if f.Kind == admin.KindRDMA {
			found = append(found, f)
		}
	}
	return found
}

func (r *firmwareRig) expectNoBlame() {
	r.t.Helper()
	if found := r.rdmaFindings(); len(found) > 0 {
		r.t.Errorf("status reports %+v", found)
	}
	for i := range r.nodes {
		if r.metric(i, "objstore_s3_rdma_port_silent")+r.metric(i, "objstore_s3_rdma_port_broken_paths") > 0 {
			r.t.Errorf("the metrics of node %d blame a port", i)
		}
	}
}

// awaitSilent repeats traffic until the first port of each of the nodes has that gauge.
func (r *firmwareRig) awaitSilent(want float64, traffic func(), nodes ...int) {
	r.t.Helper()
	r.poll(fmt.Sprint("port_silent to be ", want), func() error {
		traffic()
		for _, i := range nodes {
			if got := r.metric(i, `objstore_s3_rdma_port_silent{port="mlx5_0:1"}`); got != want {
				return errorf("node %d has %v", i, got)
			}
		}
		return nil
	})
}

// failClients sends requests from dead hosts and from misconfigured or killed processes, all at once.
func (r *firmwareRig) failClients() {
	size := len(r.body)
	faulty := map[string]*bareClient{
		"wrong-key": r.bareClient("mlx5_0", clientAddr, dc.DefaultKey+1, size),
		"wrong-mtu": r.bareClient("mlx5_1", mismatched, dc.DefaultKey, size),
	}
	for host := range 5 { // three of them meet on one port
		addr := fmt.Sprintf("10.77.0.%d", 100+host) // no adapter has it
		r.check(exec.Command("ip", "addr", "add", addr+"/24", "dev", "clients").Run())
		faulty["dead-"+addr] = r.bareClient("mlx5_0", addr, dc.DefaultKey, size)
	}
	var requests sync.WaitGroup
	defer requests.Wait()
	expectFailure := func(name string, b *bareClient, node int, method, key string, headers ...string) {
		requests.Go(func() {
			if a := b.send(node, method, key, headers...); a.status < 500 {
				r.t.Errorf("%s: %s: %v", name, method, a)
			}
		})
	}
	for method, key := range map[string]string{"GET": r.key, "PUT": "never"} {
		killed := r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, size)
		killed.connect(r.holder)
		r.check(killed.qp.Fail())
		expectFailure("killed-rc", killed, r.holder, method, key)
		for name, b := range faulty {
			expectFailure(name, b, r.gateway, method, key)
		}
	}
	for name, b := range faulty {
		expectFailure(name, b, r.gateway, "GET", r.key, promise()...)
	}
}

// revokeDuringRetries silences a holder, so that a GET returns while its adapter still retries.
func (r *firmwareRig) revokeDuringRetries() {
	r.nodeFaults(r.holder, "blackhole any 0 -1")
	b := r.healthy
	r.poll("a GET that leaves writes open", func() error {
		a := b.get(r.gateway, r.key, r.body, promise()...)
		if a.status != 200 || a.header.Get(rdma.HeaderWrites) == rdma.WritesEnded {
			return errorf("%v, %v", a, a.header)
		}
		return nil
	})
	b.revoke()
	clear(b.mr.Bytes())
	r.nodeFaults(r.holder)
	r.healthy = r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, len(r.body))
	r.poll("placement for another process", r.getPlaced)
	if len(bytes.Trim(b.mr.Bytes(), "\x00")) > 0 {
		r.t.Error("a write landed after the revocation")
	}
}

func TestWithFirmwareTimeoutsNoFaultOfAClientIsBlamedOnANode(t *testing.T) {
	testcluster.Soak(t)
	r := startFirmwareRig(t)
	r.poll("placement", r.getPlaced)
	r.revokeDuringRetries()
	r.failClients()
	r.expectNoBlame()
	r.absent("never")
	if log := r.nodes[r.gateway].said(); !strings.Contains(log, "cause=no_answer client=10.77.0.10") {
		t.Errorf("the gateway's log names no client:\n%s", log)
	}
	r.poll("placement for the healthy process", r.getPlaced)
	r.expectNoBlame()
}

func TestWithFirmwareTimeoutsASilentPortIsReportedUntilItHeals(t *testing.T) {
	testcluster.Soak(t)
	r := startFirmwareRig(t)
	small := r.body[:20_000]
	r.put("small", small)
	overDC := r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, len(small))
	overRC := r.bareClient("mlx5_0", clientAddr, dc.DefaultKey, len(small))
	const dcNode, rcNode = 0, 1
	failed := 0
	traffic := func() {
		overRC.disconnect() // or it might never meet the silent port
		for range 30 {      // RC retests a port after 50 transfers
			if overRC.qp == nil {
				overRC.connect(rcNode)
			}
			for node, b := range []*bareClient{dcNode: overDC, rcNode: overRC} {
				if b.get(node, "small", small).status == 500 {
					failed++
				}
			}
		}
	}
	r.poll("the client to answer on both nodes' first ports", func() error {
		traffic()
		for _, node := range []int{dcNode, rcNode} {
			if r.metric(node, `objstore_s3_rdma_port_bytes_total{port="mlx5_0:1"}`) == 0 {
				return errorf("node %d has not used it", node)
			}
		}
		return nil
	})
	r.nodeFaults(dcNode, "blackhole any 0 -1 mlx5_0")
	r.nodeFaults(rcNode, "blackhole any 0 -1 mlx5_0")
	r.awaitSilent(1, traffic, dcNode, rcNode)
	if found := r.rdmaFindings(); len(found) != 1 || found[0].Status != admin.HealthDegraded {
		t.Errorf("status reports %+v", found)
	}
	r.nodeFaults(dcNode)
	r.nodeFaults(rcNode)
	r.awaitSilent(0, traffic, dcNode, rcNode)
	r.expectNoBlame()
	if failed > 2 {
		t.Errorf("%d GETs failed, expected one for each transport", failed)
	}
}

func TestWithFirmwareTimeoutsAHolderLeavesItsSilentPort(t *testing.T) {
	r := startFirmwareRig(t)
	r.nodeFaults(r.holder, "blackhole any 0 -1 mlx5_0")
	r.poll("the holder to notice", func() error {
		_ = r.getPlaced() // the gateway may have to step in
		if r.metric(r.holder, "objstore_s3_rdma_port_no_answer_total") == 0 {
			return errorf("it has counted no failure")
		}
		return nil
	})
	r.poll("placement through the other port", r.getPlaced)

	r.nodeFaults(r.holder, "blackhole any 0 -1")
	r.poll("the holder to log why it places nothing", func() error {
		_ = r.getPlaced()
		if log := r.nodes[r.holder].said(); !strings.Contains(log, "cause=no_answer client="+clientAddr) {
			return errorf("it logged:\n%s", log)
		}
		return nil
	})
	r.nodeFaults(r.holder)
	r.poll("placement after healing", r.getPlaced)
}
