package metrics

import (
	"strconv"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/collectors"

	"objstore/internal/edge/meter"
	"objstore/internal/edge/portprobe"
)

// Metrics are the hooks that components call as they work. Every name begins with objstore_, units are seconds and
// bytes. Safe for concurrent use; a call costs well under a microsecond and does not allocate once its labels are known.
type Metrics struct {
	s3Requests  *prometheus.CounterVec
	s3Seconds   *prometheus.HistogramVec
	s3In, s3Out *prometheus.CounterVec
	inFlight    prometheus.Gauge
	s3RDMA      *prometheus.CounterVec
	portProbes  *prometheus.CounterVec
	s3Entries   *prometheus.CounterVec
	s3Repeated  *prometheus.CounterVec
	s3RDMAFail  *prometheus.CounterVec

	shardBytes *prometheus.CounterVec
	shardOps   *prometheus.CounterVec
	shardTime  *prometheus.CounterVec
	fallbacks  *prometheus.CounterVec

	wireRefused *prometheus.CounterVec
	events      *prometheus.CounterVec

	failures  failureRun
	slowDowns failureRun

	clientFaults failureRun

	s3Cache    sync.Map // s3Labels → *s3Counters
	shardCache sync.Map // shardLabels → *ShardCounter

	meter meter.Meter
}

type s3Labels struct {
	op   string
	code int
}

type s3Counters struct {
	requests prometheus.Counter
	seconds  prometheus.Observer
	in, out  prometheus.Counter
}

type shardLabels struct{ transport, op string }

// ShardCounter counts the shard traffic of one transport and direction.
type ShardCounter struct {
	bytes, ops, seconds prometheus.Counter
}

// Add counts one shard transfer of n bytes.
func (c *ShardCounter) Add(n int, took time.Duration) {
	c.ops.Inc()
	c.bytes.Add(float64(n))
	c.seconds.Add(max(0, took.Seconds()))
}

// latencyBuckets are in seconds: 0.25 ms to 32 s in steps of two.
func latencyBuckets() []float64 { return prometheus.ExponentialBuckets(0.00025, 2, 18) }

// New registers everything in reg. With runtime, Go's and the process's own metrics too.
func New(reg prometheus.Registerer, runtime bool) (*Metrics, error) {
	counter := func(name, help string, labels ...string) *prometheus.CounterVec {
		return prometheus.NewCounterVec(prometheus.CounterOpts{Namespace: "objstore", Name: name, Help: help}, labels)
	}
	m := &Metrics{
		s3Requests:  counter("s3_requests_total", "S3 requests answered, by operation and HTTP status.", "op", "code"),
		s3Seconds:   prometheus.NewHistogramVec(prometheus.HistogramOpts{Namespace: "objstore", Name: "s3_request_seconds", Help: "Time from the request's headers to the response's end.", Buckets: latencyBuckets()}, []string{"op"}),
		s3In:        counter("s3_received_bytes_total", "Body bytes received from S3 clients.", "op"),
		s3Out:       counter("s3_sent_bytes_total", "Body bytes sent to S3 clients.", "op"),
		inFlight:    prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "objstore", Name: "s3_requests_in_flight", Help: "S3 requests being served."}),
		s3Entries:   counter("s3_batch_entries_total", "Entries of answered batched GETs, by status.", "code"),
		s3Repeated:  counter("s3_repeated_writes_total", "Writes that only got the outcome of an earlier attempt with their write ID.", "op"),
		s3RDMAFail:  counter("s3_rdma_failures_total", "Failed RDMA transfers, by likely cause (docs/operations/rdma-troubleshooting.md#failed-transfers).", "cause"),
		portProbes:  counter("s3_rdma_port_probes_total", "Tests of clients' RDMA ports, by outcome and reason. Those of ports on other fabrics fail.", "outcome", "reason"),
		s3RDMA:      counter("s3_rdma_requests_total", "S3 requests that asked for RDMA, by outcome and reason.", "op", "outcome", "reason"),
		shardBytes:  counter("shard_bytes_total", "Shard bytes moved, counted at the gateway.", "transport", "op"),
		shardOps:    counter("shard_ops_total", "Shard transfers, counted at the gateway.", "transport", "op"),
		shardTime:   counter("shard_seconds_total", "Total duration of shard transfers.", "transport", "op"),
		fallbacks:   counter("shard_fallback_total", "Shards that wholly or partly fell back from RDMA to TCP, counted at the gateway.", "reason"),
		wireRefused: counter("cluster_connections_refused_total", "Internode connections refused, by reason.", "reason"),
		events:      counter("cluster_events_total", "Internal events of this node, by name, such as drive_fenced or ballast_released.", "event"),
	}
	m.portProbes.WithLabelValues("served", "")
	// The standard process_start_time_seconds is optional, and changes whenever the clock steps.
	startTime := prometheus.NewGauge(prometheus.GaugeOpts{Namespace: "objstore", Name: "node_start_time_seconds",
		Help: "Unix time at which this process started. It changes only with a restart."})
	startTime.Set(float64(time.Now().Unix()))
	all := []prometheus.Collector{m.s3Requests, m.s3Seconds, m.s3In, m.s3Out, m.inFlight, m.s3RDMA, m.portProbes, m.s3RDMAFail, m.shardBytes, m.shardOps, m.shardTime, m.fallbacks,
		m.wireRefused, m.events, m.s3Entries, m.s3Repeated, startTime}
	if runtime {
		all = append(all, collectors.NewGoCollector(), collectors.NewProcessCollector(collectors.ProcessCollectorOpts{}))
	}
	for _, c := range all {
		if err := reg.Register(c); err != nil {
			return nil, err
		}
	}
	for _, transport := range []string{"tcp", "rdma", "local"} {
		for _, op := range []string{"put", "get", "repair"} {
			m.Shard(transport, op) // a rate over a series that begins with the first byte misses that byte
		}
	}
	for _, code := range []int{200, 500, 503} {
		m.S3BatchEntries(code, 0)
	}
	for _, op := range []string{"PutObject", "DeleteObject"} {
		m.s3Repeated.WithLabelValues(op)
	}
	return m, nil
}

// Meter returns the counters behind GET /v1/traffic. Metrics adds requests, fallbacks, declines and failures to them.
func (m *Metrics) Meter() *meter.Meter { return &m.meter }

// S3 counts one answered request.
func (m *Metrics) S3(op string, code int, in, out int64, took time.Duration) {
	m.failures.note(code)
	m.countS3(op, code, in, out, took)
}

func (m *Metrics) countS3(op string, code int, in, out int64, took time.Duration) {
	l := s3Labels{op, code}
	v, ok := m.s3Cache.Load(l)
	if !ok {
		v, _ = m.s3Cache.LoadOrStore(l, &s3Counters{m.s3Requests.WithLabelValues(op, strconv.Itoa(code)),
			m.s3Seconds.WithLabelValues(op), m.s3In.WithLabelValues(op), m.s3Out.WithLabelValues(op)})
	}
	c := v.(*s3Counters)
	c.requests.Inc()
	m.meter.Request(op, code, took)
	c.seconds.Observe(took.Seconds())
	if in > 0 {
		c.in.Add(float64(in))
	}
	if out > 0 {
		c.out.Add(float64(out))
	}
}

// S3RepeatedWrite counts a request that got the outcome of an earlier one with its write ID.
func (m *Metrics) S3RepeatedWrite(op string) { m.s3Repeated.WithLabelValues(op).Inc() }

// S3BatchEntries counts n entries of a batched GET that have this status.
func (m *Metrics) S3BatchEntries(code, n int) {
	m.s3Entries.WithLabelValues(strconv.Itoa(code)).Add(float64(n))
}

// S3RDMA counts one S3 request that asked for RDMA. The labels come from the code, never from a request.
func (m *Metrics) S3RDMA(op, outcome, reason string) {
	if op == portprobe.Op {
		m.portProbes.WithLabelValues(outcome, reason).Inc()
		return
	}
	m.s3RDMA.WithLabelValues(op, outcome, reason).Inc()
	if outcome == "declined" || outcome == "denied" || outcome == "malformed" {
		m.meter.Event(meter.Decline, reason, 1)
	}
}

// S3Begin and S3End keep the number of requests in flight.
func (m *Metrics) S3Begin() { m.inFlight.Inc() }

// S3End ends what S3Begin began.
func (m *Metrics) S3End() { m.inFlight.Dec() }

// S3RDMAFailure counts one transfer over RDMA that failed.
func (m *Metrics) S3RDMAFailure(cause string) {
	m.s3RDMAFail.WithLabelValues(cause).Inc()
	m.meter.Event(meter.Failure, cause, 1)
}

// Shard returns the counter of a transport (tcp, rdma, local) and an operation (put, get, repair).
func (m *Metrics) Shard(transport, op string) *ShardCounter {
	l := shardLabels{transport, op}
	v, ok := m.shardCache.Load(l)
	if !ok {
		v, _ = m.shardCache.LoadOrStore(l, &ShardCounter{m.shardBytes.WithLabelValues(transport, op), m.shardOps.WithLabelValues(transport, op),
			m.shardTime.WithLabelValues(transport, op)})
	}
	return v.(*ShardCounter)
}

// CountShard counts one transfer of n bytes: the object engine's hook.
func (m *Metrics) CountShard(transport, op string, n int, took time.Duration) {
	m.Shard(transport, op).Add(n, took)
}

// Fallback counts one shard that RDMA did not carry as a whole. Reasons come from the code; each is shown from the first
// scrape on once it was named here with zero.
func (m *Metrics) Fallback(reason string, n int) {
	m.fallbacks.WithLabelValues(reason).Add(float64(n))
	m.meter.Event(meter.Fallback, reason, n)
}

// ConnectionRefused counts an internode connection that was closed for a reason of this name.
func (m *Metrics) ConnectionRefused(reason string) { m.wireRefused.WithLabelValues(reason).Inc() }

// Event counts an engine's event by its name. Names come from the code, never from a request.
func (m *Metrics) Event(name string) { m.events.WithLabelValues(name).Inc() }
