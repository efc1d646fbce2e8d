package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"objstore/internal/test/testcluster"
	"objstore/internal/verbs/double"
)

const (
	// manyBodies is enough requests that a fair choice never puts them all on one port.
	manyBodies = 40
	// maxUnanswered is how many GETs may fail before the node must avoid a silent port.
	maxUnanswered = 3
)

// traffic counts the bytes of the PUTs or of the GETs.
type traffic struct {
	clientRDMA, clientHTTP, shardRDMA, shardTCP, shardLocal int64  // from the nodes' metrics
	deviceClient, deviceShard                               byPort // from the device's log
	unanswered                                              int    // transfers that got no answer, which the client repeats
	noAnswers                                               int64  // that the nodes count on the first port

	// uncounted bounds the bytes that the device moves but the nodes do not count: shard reads that failed midway.
	uncounted int64
}

// byPort counts bytes by the port of the node that posted the work request.
type byPort [len(ports)]int64

func (b byPort) total() int64 { return b[0] + b[1] }

// snapshot is the counters of an idle cluster.
type snapshot struct {
	metrics  metrics
	accesses []double.Access
}

// measure transfers every file through a gateway, and returns the traffic. op is "put" or "get".
func (c *cluster) measure(ctx context.Context, gateway *testcluster.Node, op string, files []file) (traffic, error) {
	s, err := c.connect(ctx, gateway)
	if err != nil {
		return traffic{}, err
	}
	before, err := c.snapshot(ctx)
	if err != nil {
		return traffic{}, err
	}
	transfer := s.upload
	if op == "get" {
		transfer = s.verify
	}
	for _, f := range files {
		if err := transfer(ctx, f); err != nil {
			return traffic{}, fmt.Errorf("%s %q: %w", op, f.path, err)
		}
	}
	after, err := c.snapshot(ctx)
	if err != nil {
		return traffic{}, err
	}
	return trafficBetween(before, after, op), nil
}

// snapshot waits until no transfer is in flight. A PUT's last shard may land after its response.
func (c *cluster) snapshot(ctx context.Context) (s snapshot, err error) {
	previous := -1
	err = c.Await(ctx, "the nodes to become idle", func() (err error) {
		if s.metrics, err = c.metrics(ctx); err != nil {
			return err
		}
		if s.accesses, err = double.Accesses(c.dir); err != nil {
			return err
		}
		if len(s.accesses) != previous || s.metrics.sum("shard_buffer_in_use_bytes", "") > 0 || s.metrics.sum("s3_requests_in_flight", "") > 0 {
			previous = len(s.accesses)
			return errors.New("transfers are in flight")
		}
		return nil
	})
	return s, err
}

func trafficBetween(before, after snapshot, op string) traffic {
	const maxPullBytes = 1 << 20
	delta := func(name, label string) int64 {
		return after.metrics.sum(name, label) - before.metrics.sum(name, label)
	}
	t := traffic{
		clientRDMA: delta("s3_rdma_bytes_total", `direction="`+op+`"`),
		clientHTTP: delta("s3_sent_bytes_total", `op="GetObject"`) + delta("s3_received_bytes_total", `op="PutObject"`) + delta("s3_received_bytes_total", `op="UploadPart"`),
		shardRDMA:  delta("rdma_pulled_bytes_total", ""),
		shardTCP:   delta("shard_bytes_total", `transport="tcp"`),
		shardLocal: delta("shard_bytes_total", `transport="local"`),
		unanswered: int(delta("s3_rdma_failures_total", `cause="no_answer"`)),
		noAnswers:  delta("s3_rdma_port_no_answer_total", `port="`+ports[0]),
		uncounted:  maxPullBytes * delta("rdma_failed_pulls_total", ""),
	}
	bodyVerb := map[string]string{"put": "read", "get": "write"}[op] // a READ during a GET is the node's path probe
	for _, a := range after.accesses[len(before.accesses):] {
		port := slices.Index(ports[:], a.Requester.Device)
		switch {
		case a.Transport == "dc" && a.Op == bodyVerb:
			t.deviceClient[port] += int64(a.Bytes)
		case a.Transport == "rc" && a.Op == "read":
			t.deviceShard[port] += int64(a.Bytes)
		}
	}
	return t
}

// check fails unless RDMA carried the bodies and the large shards, and the device confirms it. Two thirds of shardBytes
// suffice, because a PUT may leave one of its three remote shards to repair when the machine is busy.
func (t traffic) check(op string, bodyBytes, shardBytes int64) error {
	const maxErrorBytes = 1 << 10 // the nodes count an error's XML as an HTTP body
	switch {
	case t.clientRDMA != bodyBytes || t.clientHTTP > maxErrorBytes*int64(t.unanswered):
		return fmt.Errorf("%s: of %d body bytes, RDMA carried %d and HTTP %d", op, bodyBytes, t.clientRDMA, t.clientHTTP)
	case t.shardRDMA < shardBytes*2/3:
		return fmt.Errorf("%s: RDMA carried only %d of %d bytes of large shards", op, t.shardRDMA, shardBytes)
	case t.deviceClient.total() != t.clientRDMA:
		return fmt.Errorf("%s: the nodes counted %d body bytes, the device %d", op, t.clientRDMA, t.deviceClient.total())
	case t.deviceShard.total() < t.shardRDMA || t.deviceShard.total() > t.shardRDMA+t.uncounted:
		return fmt.Errorf("%s: the nodes counted %d shard bytes, the device %d", op, t.shardRDMA, t.deviceShard.total())
	}
	return nil
}

// checkPorts fails unless the PUTs used both ports, and the GETs met the silent first port and did
// without it. Chance may keep a few requests on one port, so two of the rules need manyBodies.
func checkPorts(put, get traffic, bodies int) error {
	switch {
	case get.deviceClient[0]+get.deviceShard[0] > 0:
		return fmt.Errorf("GET: the silent port %s carried data", ports[0])
	case get.unanswered > 0 && get.noAnswers == 0:
		return fmt.Errorf("GET: the nodes counted no failure on the silent port %s", ports[0])
	case get.unanswered > maxUnanswered:
		return fmt.Errorf("GET: %d requests failed, so the node did not avoid the silent port %s", get.unanswered, ports[0])
	case bodies < manyBodies:
	case slices.Contains(put.deviceClient[:], 0):
		return fmt.Errorf("PUT: a healthy port stayed idle; the ports carried %d body bytes", put.deviceClient)
	case get.unanswered == 0:
		return fmt.Errorf("GET: no request tried the silent port %s, so none showed the failover", ports[0])
	}
	return nil
}

func printTable(w io.Writer, put, get traffic) {
	fmt.Fprintf(w, "\n%-16s%16s%16s%16s%16s\n", "bytes", "PUT", "GET", "total", "device's count")
	row := func(name string, put, get int64, device string) {
		fmt.Fprintf(w, "%-16s%16s%16s%16s%16s\n", name, grouped(put), grouped(get), grouped(put+get), device)
	}
	rdmaRows := func(name string, put, get int64, devicePut, deviceGet byPort) {
		row(name, put, get, grouped(devicePut.total()+deviceGet.total()))
		for i, port := range ports {
			fmt.Fprintf(w, "  %-14s%16s%16s\n", "on "+port, grouped(devicePut[i]), grouped(deviceGet[i]))
		}
	}
	rdmaRows("client, RDMA", put.clientRDMA, get.clientRDMA, put.deviceClient, get.deviceClient)
	row("client, HTTP", put.clientHTTP, get.clientHTTP, "-")
	rdmaRows("shards, RDMA", put.shardRDMA, get.shardRDMA, put.deviceShard, get.deviceShard)
	row("shards, TCP", put.shardTCP, get.shardTCP, "-")
	row("shards, local", put.shardLocal, get.shardLocal, "-")
	fmt.Fprintln(w, "\nShards under 1 MiB go by TCP (OBJ_RDMA_MIN_SIZE).")
	if put.deviceShard.total()+get.deviceShard.total() > put.shardRDMA+get.shardRDMA {
		fmt.Fprintln(w, "The device also counts shard reads that failed midway.")
	}
	if get.unanswered > 0 {
		fmt.Fprintf(w, "%d GET(s) failed on the silent port and were repeated; HTTP carried only the error. n2 now avoids the port.\n",
			get.unanswered)
	}
}

// grouped formats a count with thousands separators.
func grouped(n int64) string {
	if n < 1000 {
		return strconv.FormatInt(n, 10)
	}
	return fmt.Sprintf("%s,%03d", grouped(n/1000), n%1000)
}

// metrics is the concatenated /metrics pages of the running nodes.
type metrics string

func (c *cluster) metrics(ctx context.Context) (all metrics, err error) {
	for _, n := range c.Running() {
		page, err := fetch(ctx, n.Admin()+"/metrics")
		if err != nil {
			return "", err
		}
		all += metrics(page)
	}
	return all, nil
}

// sum adds up the series of the metric objstore_NAME that have a label; "" selects all.
func (m metrics) sum(name, label string) (total int64) {
	for line := range strings.SplitSeq(string(m), "\n") {
		rest, ok := strings.CutPrefix(line, "objstore_"+name)
		if !ok || strings.IndexAny(rest, "{ ") != 0 || !strings.Contains(rest, label) {
			continue
		}
		if value, err := strconv.ParseFloat(rest[strings.LastIndexByte(rest, ' ')+1:], 64); err == nil {
			total += int64(value)
		}
	}
	return total
}
