package verbs

import "objstore/internal/oerr"

// PD is a protection domain: QPs reach only the memory regions of their own.
type PD struct {
	dev  *Device
	ptr  uintptr // struct ibv_pd
	node node
}

// AllocPD makes a protection domain.
func (d *Device) AllocPD() (*PD, error) {
	const op = "verbs.AllocPD"
	if err := d.node.enter(op, nounPD); err != nil {
		return nil, err
	}
	ptr, e := d.lib.create(d.lib.sym.allocPD, d.ptr)
	if e != 0 {
		d.node.leave(nounPD)
		return nil, failed(op, e)
	}
	d.lib.live.pds.Add(1)
	return &PD{dev: d, ptr: ptr}, nil
}

// Close frees the domain. Its regions and QPs are closed before.
func (p *PD) Close() error {
	const op = "verbs.PD.Close"
	first, err := p.node.close(op)
	if !first {
		return err
	}
	lib := p.dev.lib
	return lib.destroy(op, &p.node, func() errno { return p.dev.unlessRemoved(code(lib.sym.deallocPD, p.ptr)) }, func() {
		lib.live.pds.Add(-1)
		p.dev.node.leave(nounPD)
	})
}

// checkAccess refuses rights that are unknown or that the architecture forbids (IBTA Vol. 1, 10.6.3.1: remote write
// without local write).
func checkAccess(op string, a Access) error {
	if a&^(AccessLocalWrite|AccessRemoteWrite|AccessRemoteRead|AccessRelaxedOrdering) != 0 {
		return oerr.Errorf(op, oerr.InvalidArgument, "access rights %#x are not known", uint32(a))
	}
	if a&AccessRemoteWrite != 0 && a&AccessLocalWrite == 0 {
		return oerr.Errorf(op, oerr.InvalidArgument, "remote write needs local write")
	}
	return nil
}
