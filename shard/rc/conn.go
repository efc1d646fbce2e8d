package rc

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"objstore/internal/base/retry"
	"objstore/internal/verbs"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
	"objstore/shard/internal/rdmadev"
	"objstore/shard/internal/staged"
)

// Conn is one connection: a queue pair with a completion queue of its own.
type Conn struct {
	f     *Fabric
	o     *opened
	hold  *rdmadev.Hold
	cq    queue
	qp    pair
	local Side
	port  clientport.State // when the connection was made
	mtu   verbs.MTU        // of both sides the smaller
	chunk int              // bytes of one work request
	ended chan struct{}
	count *counts     // the fabric's, except in a self-test
	at    *assignment // nil in a self-test

	mu struct {
		sync.Mutex
		busy    bool // carries a transfer
		retired bool
		why     error
		kept    staged.Quarantine // memory that is free when the queue pair is destroyed
	}
}

// Connect makes a connection to a client whose queue pair is ready to be connected to, and returns it with this node's end of
// it. Errors: dc.ErrDown where no port of the client's kind is active; dc.ErrBusy while too many are being made;
// dc.ErrUnreachable for another address family, and for what the kernel or the adapter refuses, or does not finish in time.
func (f *Fabric) Connect(ctx context.Context, p Side) (*Conn, Side, error) {
	c, err := f.connect(ctx, p)
	if err != nil {
		if !errors.Is(ctx.Err(), context.Canceled) { // a hang-up is no failure
			f.count.failed.Add(1)
		}
		return nil, Side{}, err
	}
	f.count.made.Add(1)
	mine := c.local
	mine.OtherPorts = uint8(min(c.at.others, math.MaxUint8))
	return c, mine, nil
}

// connect tries the next port if one cannot resolve the client. That counts against the port only if
// another one can, because most ports of a GPU host reach no node.
func (f *Fabric) connect(ctx context.Context, p Side) (*Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, connectLimit)
	defer cancel()
	var unresolved error
	var failed []clientport.Path
	began := time.Now()
	for range f.ports.Ports {
		choice, err := f.ports.Choose(p.dest())
		if err != nil {
			return nil, err
		}
		if unresolved != nil && choice.Failing {
			break
		}
		at := f.assign(choice, p.dest())
		c, err := f.connectAt(ctx, at, p)
		if err == nil {
			for _, path := range failed {
				f.ports.Health.Failed(path, clientport.AnyConnection, began)
			}
			return c, nil
		}
		at.release()
		if !clientport.Unresolved(err) {
			return nil, err
		}
		path := at.port.PathTo(at.to)
		f.ports.Health.ProbeFailed(path)
		failed = append(failed, path)
		unresolved = &dc.PortError{Port: at.port.Name.String(), Err: err}
	}
	return nil, unresolved
}

func (f *Fabric) connectAt(ctx context.Context, at *assignment, p Side) (*Conn, error) {
	o, err := at.port.Current()
	if err != nil {
		return nil, clientport.DownBecause(err)
	}
	if err := f.ports.Enter(); err != nil {
		return nil, err
	}
	turn, err := f.build.Acquire(ctx, at.caller, 1)
	if err != nil {
		f.ports.Leave()
		return nil, fmt.Errorf("%w: too many connections are being made", dc.ErrBusy)
	}
	type made struct {
		c   *Conn
		err error
	}
	done := make(chan made)
	go func() { // the kernel may take its time over a silent address
		defer f.ports.Leave()
		c, err := o.connect(p, at)
		turn.Release()
		select {
		case done <- made{c, err}:
		case <-ctx.Done():
			if err == nil {
				c.Retire(ctx.Err()) // nobody wants it any more
			}
		}
	}()
	select {
	case m := <-done:
		return m.c, m.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: it has not been connected to in time", dc.ErrUnreachable)
	}
}

// connect makes the queue pair and brings it into service. at is nil in a self-test.
func (o *opened) connect(p Side, at *assignment) (*Conn, error) {
	count := &o.f.count
	if at == nil {
		count = new(counts)
	}
	hold, err := o.Hold()
	if err != nil {
		return nil, clientport.DownBecause(err)
	}
	state := o.port.Status().State
	c := &Conn{f: o.f, o: o, hold: hold, port: state, count: count, at: at, ended: make(chan struct{}),
		mtu: min(state.Port.ActiveMTU, p.MTU), chunk: int(min(dc.SlotSize, state.Port.MaxMsg))}
	if err := c.build(p); err != nil {
		c.discard()
		return nil, fmt.Errorf("%w: %w", dc.ErrUnreachable, err)
	}
	if !o.add(c) {
		c.discard()
		return nil, dc.ErrDown
	}
	return c, nil
}

func (c *Conn) isSelfTest() bool { return c.at == nil }

// fits reports whether the port still has the address, partition and MTU that the connection uses.
func (c *Conn) fits(now clientport.State) bool {
	local := func(e verbs.GIDEntry) bool { return e.GID == c.local.GID }
	return slices.ContainsFunc(now.GIDs, local) && c.mtu <= now.Port.ActiveMTU &&
		now.Port.LID == c.port.Port.LID && now.PKey == c.port.PKey && now.PKeyIndex == c.port.PKeyIndex
}

func (c *Conn) build(p Side) error {
	cfg := &c.f.cfg
	gid, err := c.f.ports.Router.Source(c.port, p.dest())
	if err != nil {
		return err
	}
	path := c.port.Path(gid, p.dest(), cfg.HopLimit)
	if c.cq, err = c.o.Dev.CreateQueue(c.o.queueDepth()); err != nil {
		return err
	}
	if c.qp, err = c.o.PD.CreatePair(c.cq, c.o.queueDepth()); err != nil {
		return err
	}
	if err = c.qp.Init(verbs.InitAttr{Port: c.o.port.Name.Number, PKeyIndex: c.port.PKeyIndex, Access: 0}); err != nil { // the client has no right to anything here
		return err
	}
	c.local = Side{GID: gid.GID, QPN: c.qp.Num(), PSN: rand.Uint32() & (1<<24 - 1), MTU: c.mtu, TrafficClass: path.TrafficClass, ServiceLevel: path.SL,
		RdAtomic: uint8(min(max(c.o.Dev.Limits().MaxQPInitRdAtom, 1), int(p.RdAtomic), maxRdAtomic))}
	if c.port.InfiniBand() {
		c.local.LID, c.local.Global = c.port.Port.LID, path.Global
	}
	if err = c.qp.RTR(verbs.RTRAttr{Path: path, MTU: c.mtu, DestQPN: p.QPN, RecvPSN: p.PSN, MinRNRTimer: minRNRTimer}); err != nil {
		return err
	}
	return c.qp.RTS(verbs.RTSAttr{SendPSN: c.local.PSN, Timeout: cfg.Timeout, RetryCount: cfg.Retry, RNRRetry: cfg.Retry, MaxRdAtomic: c.local.RdAtomic})
}

// Ended is closed when the connection takes no more transfers.
func (c *Conn) Ended() <-chan struct{} { return c.ended }

// Retire ends the connection, once: its queue pair goes to ERR, which stops a transfer that it carries, and is destroyed
// when nothing is posted any more. It does not wait for that.
func (c *Conn) Retire(why error) {
	c.mu.Lock()
	if c.mu.retired {
		c.mu.Unlock()
		return
	}
	c.mu.retired, c.mu.why = true, why
	busy := c.mu.busy
	c.mu.Unlock()
	close(c.ended)
	c.count.ended.Add(1)
	if !c.isSelfTest() {
		c.at.release()
	}
	if busy {
		_ = c.qp.Fail() // one that cannot be stopped is destroyed when the transfer is closed
		return
	}
	c.f.ports.Go(c.bury)
}

// retiredWhy returns why the connection has ended, nil when it has not.
func (c *Conn) retiredWhy() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.mu.retired {
		return nil
	}
	return c.mu.why
}

// claim takes the connection for a transfer; release ends that.
func (c *Conn) claim() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.mu.retired:
		return fmt.Errorf("%w: %w", ErrGone, c.mu.why)
	case c.mu.busy:
		return ErrInUse
	}
	c.mu.busy = true
	return nil
}

// keep keeps memory that the adapter might still touch until the queue pair is destroyed.
func (c *Conn) keep(batch []staged.Request) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.kept.Add(batch)
}

func (c *Conn) release() {
	c.mu.Lock()
	c.mu.busy = false
	retired := c.mu.retired
	c.mu.Unlock()
	if retired {
		c.f.ports.Go(c.bury)
	}
}

// bury destroys a retired connection that carries nothing. A queue pair that cannot be destroyed is tried again for as long
// as the fabric lives.
func (c *Conn) bury(ctx context.Context) {
	first := c.f.cfg.RetryPause / 2
	for pause := first; ; pause = retry.Next(pause, first, maxPause) {
		err := c.destroy()
		if err == nil {
			break
		}
		c.hold.Quarantine(err)
		c.reportStuck(err)
		if !retry.Pause(ctx, pause) {
			return
		}
	}
	c.mu.Lock()
	c.mu.kept.Release(c.f.staging)
	c.mu.Unlock()
	c.o.remove(c)
	c.hold.Release()
}

// destroy destroys what there is. When it returns nil, nothing of the connection touches memory any more.
func (c *Conn) destroy() error {
	if c.qp != nil {
		if err := c.qp.Close(); err != nil {
			return err
		}
	}
	if c.cq != nil {
		return c.cq.Close()
	}
	return nil
}

// discard gives up what was never in service. Nothing was posted, so nothing can hold it up but the device itself; then it
// is left to the end of the process.
func (c *Conn) discard() {
	if err := c.destroy(); err != nil {
		c.hold.Quarantine(err)
		c.reportStuck(err)
		return
	}
	c.hold.Release()
}

func (c *Conn) reportStuck(err error) {
	c.f.count.stuck.Add(1)
	c.f.event(dc.Event{Kind: dc.EventStuck, Rail: c.o.port.Name.String(), Err: err})
}
