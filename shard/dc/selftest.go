package dc

import (
	"context"
	"errors"
	"io"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/internal/clientport"
)

// testIfDue runs the self-test if the link is up and the port has not passed yet.
func (r *rail) testIfDue(d *device) {
	if r.linkUp() {
		r.gate.Run(r.fabric.selfTests, clientport.Name(r.cfg), d.selfTest)
	}
}

// selfTest moves bytes to and from a DC target on the device's own port, through the code that serves clients.
func (d *device) selfTest(ctx context.Context) error {
	r, f, client := d.rail, d.rail.fabric, &d.rail.loopback
	return client.Run(f.lib, r.cfg.Device, func() error {
		state := r.candidate().State
		target, err := f.direct.CreateDCT(client.PD, verbs.DCTConfig{CQ: client.CQ, Access: clientport.RemoteAccess, Key: f.cfg.Key,
			Path: state.Path(state.GIDs[0], clientport.Dest{}, f.cfg.HopLimit), PKey: state.PKeyIndex, MTU: state.Port.ActiveMTU})
		if err != nil {
			return err
		}
		client.Own(target)
		self := state.Self()
		peer := Peer{GID: self.GID, LID: self.LID, Global: self.Global, Target: target.Num(), selfTest: true}
		defer d.handles.drop(peer) // a cached failure must not decide the next test
		window := Window{Addr: client.MR.Addr(0), Size: clientport.TestBytes, Key: client.MR.RKey()}
		err = client.Exchange(func() (io.ReadWriteCloser, error) {
			return d.leaseUntested(ctx, Spec{Peer: peer, Window: window, Began: time.Now()})
		})
		if errors.Is(err, ErrDown) { // it quotes the previous test's result, so the text would grow with each retry
			return errors.New("no DC initiator became ready in time")
		}
		return err
	})
}

// leaseUntested is Fabric.Lease on a device that is not in service yet. The device cannot be given up meanwhile, because
// the goroutine that would do so runs the test.
func (d *device) leaseUntested(ctx context.Context, s Spec) (*Order, error) {
	r, f := d.rail, d.rail.fabric
	f.mu.Lock()
	if f.mu.closed {
		f.mu.Unlock()
		return nil, ErrDown
	}
	f.orders.Add(1)
	f.mu.Unlock()
	r.mu.Lock()
	d.users++
	r.mu.Unlock()
	wait, cancel := context.WithTimeout(ctx, PostWindow)
	defer cancel()
	o, err := d.lease(ctx, wait, s)
	if err != nil {
		d.leave()
		f.orders.Done()
	}
	return o, err
}
