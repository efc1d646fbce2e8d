package client

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"

	"objstore/internal/fabric"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
)

// access is what the server may do with a buffer: read for PUT, write for GET, and read back what it wrote.
const access = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead

// adapter is an open adapter. With DC it has one target, which serves all buffers and any number of servers; without, a
// server is connected to before bodies can be moved (connection.go).
type adapter struct {
	candidate
	dev   *verbs.Device
	pd    *verbs.PD
	cq    *verbs.CQ
	dct   *verbs.DCT // nil: without DC
	class class

	ordering ordering

	mu struct {
		sync.RWMutex // read-locked during a registration
		revocations  uint64
	}
}

// openAdapter opens the port that fits the route to the endpoint best.
func openAdapter(ctx context.Context, cfg Config, endpoints []*url.URL) (*adapter, error) {
	lib, err := verbs.Load()
	if err != nil {
		return nil, err
	}
	candidates, reasons, err := findCandidates(lib, cfg, routeTo(ctx, endpoints))
	if err != nil {
		return nil, err
	}
	reasons = append([]error{verbs.ErrNoDevice}, reasons...)
	slices.SortStableFunc(candidates, compareCandidates)
	for _, c := range candidates {
		a := &adapter{candidate: c, class: resolveClass(ctx, fabric.ResolveClass, cfg, c.gid)}
		a.ordering.off = cfg.StrictOrdering
		if err = a.open(lib, cfg); err == nil {
			return a, nil
		}
		reasons = append(reasons, fmt.Errorf("%s port %d: %w", c.device.Name, c.port.Number, err), a.close())
	}
	return nil, oerr.E("client.adapter", oerr.Unavailable, errors.Join(reasons...))
}

func (a *adapter) open(lib *verbs.Library, cfg Config) (err error) {
	if a.dev, err = lib.Open(a.device.Name); err != nil {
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

// addressBits is the width of the addresses that Linux gives a process which does not ask for more.
const addressBits = 48

// register registers n bytes of mem at I/O addresses that no revoked token names. A new registration alone does
// not revoke a token: mlx5 hands out the memory key that was freed last, unchanged (Linux, drivers/infiniband/hw/mlx5/mr.c).
// So the upper 16 address bits count revocations, and an address repeats only after 65,536 of them.
func (a *adapter) register(mem *verbs.Memory, start, n int, rights verbs.Access) (*verbs.MR, error) {
	a.mu.RLock()
	defer a.mu.RUnlock()
	return a.pd.RegisterShifted(mem, start, n, rights, a.mu.revocations<<addressBits)
}

// retireAddresses is called before a key is revoked. It waits for registrations in progress, which
// could otherwise get that key together with the old addresses.
func (a *adapter) retireAddresses() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.mu.revocations++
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
