package metrics

import "objstore/internal/edge/top"

func (e emitter) bucketTraffic(label string, u top.Usage) {
	e.counter("bucket_requests_total", "S3 requests, counting each entry of a batched GET.", float64(u.Requests), "bucket", label)
	e.counter("bucket_received_bytes_total", "Body bytes received by HTTP or RDMA.", float64(u.Received), "bucket", label)
	e.counter("bucket_sent_bytes_total", "Body bytes sent by HTTP or RDMA.", float64(u.Sent), "bucket", label)
	e.counter("bucket_copied_bytes_total", "Bytes written by server-side copies.", float64(u.Copied), "bucket", label)
}
