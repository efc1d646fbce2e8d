package dc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"objstore/internal/base/fair"
	"objstore/internal/edge/portprobe"
	"objstore/internal/verbs"
	"objstore/shard/internal/clientport"
)

const (
	// probeParts says that port probes may hold one such part of a port's initiators.
	probeParts = 4
	// probeSlice is how long a probe keeps its initiator while others wait. A working port answers
	// within microseconds. With 64 initiators, a port gets through about 2,000 silent probes a second.
	probeSlice = 5 * time.Millisecond
	// maxCountedSlice allows for the late timers of a busy node.
	maxCountedSlice = 25 * time.Millisecond
	// probeResolvers is handleWorkers for probes, whose addresses often cannot be resolved.
	probeResolvers = 64
)

var errPreempted = fmt.Errorf("%w: many ports are being probed", ErrBusy)

// ProbePort tests whether a client's port answers, and returns the class in which this node sends
// to it. With a nonce, the window must also hold those bytes.
//
// Most probes go to ports that never answer: a job on 512 GPUs starts with 4,096 of them, and an
// adapter would retry each for three seconds. Invariant: silent ports delay no transfer, hold up
// other probes only briefly, and never count against a port of this node.
//
// All of this node's ports try at once, so that a silent one does not fail a good client.
func (f *Fabric) ProbePort(ctx context.Context, peer Peer, w Window, nonce []byte) (Class, error) {
	if len(nonce) > probeSize || uint64(len(nonce)) > w.Size {
		return Class{}, ErrWindow
	}
	peer.portProbe = true
	choice, err := f.ports.Choose(peer.dest())
	if err != nil {
		return Class{}, err
	}
	ports := slices.Concat(choice.Best, choice.Avoided)
	if choice.Failing {
		ports = choice.Allowed // earlier failures say nothing about which of them works now
	}
	type result struct {
		class Class
		err   error
	}
	results := make(chan result, len(ports))
	// A probe that has been posted runs on after the return, because stopping it costs far more.
	wanted, cancel := context.WithTimeout(ctx, resolveWait)
	defer cancel()
	probe := portProbe{peer, w, nonce, fair.Name(fair.Caller(ctx), peer.Address())}
	for _, p := range ports {
		started := f.ports.GoCheck(func(ctx context.Context) {
			class, err := probe.from(ctx, wanted, p)
			results <- result{class, err}
		})
		if !started {
			results <- result{err: clientport.DownBecause(clientport.ErrClosing)}
		}
	}
	var errs []error
	for range ports {
		r := <-results
		if r.err == nil {
			return r.class, nil
		}
		errs = append(errs, r.err)
	}
	return Class{}, errors.Join(errs...)
}

// MTUTo returns the RDMA MTU in bytes of the ports that serve a peer now. It is 0 if there are none,
// or if they differ.
func (f *Fabric) MTUTo(peer Peer) int {
	choice, err := f.ports.Choose(peer.dest())
	if err != nil {
		return 0
	}
	mtu := choice.Best[0].Status().State.Port.ActiveMTU
	for _, p := range choice.Best[1:] {
		if p.Status().State.Port.ActiveMTU != mtu {
			return 0
		}
	}
	return mtu.Bytes()
}

type portProbe struct {
	peer   Peer
	window Window
	nonce  []byte
	caller string
}

// from probes from one port. wanted bounds every wait before the posting.
func (p portProbe) from(ctx, wanted context.Context, port *clientport.Port[*device]) (Class, error) {
	d, err := port.Current()
	status := port.Status()
	if err = errors.Join(err, status.Err); err != nil {
		return Class{}, clientport.DownBecause(err)
	}
	source, err := d.f.ports.Router.Source(status.State, p.peer.dest())
	if err != nil {
		return Class{}, fmt.Errorf("%w: %w", ErrUnreachable, err)
	}
	o, err := d.lease(ctx, wanted, Spec{Peer: p.peer, Window: p.window, Began: time.Now()})
	if err != nil {
		return Class{}, err
	}
	defer func() { _ = o.Close() }() // its stream is not used
	turn, err := d.probeTurns.Acquire(wanted, p.caller, 1)
	if err != nil {
		return Class{}, errPreempted
	}
	defer turn.Release()
	deadline, _ := wanted.Deadline()
	in, err := d.takeInitiator(wanted, deadline)
	if err != nil {
		return Class{}, d.downOr(err)
	}
	if err = p.exchange(o, in); err != nil {
		return Class{}, o.recycle(in, err)
	}
	d.free <- in
	return status.State.ClassOf(source), nil
}

// exchange sends the empty WRITE, and then reads the nonce.
func (p portProbe) exchange(o *Order, in *initiator) error {
	wrs := []verbs.DCWR{o.request(0, verbs.OpWrite, verbs.SGE{}, 0)}
	at := o.f.staging.probeOffset(in.index)
	back := o.f.staging.mem.Bytes()[at:][:len(p.nonce)]
	if len(back) > 0 {
		sge, err := o.on.mr.SGE(at, len(back))
		if err != nil {
			return err
		}
		clear(back)
		wrs[0].Unsignaled = true
		wrs = append(wrs, o.request(probeID, verbs.OpRead, sge, 0))
	}
	if err := in.dci.Post(wrs...); err != nil {
		return err
	}
	err := p.await(o, in)
	refused := errors.Is(err, verbs.StatusRemoteAccess) || errors.Is(err, verbs.StatusRemoteInvalid)
	if (refused && len(back) > 0) || (err == nil && !bytes.Equal(back, p.nonce)) {
		return portprobe.ErrOtherHost
	}
	return err
}

// await waits for the probe's one completion. A slice counts for at most maxCountedSlice, so that
// a pause of this process is not taken for silence.
func (p portProbe) await(o *Order, in *initiator) error {
	var done [1]verbs.Completion
	for waited := time.Duration(0); waited < portprobe.Patience; {
		began := time.Now()
		slice, cancel := context.WithTimeout(o.ctx, probeSlice)
		n, err := in.cq.Wait(slice, done[:])
		expired := slice.Err() != nil
		cancel()
		waited += min(time.Since(began), maxCountedSlice)
		switch {
		case n > 0:
			return o.on.port.ErrorOf(done[0])
		case o.ctx.Err() != nil:
			return clientport.DownBecause(context.Cause(o.ctx))
		case err != nil && !expired:
			return err
		case o.on.probeTurns.WantedFrom(p.caller):
			return errPreempted
		}
	}
	return portprobe.ErrNoAnswer
}

// recycle stops the initiator of a failed probe, and restarts it within the probe's turn. Left to
// the mender, stopped initiators could pile up until transfers had none.
func (o *Order) recycle(in *initiator, cause error) error {
	if !o.abort(in) {
		return o.quarantine(in, nil, cause)
	}
	if _, down := o.on.port.Link(); down == nil && in.mend() == nil {
		o.on.free <- in
	} else {
		o.on.broken <- in
	}
	if !errors.Is(cause, errPreempted) {
		o.on.handles.drop(o.spec.Peer) // the next probe may find another next hop
	}
	return cause
}
