package client

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"slices"
	"sync/atomic"

	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/rdmaport"
	"objstore/s3/rdma"
)

// access is what the server may do with a buffer: read for PUT, write for GET, and read back what it wrote.
const access = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead

// adapter is an open port, or rail. With DC it has one target, which serves all buffers and any number of servers; without, a
// server is connected to before bodies can be moved (connection.go).
type adapter struct {
	candidate
	lib   *verbs.Library
	dev   *verbs.Device
	pd    *verbs.PD
	cq    *verbs.CQ
	dct   *verbs.DCT // nil: without DC
	class class

	source   netip.Addr // of HTTP connections; zero on InfiniBand
	ordering *ordering  // shared by the client's rails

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
}

// openRails opens the selected ports. The first, the primary rail, fits the route to the endpoint best.
func openRails(ctx context.Context, cfg Config, names []rdmaport.Name, endpoints []*url.URL) (rails []*adapter, err error) {
	lib, err := verbs.Load()
	if err != nil {
		return nil, err
	}
	var candidates []candidate
	reasons, route := []error{verbs.ErrNoDevice}, routeTo(ctx, endpoints)
	for _, name := range names {
		found, unusable, err := findCandidates(lib, cfg, name, route)
		if err != nil {
			return nil, err
		}
		candidates, reasons = append(candidates, found...), append(reasons, unusable...)
	}
	slices.SortStableFunc(candidates, compareCandidates)
	shared := &ordering{off: cfg.StrictOrdering}
	for _, c := range candidates {
		if len(rails) > 0 && !c.addsTo(rails, cfg) {
			continue
		}
		a := &adapter{candidate: c, lib: lib, class: resolveClass(ctx, fabric.ResolveClass, cfg, c.gid), ordering: shared}
		if c.port.LinkLayer == verbs.LinkEthernet {
			a.source = c.gid.GID.Addr()
		}
		if err = a.open(cfg); err == nil {
			rails = append(rails, a)
			continue
		}
		reasons = append(reasons, fmt.Errorf("%s port %d: %w", c.device.Name, c.port.Number, err), a.close())
	}
	if len(rails) == 0 {
		return nil, oerr.E("client.adapter", oerr.Unavailable, errors.Join(reasons...))
	}
	return rails, nil
}

func (a *adapter) String() string {
	return fmt.Sprintf("%s port %d, %s, RDMA MTU %d", a.device.Name, a.port.Number, a.gid.GID.Addr(), a.port.ActiveMTU.Bytes())
}

func (a *adapter) open(cfg Config) (err error) {
	if a.dev, err = a.lib.Open(a.device.Name); err != nil {
		return err
	}
	pkeyIndex, _, err := a.dev.FindPKey(a.port.Number, cfg.PKey)
	if err != nil {
		return err
	}
	if a.pd, err = a.dev.AllocPD(); err != nil || a.direct == nil {
		return err
	}
	if a.cq, err = a.dev.CreateCQ(1, a.dev.NextVector()); err != nil {
		return err
	}
	path := a.class.mark(verbs.Path{Port: a.port.Number, GIDIndex: a.gid.Index, Global: a.needsGRH()}, rdma.PathOptions{})
	a.dct, err = a.direct.CreateDCT(a.pd, verbs.DCTConfig{CQ: a.cq, Access: access, Key: cfg.DCKey, MTU: a.port.ActiveMTU, Path: path, PKey: pkeyIndex})
	return err
}

func (a *adapter) needsGRH() bool {
	return a.port.LinkLayer == verbs.LinkEthernet || a.port.GRHRequired
}

// token names n bytes of a region at offset: the descriptor of NVIDIA's cuObject, 81 bytes.
func (a *adapter) token(mr *verbs.MR, offset, n int) string {
	return rdma.Token{Kind: rdma.DC, Addr: mr.Addr(offset), Size: uint32(n), RKey: uint32(mr.RKey()), LID: a.port.LID, DCT: a.dct.Num(),
		GRH: a.needsGRH(), GID: a.gid.GID}.String()
}

func (a *adapter) close() error {
	var errs []error
	if a.dct != nil {
		errs = append(errs, a.dct.Close())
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
