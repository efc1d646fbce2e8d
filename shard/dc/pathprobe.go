package dc

import (
	"context"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/internal/clientport"
)

// maxPathProbes bounds the initiators of one port that test failed paths.
const maxPathProbes = 4

// probePathIfDue tests, in the background, a port that a request avoids. The request's target is
// likely to be alive, so its answer or silence says something about the path.
func (f *Fabric) probePathIfDue(p *clientport.Port[*device], s Spec) {
	d, err := p.Current()
	if err != nil {
		return
	}
	select {
	case d.probes <- struct{}{}:
	default:
		return
	}
	probe := func(ctx context.Context) {
		defer func() { <-d.probes }()
		d.probePath(ctx, Spec{Peer: s.Peer, Window: s.Window, Began: time.Now(), Budget: PostWindow})
	}
	if !f.ports.Health.ClaimRetry(p.PathTo(s.Peer.dest()), 0) || !f.ports.GoCheck(probe) {
		<-d.probes
	}
}

// probePath sends a WRITE of no bytes. The target acknowledges it without checking the key or
// touching memory (IBTA C9-88), so the probe may outlast the request that started it.
func (d *device) probePath(ctx context.Context, s Spec) {
	wait, cancel := context.WithTimeout(ctx, resolveWait)
	defer cancel()
	d.handles.drop(s.Peer) // a cached failure must not decide the test
	o, err := d.lease(ctx, wait, s)
	if err != nil {
		if clientport.Unresolved(err) {
			d.f.ports.Health.Failed(d.port.PathTo(s.Peer.dest()), s.Peer.Target, s.Began)
		}
		return
	}
	postBy := s.Began.Add(s.Budget)
	_ = o.inTurn(o.ctx, postBy, func() error { return o.writeNothing(o.ctx, postBy) }) // inTurn records the result
	_ = o.Close()                                                                      // its stream was not used
}

// Probe tests whether the peer answers, with a WRITE of no bytes. It touches no memory.
func (f *Fabric) Probe(ctx context.Context, s Spec) error {
	_, err := f.place(ctx, s, func(ctx context.Context, o *Order, postBy time.Time) error {
		return o.inTurn(ctx, postBy, func() error { return o.writeNothing(ctx, postBy) })
	})
	return err
}

func (o *Order) writeNothing(ctx context.Context, postBy time.Time) error {
	in, err := o.borrowInitiator(ctx, postBy)
	if err != nil {
		return err
	}
	if err = o.run(ctx, in, o.request(0, verbs.OpWrite, verbs.SGE{}, 0)); err == nil {
		o.on.free <- in
		return nil
	}
	if !o.abort(in) {
		return o.quarantine(in, nil, err)
	}
	o.on.broken <- in
	o.on.handles.drop(o.spec.Peer) // the next probe may find another next hop
	return err
}
