package metrics

import "objstore/admin"

// S3RDMAStats are what one node has counted of S3 over RDMA since it started.
type S3RDMAStats struct {
	Ports                                []admin.S3RDMAPort
	StagingBytes, StagingFree            int64
	Transfers, Busy                      int64 // given out; refused for want of an initiator or staging memory
	Requests, ReadBytes, WrittenBytes    int64
	Mended, Stuck, Handles, Unreachable  int64
	ProbeRight, ProbeWrong, ProbeRefused int64
	UnstagedBytes                        int64

	Connections                                          int64 // now
	ConnectionsMade, ConnectionsFailed, ConnectionsEnded int64
	Direct                                               *admin.S3RDMADirect
}

func (e emitter) s3RDMA(s *S3RDMAStats) {
	for _, p := range s.Ports {
		l := []string{"port", p.Name}
		e.gauge("s3_rdma_port_up", "1 when the port serves S3 over RDMA.", flag(p.Up), l...)
		e.gauge("s3_rdma_initiators", "DC initiators of the port.", float64(p.Initiators), l...)
		e.gauge("s3_rdma_initiators_free", "DC initiators of the port that are idle and usable.", float64(p.Free), l...)
		e.counter("s3_rdma_device_failures_total", "Times that the port's device failed and was closed; DC and RC count separately.", float64(p.DeviceFailures), l...)
		e.counter("s3_rdma_device_reopened_total", "Times that the port's failed device was reopened.", float64(p.Reopened), l...)
		e.gauge("s3_rdma_devices_unclosed", "Device handles left open by failures. Five keep the port down until they close or the node restarts.", float64(p.Unclosed), l...)
		if p.Link != nil {
			e.s3RDMASelfTests(p.Name, p.Link.SelfTests)
		}
		if p.Paths != nil {
			e.s3RDMAPaths(p)
		}
	}
	e.gauge("s3_rdma_staging_bytes", "Staging memory.", float64(s.StagingBytes))
	e.gauge("s3_rdma_staging_free_bytes", "Staging memory that is not in use.", float64(s.StagingFree))
	e.counter("s3_rdma_bytes_total", "Body bytes moved over RDMA, completed.", float64(s.ReadBytes), "direction", "put")
	e.counter("s3_rdma_bytes_total", "Body bytes moved over RDMA, completed.", float64(s.WrittenBytes), "direction", "get")
	e.counter("s3_rdma_unstaged_bytes_total", "Body bytes moved over RDMA without a copy through staging memory.", float64(s.UnstagedBytes))
	e.counter("s3_rdma_transfers_total", "Transfers that got staging memory, and an initiator or connection.", float64(s.Transfers))
	e.counter("s3_rdma_busy_total", "Transfers refused because no initiator or staging memory was free, or the connection was in use.", float64(s.Busy))
	e.counter("s3_rdma_work_requests_total", "Work requests posted.", float64(s.Requests))
	e.counter("s3_rdma_initiators_mended_total", "Initiators recovered after an error.", float64(s.Mended))
	e.counter("s3_rdma_initiators_stuck_total", "Times that an initiator or a connection could not be destroyed.", float64(s.Stuck))
	e.counter("s3_rdma_address_handles_total", "Address handles made.", float64(s.Handles))
	e.counter("s3_rdma_unreachable_total", "Clients whose RDMA address was not resolved.", float64(s.Unreachable))
	e.gauge("s3_rdma_connections", "Connections that clients have made, for adapters without DC.", float64(s.Connections))
	for _, c := range []struct {
		what string
		n    int64
	}{{"made", s.ConnectionsMade}, {"failed", s.ConnectionsFailed}, {"ended", s.ConnectionsEnded}} {
		e.counter("s3_rdma_connection_events_total", "Connections established, failed and closed.", float64(c.n), "event", c.what)
	}
	for _, p := range []struct {
		result string
		n      int64
	}{{"right", s.ProbeRight}, {"wrong", s.ProbeWrong}, {"refused", s.ProbeRefused}} {
		e.counter("s3_rdma_probes_total", "Read-backs of what was written: right; wrong, which fails the GET; refused by the client's access rights.", float64(p.n), "result", p.result)
	}
	if s.Direct != nil {
		e.s3RDMADirect(s.Direct)
	}
}
