package verbs

import (
	"fmt"

	"objstore/internal/oerr"
)

const nounAH = "address handles"

// AH is an address handle: the way to a port, resolved.
type AH struct {
	pd   *PD
	c    *Direct
	ptr  uintptr // struct ibv_ah
	node node
}

// CreateAH resolves the way to a port. On Ethernet the kernel asks the network for the peer's link address: one that
// does not answer blocks for a second or more. Call it on a goroutine that may. Each handle of a RoCE v2 port draws a
// UDP source port of its own, which is its path through the fabric.
func (c *Direct) CreateAH(p *PD, path Path) (*AH, error) {
	const op = "verbs.CreateAH"
	if err := path.validate(op); err != nil {
		return nil, err
	}
	if err := p.node.enter(op, nounAH); err != nil {
		return nil, err
	}
	b, err := c.lib.arena.get(sizeAHAttr)
	if err != nil {
		p.node.leave(nounAH)
		return nil, oerr.E(op, oerr.Unavailable, err)
	}
	defer c.lib.arena.put(b)
	path.encode(b, 0)
	ptr, e := c.lib.create(c.sym.createAH, p.ptr, b.addr)
	if e != 0 {
		p.node.leave(nounAH)
		return nil, oerr.E(op, kindOf(e), fmt.Errorf("the way to %s: %w", path.DGID, e))
	}
	return &AH{pd: p, c: c, ptr: ptr}, nil
}

func (p Path) validate(op string) error {
	switch {
	case p.FlowLabel >= 1<<20 || p.SL > 15:
		return oerr.Errorf(op, oerr.InvalidArgument, "flow label %#x and service level %d, expected 20 bits and 0 to 15", p.FlowLabel, p.SL)
	case p.GIDIndex < 0 || p.GIDIndex > 255 || p.Port < 1 || p.Port > 255:
		return oerr.Errorf(op, oerr.InvalidArgument, "GID index %d on port %d, expected 0 to 255 on 1 to 255", p.GIDIndex, p.Port)
	case p.Global && p.DGID.IsZero() || !p.Global && p.DLID == 0:
		return oerr.Errorf(op, oerr.InvalidArgument, "the path has no destination: a GID with Global, a LID without")
	}
	return nil
}

// Close destroys the handle. No work request that names it is being posted; posted ones do not need it any more.
func (a *AH) Close() error {
	const op = "verbs.AH.Close"
	first, err := a.node.close(op)
	if !first {
		return err
	}
	return a.c.lib.destroy(op, &a.node, func() errno { return a.pd.dev.unlessRemoved(code(a.c.sym.destroyAH, a.ptr)) }, func() { a.pd.node.leave(nounAH) })
}
