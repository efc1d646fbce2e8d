package fabric

import "objstore/internal/oerr"

const (
	checkOfClass = "qos.class"
	// wantClassOnPort identifies the finding about a skipped port, also in a saved report.
	wantClassOnPort = "a lossless class on every storage port"
)

// classless returns why a node skips an addressed port for lack of a lossless class, or nil. As in shard/rdma, that happens
// only if no port is named, the traffic class is auto, and another port is usable. A port whose DCB state cannot be read
// may become a rail, so it counts as skipped only if a running node says so.
func (h *Host) classless(o Options, d *Device, p *Port) error {
	if s := h.Settings; s == nil || len(o.Devices)+len(s.Devices) > 0 || s.Internode.TrafficClass != Auto || !p.ready() {
		return nil
	}
	why := h.classError(o, d, p)
	rails := h.named(o)
	switch {
	case why == nil || d.is(p, rails...):
		return nil
	case len(rails) > 0:
		return why
	case oerr.Is(why, oerr.Unavailable):
		return nil
	}
	for device, other := range h.ports() {
		if other.ready() && h.classError(o, device, other) == nil {
			return why
		}
	}
	return nil
}

// classError returns why a port has no lossless class. InfiniBand ports and soft devices need none.
func (h *Host) classError(o Options, d *Device, p *Port) error {
	if p.IsInfiniBand() || d.PCI.Address.State == Absent {
		return nil
	}
	_, err := h.class(o, h.inUse(o, d, p))
	return err
}

// classlessResult reports a skipped port. It is a WARN because a front-end port and a misconfigured storage rail look the same.
func (h *Host) classlessResult(d *Device, p *Port, why error) Result {
	s := subject{opt: DefaultOptions(), host: h, dev: d, port: p, profile: profileOf(d.Driver.Value)}
	return Result{Check: checkOfClass, Layer: L3, Host: h.Name, Subject: portName(d, p), Verdict: Warn,
		Read: oerr.Message(why), Expected: wantClassOnPort,
		Meaning: "the node sends no shards over this port, so the port was not checked as a rail",
		Fix: s.fill("for a storage port, pfc-check host --devices {rdma}:{port} prints the commands; " +
			"otherwise name the storage ports in OBJ_RDMA_DEVICES")}
}

// classlessPorts names the skipped ports that the operator has not accepted.
func (r *Report) classlessPorts() []string {
	var ports []string
	for _, x := range r.Results {
		if x.Check == checkOfClass && x.Expected == wantClassOnPort && !x.Accepted {
			ports = append(ports, word(x.Host+" "+x.Subject))
		}
	}
	return ports
}
