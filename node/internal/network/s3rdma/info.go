package s3rdma

import (
	"slices"

	"objstore/admin"
	"objstore/admin/metrics"
	"objstore/internal/oerr"
	"objstore/shard/dc"
)

// ports lists each port once, with what it serves.
func (c *clientRDMA) ports() []admin.S3RDMAPort {
	var out []admin.S3RDMAPort
	at := map[string]int{}
	if c.fabric != nil {
		for _, r := range c.fabric.Stats().Rails {
			at[r.Name] = len(out)
			out = append(out, admin.S3RDMAPort{Name: r.Name, Address: r.Address, MTUBytes: r.MTU, Firmware: r.Firmware, Up: r.Up, Reason: oerr.StripOps(r.Why),
				Initiators: r.Initiators, Free: r.Free, DeviceFailures: r.DeviceFailures, Reopened: r.Reopened,
				Unclosed: r.Unclosed, Link: linkInfo(r.Link, selfTestInfo("dc", r.SelfTest)), Paths: c.pathsInfo(r.Name, r.Bytes)})
		}
	}
	if c.conns != nil {
		for _, r := range c.conns.Stats().Rails {
			if i, ok := at[r.Name]; ok {
				if r.Up && out[i].FailedSelfTest() { // only DC failed
					out[i].Up, out[i].Reason = true, ""
				}
				out[i].Link.SelfTests = append(out[i].Link.SelfTests, selfTestInfo("rc", r.SelfTest))
				out[i].Connections = r.Connections
				out[i].Paths.Bytes += r.Bytes
				out[i].DeviceFailures += r.DeviceFailures
				out[i].Reopened += r.Reopened
				out[i].Unclosed += r.Unclosed
				continue
			}
			out = append(out, admin.S3RDMAPort{Name: r.Name, Address: r.Address, MTUBytes: r.MTU, Firmware: r.Firmware, Up: r.Up, Reason: oerr.StripOps(r.Why),
				Soft: r.Soft, Connections: r.Connections, Paths: c.pathsInfo(r.Name, r.Bytes),
				DeviceFailures: r.DeviceFailures, Reopened: r.Reopened, Unclosed: r.Unclosed, Link: linkInfo(r.Link, selfTestInfo("rc", r.SelfTest))})
		}
	}
	for _, p := range out {
		c.watchOf(p.Name).apply(p.Paths)
	}
	return out
}

func (c *clientRDMA) pathsInfo(port string, bytes int64) *admin.S3RDMAPaths {
	r := c.paths.Report(port)
	return &admin.S3RDMAPaths{Silent: r.Silent, Broken: r.Broken, Clients: r.Clients, NoAnswers: r.NoAnswers, Bytes: bytes}
}

func linkInfo(l *dc.Link, test admin.S3RDMASelfTest) *admin.S3RDMALink {
	out := &admin.S3RDMALink{Layer: l.Layer, LID: l.LID, PKey: l.PKey, SelfTests: []admin.S3RDMASelfTest{test}}
	for _, s := range l.Sources {
		out.Sources = append(out.Sources, admin.S3RDMASource{Address: s.Address, Interface: s.NetDev,
			TrafficClass: s.TrafficClass, ServiceLevel: s.ServiceLevel, Warning: s.Warning})
	}
	return out
}

func selfTestInfo(transport string, t dc.SelfTest) admin.S3RDMASelfTest {
	out := admin.S3RDMASelfTest{Transport: transport, Result: admin.SelfTestPending, Failures: t.Failures}
	if t.Passed {
		out.Result = admin.SelfTestPassed
	} else if t.Err != nil {
		out.Result, out.Reason = admin.SelfTestFailed, t.Err.Error()
	}
	return out
}

// Stats returns the counters for the metrics, or nil while S3 over RDMA is declined.
func (s *Service) Stats() *metrics.S3RDMAStats {
	c := s.active.Load()
	if c == nil {
		return nil
	}
	out := &metrics.S3RDMAStats{Ports: c.ports(), Direct: c.directInfo()}
	if c.fabric != nil {
		st := c.fabric.Stats()
		*out = metrics.S3RDMAStats{Ports: out.Ports, Direct: out.Direct, StagingBytes: st.StagingBytes, StagingFree: st.StagedFree, Transfers: st.Leases, Busy: st.Busy,
			Requests: st.Requests, ReadBytes: st.ReadBytes, WrittenBytes: st.WrittenBytes, Mended: st.Mended, Stuck: st.Stuck, Handles: st.Handles,
			Unreachable: st.Unreachable, ProbeRight: st.ProbeRight, ProbeWrong: st.ProbeWrong, ProbeRefused: st.ProbeRefused, UnstagedBytes: st.UnstagedBytes}
	}
	if c.conns != nil {
		st := c.conns.Stats()
		out.StagingBytes, out.StagingFree = st.StagingBytes, st.StagingFree
		out.Transfers += st.Transfers
		out.Busy += st.Busy
		out.Requests += st.Requests
		out.ReadBytes += st.ReadBytes
		out.WrittenBytes += st.WrittenBytes
		out.UnstagedBytes += st.UnstagedBytes
		out.Stuck += st.Stuck
		out.Connections = st.Open
		out.ConnectionsMade = st.Made
		out.ConnectionsFailed = st.Failed
		out.ConnectionsEnded = st.Ended
	}
	return out
}

// Info returns this node's part of admin info.
func (s *Service) Info() admin.S3RDMAInfo {
	info := admin.S3RDMAInfo{Node: uint32(s.deps.Self), State: admin.S3RDMADeclining}
	if c := s.active.Load(); c != nil {
		info.State = admin.S3RDMAServing
		info.Ports = c.ports()
		info.Direct = c.directInfo()
		serving := slices.ContainsFunc(info.Ports, func(p admin.S3RDMAPort) bool { return p.Up })
		if !serving && slices.ContainsFunc(info.Ports, admin.S3RDMAPort.FailedSelfTest) {
			info.State, info.Reason = admin.S3RDMADeclining, "no port has passed its self-test"
		}
	} else if s.deps.Settings.S3RDMA == "off" {
		info.State = admin.S3RDMAOff
	} else if why := s.declined.Load(); why != nil {
		info.Reason = *why
	}
	return info
}

// ClientBytes returns the bytes that this node's adapters have read from and written to the memory of clients. They include
// direct placement, and grow while a transfer runs.
func (s *Service) ClientBytes() (received, sent uint64) {
	st := s.Stats()
	if st == nil {
		return 0, 0
	}
	return uint64(st.ReadBytes), uint64(st.WrittenBytes)
}
