package node

import (
	"objstore/admin"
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
				Unclosed: r.Unclosed, Link: linkInfo(r.Link, selfTestInfo("dc", r.SelfTest))})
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
				out[i].DeviceFailures += r.DeviceFailures
				out[i].Reopened += r.Reopened
				out[i].Unclosed += r.Unclosed
				continue
			}
			out = append(out, admin.S3RDMAPort{Name: r.Name, Address: r.Address, MTUBytes: r.MTU, Firmware: r.Firmware, Up: r.Up, Reason: oerr.StripOps(r.Why),
				Soft: r.Soft, Connections: r.Connections,
				DeviceFailures: r.DeviceFailures, Reopened: r.Reopened, Unclosed: r.Unclosed, Link: linkInfo(r.Link, selfTestInfo("rc", r.SelfTest))})
		}
	}
	return out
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

// mtu is the smallest RDMA MTU of the ports in bytes.
func (c *clientRDMA) mtu() int {
	least := 0
	for _, p := range c.ports() {
		if p.MTUBytes > 0 && (least == 0 || p.MTUBytes < least) {
			least = p.MTUBytes
		}
	}
	return least
}

func (n *node) s3RDMAStats() *admin.S3RDMAStats {
	c := n.s3rdma.Load()
	if c == nil {
		return nil
	}
	out := &admin.S3RDMAStats{Ports: c.ports(), Direct: c.directInfo()}
	if c.fabric != nil {
		s := c.fabric.Stats()
		*out = admin.S3RDMAStats{Ports: out.Ports, Direct: out.Direct, StagingBytes: s.StagingBytes, StagingFree: s.StagedFree, Transfers: s.Leases, Busy: s.Busy,
			Requests: s.Requests, ReadBytes: s.ReadBytes, WrittenBytes: s.WrittenBytes, Mended: s.Mended, Stuck: s.Stuck, Handles: s.Handles,
			Unreachable: s.Unreachable, ProbeRight: s.ProbeRight, ProbeWrong: s.ProbeWrong, ProbeRefused: s.ProbeRefused, UnstagedBytes: s.UnstagedBytes}
	}
	if c.conns != nil {
		s := c.conns.Stats()
		out.StagingBytes, out.StagingFree = s.StagingBytes, s.StagingFree
		out.Transfers += s.Transfers
		out.Busy += s.Busy
		out.Requests += s.Requests
		out.ReadBytes += s.ReadBytes
		out.WrittenBytes += s.WrittenBytes
		out.Stuck += s.Stuck
		out.Connections, out.ConnectionsMade, out.ConnectionsFailed, out.ConnectionsEnded = s.Open, s.Made, s.Failed, s.Ended
	}
	return out
}
