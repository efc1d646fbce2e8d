package metrics

import "objstore/admin"

func (e emitter) s3RDMASelfTests(port string, tests []admin.S3RDMASelfTest) {
	for _, t := range tests {
		l := []string{"port", port, "transport", t.Transport}
		e.gauge("s3_rdma_self_test_failed", "1 while the port declines the transport because its last self-test failed.", flag(t.Result == admin.SelfTestFailed), l...)
		e.counter("s3_rdma_self_test_failures_total", "Self-tests that failed, retries included.", float64(t.Failures), l...)
	}
}
