package s3

import (
	"net/http"

	"objstore/internal/edge/portprobe"
	"objstore/s3/apierr"
	"objstore/s3/rdma"
)

// isRDMASetup reports whether a path is that of a request for a connection or of a port probe.
func isRDMASetup(path string) bool { return path == rdma.ConnectPath || path == portprobe.Path }

// probePort tells a client whether one of its ports reaches this node (docs/rdma-protocol.md#port-probes).
func (q *request) probePort(path, raw string) error {
	body, err := q.admitRDMASetup(portprobe.Op, path, raw)
	if err != nil {
		return err
	}
	headers, v := q.h.rdma.Probe(q.ctx(), &rdma.Request{Header: q.r.Header, Remote: q.r.RemoteAddr,
		AccessKey: q.rdmaHolder(), Began: q.access.arrived, Networks: q.rdmaNetworks()}, string(body))
	switch v.Outcome {
	case rdma.Malformed:
		return apierr.Errorf(apierr.InvalidRequest, "The body of a port probe: %s.", v.Err)
	case rdma.Denied:
		return rdmaDenied(v)
	case rdma.Declined:
		q.rdma.declined, q.rdma.reason = true, v.Reason
		return rdmaDeclined("The port was not reached", v.Reason, v.Err)
	}
	for name, value := range headers {
		setRDMAHeader(q.w.Header(), name, value)
	}
	q.send(http.StatusOK, "text/plain", nil)
	return nil
}
