package hwcheck

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"

	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/s3/rdma"
	routing "objstore/shard/adapter"
)

const (
	remoteAccess = verbs.AccessRemoteWrite | verbs.AccessRemoteRead
	fullAccess   = verbs.AccessLocalWrite | remoteAccess

	// Like the clients, the check gives each registration I/O addresses of its own (client/window.go).
	firstWindow = 1 << 57
	windowBytes = 1 << 32
)

// port is an open port of this host.
type port struct {
	rdmaport.Port
	dev    *verbs.Device
	pd     *verbs.PD
	direct *verbs.Direct // nil without DC
	gid    verbs.GIDEntry
	pkey   int              // index
	class  rdma.PathOptions // the node's, after a probe over DC
	node   *node
	window uint64 // of the last registration
}

// link is a port with one transport.
type link struct {
	*port
	dc bool
}

func (p *port) row(name string) Row {
	return Row{Name: name, Port: rdmaport.Name{Device: p.Name.Device, Number: p.Name.Number}.String()}
}

func (k link) row(name, expected string) Row {
	r := k.port.row(name)
	r.Transport = "RC"
	if k.dc {
		r.Transport = "DC"
	}
	r.Expected = expected
	return r
}

// open opens the port, and picks its GID as the clients do.
func (p *port) open(s *scope, lib *verbs.Library, route routing.Route, pkey uint16) (err error) {
	if p.Err != nil {
		return p.Err
	}
	if p.Attr.State != verbs.PortActive {
		return skipf("the port is %s", p.Attr.State)
	}
	if p.dev, err = lib.Open(p.Name.Device); err != nil {
		return err
	}
	s.add(p.dev)
	table, err := rdmaport.Addresses(p.dev, p.Name, p.Attr)
	if err != nil {
		return skipError{err}
	}
	gid, match := route.Source(table, rdmaport.Kind(p.Attr))
	if match == routing.MatchNone {
		gid = table[0]
	}
	p.gid = gid
	if p.pkey, _, err = p.dev.FindPKey(p.Name.Number, pkey); err != nil {
		return skipError{err}
	}
	if p.pd, err = p.dev.AllocPD(); err != nil {
		return err
	}
	s.add(p.pd)
	if direct, err := lib.Direct(); err == nil && direct.Supported(p.dev) {
		p.direct = direct
	}
	p.window = firstWindow + rand.Uint64N(1<<24)*windowBytes
	return nil
}

func (p *port) ethernet() bool { return p.Attr.LinkLayer == verbs.LinkEthernet }

// address is zero on InfiniBand.
func (p *port) address() netip.Addr {
	if !p.ethernet() {
		return netip.Addr{}
	}
	return p.gid.GID.Addr()
}

func (p *port) describe() string {
	address := fmt.Sprintf("InfiniBand LID %d", p.Attr.LID)
	if p.ethernet() {
		address = "RoCE " + p.address().String()
	}
	return fmt.Sprintf("%s, RDMA MTU %d", address, p.Attr.ActiveMTU.Bytes())
}

// path leads from the port to itself, in the node's class.
func (p *port) path() verbs.Path {
	return verbs.Path{Port: p.Name.Number, GIDIndex: p.gid.Index, Global: p.ethernet() || p.Attr.GRHRequired,
		DGID: p.gid.GID, DLID: p.Attr.LID, TrafficClass: p.class.TrafficClass, SL: p.class.ServiceLevel}
}

func (p *port) newCQ(s *scope) (*verbs.CQ, error) {
	cq, err := p.dev.CreateCQ(4, p.dev.NextVector())
	if err == nil {
		s.add(cq)
	}
	return cq, err
}

// region is registered memory. It has relaxed ordering, as the clients' has by default.
type region struct {
	port  *port
	scope *scope
	mem   *verbs.Memory
	bytes []byte
	mr    *verbs.MR
}

func (p *port) newRegion(s *scope, n int) (*region, error) {
	mem, err := verbs.NewMemory(verbs.MemoryNear(n, p.Info))
	if err != nil {
		return nil, err
	}
	s.add(mem)
	r := &region{port: p, scope: s, mem: mem, bytes: mem.Bytes()[:n]}
	return r, r.register()
}

// register gives the memory a new key and new addresses. Close the previous registration first.
func (r *region) register() error {
	r.port.window += windowBytes
	mr, err := r.port.pd.RegisterShifted(r.mem, 0, len(r.bytes), fullAccess|verbs.AccessRelaxedOrdering, r.port.window)
	if err != nil {
		return err
	}
	r.scope.add(mr)
	r.mr = mr
	return nil
}

// replaceKey revokes the key, and registers the memory again.
func (r *region) replaceKey() error {
	if err := r.mr.Close(); err != nil {
		return err
	}
	return r.register()
}

// smallerMTU returns the next MTU below one.
func smallerMTU(mtu verbs.MTU) (verbs.MTU, error) {
	if smaller := verbs.MTUOf(mtu.Bytes() / 2); smaller != 0 {
		return smaller, nil
	}
	return 0, skipError{errors.New("there is no smaller MTU than the port's")}
}
