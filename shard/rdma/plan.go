package rdma

import (
	"errors"
	"slices"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/shard/adapter"
)

// maxRails is the number of rails that a hello can name.
const maxRails = 256

// Plan lists the ports that a Fabric will use. It needs no memory, so the caller can size and place the memory by it.
type Plan struct {
	Skipped []SkippedPort // the Fabric keeps inspecting these
	rails   []railPlan
}

// railPlan is a port that can serve as a rail.
type railPlan struct {
	number  uint8 // position among all ports, skipped ones included
	cfg     RailConfig
	info    verbs.DeviceInfo
	atStart verbs.Port
	kind    verbs.GIDType
	sources []source // at least one
}

// Devices returns the device of each rail. Every rail pins the whole memory.
func (p *Plan) Devices() []verbs.DeviceInfo {
	var devices []verbs.DeviceInfo
	for _, r := range p.rails {
		devices = append(devices, r.info)
	}
	return devices
}

// NewPlan inspects the ports in cfg.Rails, all of which must be usable. If cfg.Rails is empty, it inspects every port of the host
// and skips the unused ones. cfg.Memory may be nil.
func NewPlan(cfg Config) (*Plan, error) {
	if cfg.Library == nil {
		return nil, oerr.Errorf("rdma.plan", oerr.InvalidArgument, "no library")
	}
	return newPlan(&cfg, adapter.Library{Library: cfg.Library})
}

func newPlan(cfg *Config, lib opener) (*Plan, error) {
	const op = "rdma.plan"
	if len(cfg.Rails) == 0 {
		return discover(cfg, lib)
	}
	devices, err := lib.Devices()
	if err != nil {
		return nil, err
	}
	if len(cfg.Rails) > maxRails {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "OBJ_RDMA_DEVICES names %d ports, expected at most %d", len(cfg.Rails), maxRails)
	}
	p := &Plan{}
	for i, port := range cfg.Rails {
		if !slices.ContainsFunc(devices, func(d verbs.DeviceInfo) bool { return d.Name == port.Device }) {
			return nil, oerr.Errorf(op, oerr.InvalidArgument, "OBJ_RDMA_DEVICES: this host has no device %q; it has: %s", port.Device, names(devices))
		}
		r, err := inspect(cfg, lib, port, uint8(i))
		if err != nil {
			return nil, err
		}
		p.rails = append(p.rails, r)
	}
	return p, nil
}

// discover plans every usable port. The first ports of all devices are numbered first, as on nodes that pair rails by number.
func discover(cfg *Config, lib opener) (*Plan, error) {
	ports, planned, err := scan(cfg, lib, rdmaport.Name{})
	if err != nil {
		return nil, err
	}
	ports = slices.DeleteFunc(ports, func(p rdmaport.Port) bool { return errors.Is(p.Err, rdmaport.ErrIWARP) })
	slices.SortStableFunc(ports, func(a, b rdmaport.Port) int { return a.Name.Number - b.Name.Number })
	if len(ports) == 0 {
		return nil, oerr.Errorf("rdma.plan", oerr.Unavailable,
			"this host has no RDMA device that speaks RoCE or InfiniBand: load the driver of its adapter, or set OBJ_RDMA_INTERNODE=off")
	}
	p := &Plan{}
	var reasons []error
	for i, port := range ports[:min(len(ports), maxRails)] {
		r := planned[port.Name]
		r.number = uint8(i)
		if port.Err != nil {
			p.Skipped = append(p.Skipped, SkippedPort{railConfig(port.Name), port.Err, r.number})
			reasons = append(reasons, port.Err)
			continue
		}
		p.rails = append(p.rails, r)
	}
	if len(p.rails) == 0 {
		return nil, errors.Join(reasons...)
	}
	p.skipUncabled()
	return p, nil
}

// skipUncabled skips InfiniBand ports without a link, unless none has one: a switch may start later than its hosts. An Ethernet
// port without a link stays, because its address shows that it is meant to be used.
func (p *Plan) skipUncabled() {
	linked := func(r railPlan) bool { return r.kind == verbs.GIDTypeIB && r.atStart.State != verbs.PortDown }
	if !slices.ContainsFunc(p.rails, linked) {
		return
	}
	var used []railPlan
	for _, r := range p.rails {
		if r.kind == verbs.GIDTypeIB && !linked(r) {
			p.Skipped = append(p.Skipped, SkippedPort{r.cfg, noLinkError(r.cfg), r.number})
			continue
		}
		used = append(used, r)
	}
	p.rails = used
}

// inspect plans one port.
func inspect(cfg *Config, lib opener, port RailConfig, number uint8) (railPlan, error) {
	if port.Port < 1 { // Scan would select several
		return railPlan{}, oerr.Errorf("rdma.plan", oerr.InvalidArgument, "read %s, expected a port from 1", port)
	}
	ports, planned, err := scan(cfg, lib, port.name())
	if err == nil {
		err = ports[0].Err
	}
	if errors.Is(err, rdmaport.ErrIWARP) {
		err = oerr.Errorf("rdma.plan", oerr.InvalidArgument, "device %w: name another in OBJ_RDMA_DEVICES", err)
	}
	r := planned[port.name()]
	r.number = number
	return r, err
}

// scan lists the selected ports, and plans those that have an address, a traffic class and the partition.
func scan(cfg *Config, lib opener, want rdmaport.Name) ([]rdmaport.Port, map[rdmaport.Name]railPlan, error) {
	planned := map[rdmaport.Name]railPlan{}
	ports, err := rdmaport.Scan(lib, want, func(dev device, p rdmaport.Port) (err error) {
		r := railPlan{cfg: railConfig(p.Name), info: p.Info, atStart: p.Attr, kind: rdmaport.Kind(p.Attr)}
		r.sources, err = r.chooseSources(cfg, dev)
		if err == nil && p.Attr.State == verbs.PortActive { // until then the subnet manager may not have written the P_Key table
			_, err = r.readAddress(dev, p.Attr, cfg.PKey)
		}
		planned[p.Name] = r
		return err
	})
	return ports, planned, err
}

func railConfig(n rdmaport.Name) RailConfig { return RailConfig{n.Device, n.Number, n.Addr} }
