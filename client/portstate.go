package client

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"time"

	"objstore/internal/fabric"
	"objstore/internal/verbs"
	"objstore/s3/rdma"
	routing "objstore/shard/adapter"
)

// maxTargets is how many DC targets a port keeps open, including the current one.
const maxTargets = 8

// portState is one reading of a port, with the DC target that was made for it.
//
// A subnet manager may assign another LID, and a GID's index moves when addresses come and go. A
// token or target with the old value then gets no answer. So each failure and each probe reads the
// port again.
//
// Invariant: a portState is never modified, so a token's fields belong together. A replaced target
// stays open for the transfers that name it. That cannot weaken revocation, which ends memory keys.
type portState struct {
	port       verbs.Port
	gid        verbs.GIDEntry
	pkeyIndex  int
	class      class
	dct        *verbs.DCT // nil without DC, and until the port has been up
	down       error      // why the port is unusable; the fields above are then the last good ones
	generation int        // grows when the port comes up, or changes its address or MTU
	readAt     time.Time
}

func (p *portState) sameAddress(other *portState) bool {
	return p.gid == other.gid && p.pkeyIndex == other.pkeyIndex && p.port.LID == other.port.LID &&
		p.port.ActiveMTU == other.port.ActiveMTU && p.needsGRH() == other.needsGRH()
}

func (p *portState) needsGRH() bool {
	return p.port.LinkLayer == verbs.LinkEthernet || p.port.GRHRequired
}

// source is the address of the port's HTTP connections. It is zero on InfiniBand.
func (p *portState) source() netip.Addr {
	if p.port.LinkLayer != verbs.LinkEthernet || p.gid.GID.IsZero() {
		return netip.Addr{}
	}
	return p.gid.GID.Addr()
}

func (p *portState) path() verbs.Path {
	path := verbs.Path{Port: p.port.Number, GIDIndex: p.gid.Index, Global: p.needsGRH()}
	return p.class.mark(path)
}

// emptyToken names the DC target, and no memory.
func (p *portState) emptyToken() rdma.Token {
	return rdma.Token{Kind: rdma.DC, LID: p.port.LID, DCT: p.dct.Num(), GRH: p.needsGRH(), GID: p.gid.GID}
}

// refresh reads the port again. If that begins a new generation, it calls changed before any other
// refresh returns.
func (a *adapter) refresh(ctx context.Context, changed func()) *portState {
	a.update.Lock()
	defer a.update.Unlock()
	old := a.state.Load()
	next, err := a.readLocked(ctx, old)
	if err != nil {
		next = new(*old)
	}
	next.down, next.readAt = err, time.Now()
	a.state.Store(next)
	if next.generation != old.generation {
		changed()
	}
	return next
}

func (a *adapter) readLocked(ctx context.Context, old *portState) (next *portState, err error) {
	next = new(*old)
	if next.port, err = a.dev.Port(a.name.Number); err != nil {
		return nil, err
	}
	if err := checkActive(next.port); err != nil {
		return nil, err
	}
	next.gid, err = a.dev.FindGID(a.name.Number, old.gid.GID, old.gid.Type)
	if errors.Is(err, verbs.ErrNoGID) {
		next.gid, _, err = pickGID(a.dev, a.name, next.port, routing.RouteTo(verbs.GIDFromAddr(a.dest)))
	}
	if err != nil {
		return nil, err
	}
	if next.pkeyIndex, _, err = a.dev.FindPKey(a.name.Number, a.cfg.PKey); err != nil {
		return nil, err
	}
	moved := old.generation == 0 || !next.sameAddress(old)
	if moved || old.down != nil {
		next.generation++
	}
	if !moved {
		return next, nil
	}
	next.class = resolveClass(ctx, fabric.ResolveClass, a.cfg, next.gid)
	next.class.node = old.class.node
	return next, a.makeTargetLocked(next)
}

// adoptClass takes the class that a node has stated, if any. A port that is in use keeps the class
// of the first node, so nodes that disagree cannot make it alternate.
func (a *adapter) adoptClass(node *rdma.PathOptions, inUse bool) error {
	a.update.Lock()
	defer a.update.Unlock()
	old := a.state.Load()
	if node == nil || (inUse && old.class.node != nil) {
		return nil
	}
	next := new(*old)
	next.class.node = node
	if next.path() != old.path() {
		if err := a.makeTargetLocked(next); err != nil {
			return err
		}
	}
	a.state.Store(next)
	return nil
}

func (a *adapter) makeTargetLocked(p *portState) (err error) {
	if a.direct == nil {
		return nil
	}
	if len(a.update.targets) == maxTargets {
		if err := a.update.targets[0].Close(); err != nil {
			return fmt.Errorf("close a replaced DC target: %w", err)
		}
		a.update.targets = a.update.targets[1:]
	}
	p.dct, err = a.direct.CreateDCT(a.pd, verbs.DCTConfig{CQ: a.cq, Access: access, Key: a.cfg.DCKey,
		MTU: p.port.ActiveMTU, Path: p.path(), PKey: p.pkeyIndex})
	if err == nil {
		a.update.targets = append(a.update.targets, p.dct)
	}
	return err
}

// refresh reads a rail's port again. If it has changed, what was learned about it no longer holds.
func (s *nodeSet) refresh(rail *adapter) *portState {
	return rail.refresh(s.ctx, func() {
		for _, n := range s.all() {
			n.links[rail.index].redial()
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		rail.proven, rail.unreachable = false, false
		rail.health = health{workedAt: rail.health.workedAt}
		rail.probes.reset()
		for _, n := range s.mu.nodes {
			k := n.links[rail.index]
			k.health, k.suspended = health{workedAt: k.health.workedAt}, false
			k.probes.reset()
		}
	})
}
