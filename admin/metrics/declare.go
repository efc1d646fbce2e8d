package metrics

import "strconv"

// The Declare methods export a series with the value 0. Otherwise it would appear with its first event, which Prometheus's
// rate and increase do not count.

// DeclareS3 exports the series of one S3 operation and HTTP status.
func (m *Metrics) DeclareS3(op string, code int) {
	m.s3Requests.WithLabelValues(op, strconv.Itoa(code))
	m.s3Seconds.WithLabelValues(op)
	m.s3In.WithLabelValues(op)
	m.s3Out.WithLabelValues(op)
}

// DeclareS3RDMA exports a series that S3RDMA counts.
func (m *Metrics) DeclareS3RDMA(op, outcome, reason string) {
	m.s3RDMA.WithLabelValues(op, outcome, reason)
}

// DeclareS3RDMAFailure exports a series that S3RDMAFailure counts.
func (m *Metrics) DeclareS3RDMAFailure(cause string) { m.s3RDMAFail.WithLabelValues(cause) }
