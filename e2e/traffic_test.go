package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"objstore/admin"
	"objstore/internal/test/must"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

func (c *cluster) awaitTraffic(t *testing.T, what string, check func(*admin.Traffic) error) {
	t.Helper()
	testwait.Await(t, what, func() error {
		var traffic admin.Traffic
		if err := c.tryJSON(&traffic, "admin", "traffic", "--dir", c.dir); err != nil {
			return err
		}
		return check(&traffic)
	})
}

// equalsMetrics compares a value with the sum of some series over the given nodes.
func equalsMetrics(got float64, nodes []node, series ...string) error {
	want := 0.0
	for _, n := range nodes {
		for _, s := range series {
			v, err := nodeMetric(n, s)
			if err != nil {
				return err
			}
			want += v
		}
	}
	if got != want {
		return fmt.Errorf("the report has %v, but %v is %v on %d nodes", got, series, want, len(nodes))
	}
	return nil
}

// sumOfSamples turns a rate into a total.
func sumOfSamples(traffic *admin.Traffic, rate func(admin.TrafficSample) float64) (sum float64) {
	for _, s := range traffic.Samples {
		sum += rate(s) * float64(traffic.StepSeconds)
	}
	return sum
}

// checkNodeTraffic compares each node's totals with its metrics.
func (c *cluster) checkNodeTraffic(traffic *admin.Traffic) (err error) {
	for _, n := range traffic.Nodes {
		var tcp, rdma uint64
		for _, p := range n.Peers {
			tcp, rdma = tcp+p.TCP.TotalBytes, rdma+p.RDMA.TotalBytes
		}
		if n.Error != "" || rdma+n.ClientRDMA.TotalBytes != 0 {
			return fmt.Errorf("%+v", n)
		}
		self := []node{c.node(n.Name)}
		const shards = `objstore_shard_bytes_total{op="%s",transport="tcp"}`
		err = errors.Join(err, equalsMetrics(float64(tcp), self, fmt.Sprintf(shards, "put"), fmt.Sprintf(shards, "get"), fmt.Sprintf(shards, "repair")),
			equalsMetrics(float64(n.ClientHTTP.TotalBytes), self, receivedByPut, sentByGet))
	}
	return err
}

const (
	receivedByPut = `objstore_s3_received_bytes_total{op="PutObject"}`
	sentByGet     = `objstore_s3_sent_bytes_total{op="GetObject"}`
)

func TestTrafficAgreesWithTheClientsAndTheMetrics(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	c := startCluster(t, options{env: []string{"OBJ_MOVE_RATE_BYTES=0"}})
	writer, reader := c.sdk(c.Nodes[0], 5), c.sdk(c.Nodes[1], 5)
	createBucket(t, writer, "bucket")
	const objects = 24
	s, stored := testrand.Seed(t), 0.0
	for i := range objects {
		key, body := fmt.Sprint("key", i), testrand.Bytes([]int{100, 200_000, 3<<20 + 1}[i%3], s, uint64(i))
		must.Succeed(t, errors.Join(putObject(t, writer, "bucket", key, body), readBack(t, reader, "bucket", key, digestBytes(body))))
		stored += float64(len(body))
	}

	c.awaitTraffic(t, "the clients' traffic", func(traffic *admin.Traffic) error {
		received := sumOfSamples(traffic, func(s admin.TrafficSample) float64 { return s.ReceivedBytes })
		sent := sumOfSamples(traffic, func(s admin.TrafficSample) float64 { return s.SentBytes })
		var reads, writes uint64
		for _, s := range traffic.Samples {
			reads, writes = reads+s.Reads.Count, writes+s.Writes.Count
		}
		retried := reads+writes > 2*objects
		if received < stored || sent < stored || (!retried && received+sent != 2*stored) || len(traffic.Nodes[0].Peers) != 3 {
			return fmt.Errorf("received %v and sent %v of %v bytes; the writer's peers are %v", received, sent, stored, traffic.Nodes[0].Peers)
		}
		return errors.Join(c.checkNodeTraffic(traffic), equalsMetrics(received, c.Nodes, receivedByPut), equalsMetrics(sent, c.Nodes, sentByGet),
			equalsMetrics(sumOfSamples(traffic, func(s admin.TrafficSample) float64 { return s.Requests }), c.Nodes, "objstore_s3_requests_total"),
			equalsMetrics(float64(reads), c.Nodes, `objstore_s3_request_seconds_count{op="GetObject"}`),
			equalsMetrics(float64(writes), c.Nodes, `objstore_s3_request_seconds_count{op="PutObject"}`))
	})

	var report struct{ Top admin.TopRequests }
	must.Succeed(t, errors.Join(putObject(t, writer, "bucket", "latest", []byte("data")), readBack(t, reader, "bucket", "latest", digestBytes([]byte("data")))))
	testwait.Await(t, "the busiest bucket", func() error {
		out, err := c.try("admin", "traffic", "--json", "--dir", c.dir)
		if err := errors.Join(err, json.Unmarshal(out, &report)); err != nil {
			return err
		}
		if b := report.Top.Buckets.Entries; len(b) != 1 || b[0].Name != "bucket" || b[0].ReceivedBytes == 0 || b[0].SentBytes == 0 {
			return fmt.Errorf("the lists are %+v", report.Top)
		}
		return nil
	})

	c.run("dev", "add", "--dir", c.dir)
	must.Succeed(t, c.readDev())
	c.awaitTraffic(t, "moves to a new node", func(traffic *admin.Traffic) error {
		moved := sumOfSamples(traffic, func(s admin.TrafficSample) float64 { return s.MovedBytes })
		if moved == 0 || len(traffic.Nodes[4].Peers) == 0 {
			return fmt.Errorf("%v bytes have moved", moved)
		}
		return errors.Join(c.checkNodeTraffic(traffic), equalsMetrics(moved, c.Nodes, "objstore_repair_moved_bytes_total"))
	})

	dead, hung := c.Nodes[2], c.Nodes[3]
	c.kill(dead.Name)
	must.Succeed(t, syscall.Kill(hung.PID, syscall.SIGSTOP))
	defer func() { _ = syscall.Kill(hung.PID, syscall.SIGCONT) }()
	c.awaitTraffic(t, "a report without two nodes", func(traffic *admin.Traffic) error {
		for _, n := range traffic.Nodes {
			if (n.Error != "") != (n.Name == dead.Name || n.Name == hung.Name) {
				return fmt.Errorf("%+v", n)
			}
		}
		if newest := traffic.Samples[len(traffic.Samples)-1]; newest.Nodes != 3 {
			return fmt.Errorf("the newest sample is %+v", newest)
		}
		return nil
	})
	table := string(c.run("admin", "traffic", "--dir", c.dir))
	t.Log("\n" + table)
	if !strings.Contains(table, "warning: "+dead.Name+" is not included") {
		t.Error("the table does not warn of the dead node")
	}
	if !strings.Contains(table, "warning: these lists lack the requests of "+hung.Name) {
		t.Error("the lists do not warn of the hung node")
	}
}
