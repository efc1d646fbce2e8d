package client

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"

	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	routing "objstore/shard/adapter"
)

// access is what the server may do with a buffer: read for PUT, write for GET, and read back what it wrote.
const access = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead

// adapter is an open port, or rail. With DC it has one target, which serves all buffers and any number of servers; without, a
// server is connected to before bodies can be moved (connection.go).
type adapter struct {
	device  verbs.DeviceInfo
	name    rdmaport.Name
	direct  *verbs.Direct // nil: without DC
	index   int           // in nodeSet.rails and node.links
	dest    netip.Addr    // of the route that selects the GID
	onRoute bool          // HTTP is expected to work from its address
	assumed bool          // to work with nodes that cannot probe
	cfg     Config

	lib *verbs.Library
	dev *verbs.Device
	pd  *verbs.PD
	cq  *verbs.CQ

	state  atomic.Pointer[portState]
	update struct {
		sync.Mutex              // serializes changes of state; take it before nodeSet.mu
		targets    []*verbs.DCT // oldest first
	}
	frontEnd atomic.Bool // HTTP does not work from its address, and a node has accepted another

	windows   windows
	noWindows atomic.Bool  // memory is registered at its virtual addresses
	revoked   atomic.Bool  // a key has been revoked
	bytes     atomic.Int64 // moved over RDMA

	// The rest is guarded by nodeSet.mu.
	health    health
	running   int    // transfers
	turn      uint64 // when it was last picked
	failures  int64
	lastError string

	probes      probeState
	probedBy    *node // last
	proven      bool  // a probe has succeeded, and the port has not changed or failed since
	answered    bool  // it has been proven at some time
	unreachable bool  // it is not proven, and a probe got no answer
}

// openRails opens the selected ports, the best match for the route to the endpoint first. It also
// opens those that are down, and says why others could not be opened.
func openRails(ctx context.Context, cfg Config, names []rdmaport.Name, endpoints []*url.URL) (rails []*adapter, reasons []error, err error) {
	lib, err := verbs.Load()
	if err != nil {
		return nil, nil, err
	}
	var candidates, opened []candidate
	route := routeTo(ctx, endpoints)
	for _, name := range names {
		found, unusable, err := findCandidates(lib, cfg, name, route)
		if err != nil {
			return nil, nil, err
		}
		candidates, reasons = append(candidates, found...), append(reasons, unusable...)
	}
	slices.SortStableFunc(candidates, compareCandidates)
	_, one := cfg.onePort()
	for _, c := range candidates {
		if len(rails) > 0 && !c.addsTo(opened, cfg) {
			continue
		}
		a := &adapter{device: c.device, name: c.name, direct: c.direct, index: len(rails), dest: route.Dest, cfg: cfg, lib: lib}
		a.onRoute = one || c.match >= routing.MatchSubnet
		// Without a probe, a further InfiniBand port must be named: if it is on another fabric, its
		// LID means another host to the nodes, which would send the data there.
		a.assumed = len(rails) == 0 || cfg.Adapters != "" || c.port.LinkLayer == verbs.LinkEthernet
		if err = a.open(ctx, c); err == nil {
			rails, opened = append(rails, a), append(opened, c)
			continue
		}
		reasons = append(reasons, fmt.Errorf("%s port %d: %w", c.device.Name, c.port.Number, err), a.close())
	}
	if len(rails) == 0 {
		return nil, nil, oerr.E("client.adapter", oerr.Unavailable, errors.Join(verbs.ErrNoDevice, errors.Join(reasons...)))
	}
	return rails, reasons, nil
}

func (a *adapter) String() string {
	p := a.state.Load()
	if p.generation == 0 {
		return fmt.Sprintf("%s port %d", a.device.Name, p.port.Number)
	}
	return fmt.Sprintf("%s port %d, %s, RDMA MTU %d", a.device.Name, p.port.Number, p.gid.GID.Addr(), p.port.ActiveMTU.Bytes())
}

func (a *adapter) mbps() int { return a.state.Load().port.Mbps }

func (a *adapter) open(ctx context.Context, c candidate) (err error) {
	if a.dev, err = a.lib.Open(a.device.Name); err != nil {
		return err
	}
	if a.pd, err = a.dev.AllocPD(); err != nil {
		return err
	}
	if a.direct != nil {
		if a.cq, err = a.dev.CreateCQ(1, a.dev.NextVector()); err != nil {
			return err
		}
	}
	a.state.Store(&portState{port: c.port, gid: c.gid, down: c.down})
	if c.down != nil {
		return nil
	}
	return a.refresh(ctx, func() {}).down
}

// token names n bytes of a region at offset: the descriptor of NVIDIA's cuObject, 81 bytes.
func (a *adapter) token(mr *verbs.MR, offset, n int) string {
	t := a.state.Load().emptyToken()
	t.Addr, t.Size = mr.Addr(offset), uint32(n)
	t.RKey = uint32(mr.RKey())
	return t.String()
}

func (a *adapter) close() error {
	a.update.Lock()
	defer a.update.Unlock()
	var errs []error
	for _, dct := range a.update.targets {
		errs = append(errs, dct.Close())
	}
	if a.cq != nil {
		errs = append(errs, a.cq.Close())
	}
	if a.pd != nil {
		errs = append(errs, a.pd.Close())
	}
	if a.dev != nil {
		errs = append(errs, a.dev.Close())
	}
	return errors.Join(errs...)
}
