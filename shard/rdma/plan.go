package rdma

import (
	"errors"
	"slices"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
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
	devices, err := lib.Devices()
	if err != nil {
		return nil, err
	}
	if len(cfg.Rails) == 0 {
		return discover(cfg, lib, devices)
	}
	if len(cfg.Rails) > maxRails {
		return nil, oerr.Errorf(op, oerr.InvalidArgument, "OBJ_RDMA_DEVICES names %d ports, expected at most %d", len(cfg.Rails), maxRails)
	}
	p := &Plan{}
	for i, port := range cfg.Rails {
		if !slices.ContainsFunc(devices, func(d verbs.DeviceInfo) bool { return d.Name == port.Device }) {
			return nil, oerr.Errorf(op, oerr.InvalidArgument, "OBJ_RDMA_DEVICES: this host has no device %q; it has: %s", port.Device, names(devices))
		}
		r := railPlan{number: uint8(i), cfg: port}
		if _, err := r.inspect(cfg, lib); err != nil {
			return nil, err
		}
		p.rails = append(p.rails, r)
	}
	return p, nil
}

// discover plans every usable port. The first ports of all devices are numbered first, as on nodes that pair rails by number.
func discover(cfg *Config, lib opener, devices []verbs.DeviceInfo) (*Plan, error) {
	var ports []RailConfig
	for _, d := range devices {
		if d.Transport == verbs.TransportIB {
			ports = append(ports, RailConfig{Device: d.Name, Port: 1})
		}
	}
	if len(ports) == 0 {
		return nil, oerr.Errorf("rdma.plan", oerr.Unavailable,
			"this host has no RDMA device that speaks RoCE or InfiniBand: load the driver of its adapter, or set OBJ_RDMA_INTERNODE=off")
	}
	p := &Plan{}
	var reasons []error
	for i := 0; i < min(len(ports), maxRails); i++ {
		r := railPlan{number: uint8(i), cfg: ports[i]}
		count, err := r.inspect(cfg, lib)
		if r.cfg.Port < count {
			ports = append(ports, RailConfig{Device: r.cfg.Device, Port: r.cfg.Port + 1})
		}
		if err != nil {
			p.Skipped = append(p.Skipped, SkippedPort{r.cfg, err, r.number})
			reasons = append(reasons, err)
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

// inspect fills r from its device. It returns the device's number of ports even if this one is unusable.
func (r *railPlan) inspect(cfg *Config, lib opener) (ports int, err error) {
	dev, err := lib.Open(r.cfg.Device)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(dev.Close(), err) }()
	ports, r.info = dev.Limits().Ports, dev.Info()
	if r.info.Transport != verbs.TransportIB {
		return ports, oerr.Errorf("rdma.plan", oerr.InvalidArgument,
			"device %s speaks iWARP, which has no RoCE addresses: name another in OBJ_RDMA_DEVICES", r.cfg.Device)
	}
	if r.atStart, err = dev.Port(r.cfg.Port); err != nil {
		return ports, err
	}
	r.kind = adapter.KindOf(r.atStart)
	if r.sources, err = r.chooseSources(cfg, dev); err != nil {
		return ports, err
	}
	if r.atStart.State == verbs.PortActive { // until then the subnet manager may not have written the P_Key table
		_, err = r.readAddress(dev, r.atStart, cfg.PKey)
	}
	return ports, err
}
