package s3rdma

import (
	"fmt"
	"net/netip"
	"os"
	"time"

	"objstore/internal/verbs/double"
)

// The least concurrency and number of objects for plain GETs by all clients. With fewer, the result
// mostly shows how unevenly those objects' data shards happen to lie.
const (
	modelPlacedStreams = 32
	modelPlacedObjects = 160
)

func (r modelRow) streams() int {
	if r.oneClient {
		return *modelSingle
	}
	if r.placed() { // a GET loads only k ports, which chance selects
		return max(*modelStreams*r.live(), modelPlacedStreams)
	}
	return *modelStreams * r.live()
}

func (r modelRow) requests() int {
	if r.placed() && !r.oneClient {
		return max(*modelRounds*r.streams(), modelPlacedObjects)
	}
	return *modelRounds * r.streams()
}

// modelMark is the ports' byte counts at one time.
type modelMark struct {
	at    time.Time
	ports map[netip.Addr]double.Traffic
}

func (c *modelCluster) mark() modelMark {
	ports, err := double.PortTraffic(c.fabric)
	c.check(err)
	return modelMark{time.Now(), ports}
}

// modelSpan is the traffic between two marks, in bytes.
type modelSpan struct {
	seconds float64
	fabric  float64
	clients float64 // sent or received by clients
	busiest float64 // the most in one direction of one server port
}

func (m modelMark) since(before modelMark) modelSpan {
	span := modelSpan{seconds: m.at.Sub(before.at).Seconds()}
	_, firstClient := modelClientPort(0)
	for addr, now := range m.ports {
		sent, received := float64(now.Sent-before.ports[addr].Sent), float64(now.Received-before.ports[addr].Received)
		span.fabric += sent
		if addr.Less(firstClient) {
			span.busiest = max(span.busiest, sent, received)
		} else {
			span.clients += sent + received
		}
	}
	return span
}

// bypassedBytes returns the bytes that have avoided the ports, by TCP or a gateway's cache.
func (c *modelCluster) bypassedBytes() (total float64) {
	for i := range c.servers.Running() {
		metrics := c.metrics(i)
		total += metrics.Sum(`objstore_shard_bytes_total{op="get",transport="tcp"}`) +
			metrics.Sum(`objstore_shard_bytes_total{op="put",transport="tcp"}`) +
			metrics.Sum("objstore_s3_cache_hit_bytes_total")
	}
	return total
}

// measure runs a row and returns its line of the table.
func (c *modelCluster) measure(row modelRow) string {
	streams, pids := make([]*modelStream, row.streams()), []int{os.Getpid()}
	for i := range streams {
		streams[i] = c.stream(row, i)
	}
	for _, n := range c.servers.Running() {
		pids = append(pids, n.Process.PID())
	}
	bypassed, began := c.bypassedBytes(), double.MachineTime()
	clock, err := double.StopClock(c.fabric, pids...)
	c.check(err)
	steady, whole := c.run(row, streams, clock)
	took := (double.MachineTime() - began).Seconds()
	c.t.Logf("%s: %d steps in %.0f s", row, clock.Steps, took)

	bodies := float64(row.requests() * len(c.body))
	if bypassed = c.bypassedBytes() - bypassed; bypassed > bodies/1000 || whole.clients < bodies {
		c.t.Fatalf("%s: of %.0f bytes, %.0f crossed client ports, and %.0f came by TCP or from a cache",
			row, bodies, whole.clients, bypassed)
	}
	for i, s := range streams {
		if !s.holdsBody() {
			c.t.Fatalf("%s: stream %d has read wrong bytes", row, i)
		}
	}
	useful := bodies / whole.clients // bytes that were sent twice count once
	share := useful * steady.clients / steady.seconds / row.portRate()
	return fmt.Sprintf("| %s | %.2f | %.2f | **%.2f** | %.2f | %.2f | %.2f | %.0f | %d of %d |\n",
		row, share, row.bound(), share/row.bound(), bodies/whole.seconds/row.portRate()/row.bound(), whole.fabric/bodies,
		steady.busiest/steady.seconds/modelPortBytes, took/whole.seconds, clock.Forced, clock.Steps)
}

// run sends the row's requests while it steps the clock, and resumes the clock. The steady span
// begins when half a round of requests is complete, and ends when the first stream runs out of work.
func (c *modelCluster) run(row modelRow, streams []*modelStream, clock *double.Clock) (steady, whole modelSpan) {
	defer func() { c.check(clock.Resume()) }()
	type result struct {
		stream *modelStream
		err    error
	}
	results, first := make(chan result, len(streams)), c.mark()
	// Streams that start together would also wait together. Start them at the rate of the bound.
	due := map[*modelStream]time.Time{}
	for i, s := range streams {
		due[s] = first.at.Add(time.Duration(float64(i*len(c.body)) / row.portRate() / row.bound() * float64(time.Second)))
	}
	var warm modelMark
	for done := 0; done < row.requests(); {
		for s, at := range due {
			if !time.Now().Before(at) {
				delete(due, s)
				go func() { results <- result{s, s.request()} }()
			}
		}
		c.check(clock.Step(modelStep))
		if time.Since(first.at) != time.Duration(clock.Steps)*modelStep {
			c.t.Fatal("this program does not follow the fabric's clock; run it with make bench-model")
		}
		for len(results) > 0 {
			r := <-results
			c.check(r.err)
			done++
			if done == (len(streams)+1)/2 {
				warm = c.mark()
			}
			if unsent := row.requests() - len(streams) - (done - 1); unsent > 0 {
				due[r.stream] = time.Now().Add(modelHTTPDelay)
			} else if unsent == 0 {
				steady = c.mark().since(warm)
			}
		}
	}
	return steady, c.mark().since(first)
}
