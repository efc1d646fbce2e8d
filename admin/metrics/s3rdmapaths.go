package metrics

import "objstore/admin"

func (e emitter) s3RDMAPaths(port admin.S3RDMAPort) {
	p, l := *port.Paths, []string{"port", port.Name}
	if !port.Up { // s3_rdma_port_up reports that
		p.Silent, p.Broken = false, 0
	}
	e.gauge("s3_rdma_port_silent", "1 while no client answers on the port, and other nodes or ports show that the clients are not to blame.", flag(p.Silent), l...)
	e.gauge("s3_rdma_port_broken_paths", "Clients that answer on another port, but not on this one.", float64(p.Broken), l...)
	e.counter("s3_rdma_port_no_answer_total", "Batches, path tests and address lookups that got no answer on the port.", float64(p.NoAnswers), l...)
	e.counter("s3_rdma_port_bytes_total", "Body bytes that the port moved to and from clients.", float64(p.Bytes), l...)
}
