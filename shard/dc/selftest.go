package dc

import (
	"context"
	"errors"
	"io"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/internal/clientport"
)

// SelfTest implements clientport.Device, with a DC target on the device's own port.
func (d *device) SelfTest(ctx context.Context) error {
	f, client := d.f, &d.port.Loopback
	return client.Run(f.lib, d.port.Name.Device, func() error {
		peer, err := f.openTarget(client, d.port.Status().State, f.cfg.Key)
		if err != nil {
			return err
		}
		peer.selfTest = true
		defer d.handles.drop(peer) // a cached failure must not decide the next test
		window := Window{Addr: client.MR.Addr(0), Size: clientport.TestBytes, Key: client.MR.RKey()}
		err = client.Exchange(func() (io.ReadWriteCloser, error) {
			wait, cancel := context.WithTimeout(ctx, PostWindow)
			defer cancel()
			return d.lease(ctx, wait, Spec{Peer: peer, Window: window, Began: time.Now()})
		})
		if errors.Is(err, ErrDown) { // it quotes the previous test's result, so the text would grow with each retry
			return errors.New("no DC initiator became ready in time")
		}
		return err
	})
}

// openTarget opens a DC target on an active port, until the loopback's run ends.
func (f *Fabric) openTarget(l *clientport.Loopback, state clientport.State, key uint64) (Peer, error) {
	target, err := f.direct.CreateDCT(l.PD, verbs.DCTConfig{CQ: l.CQ, Access: clientport.RemoteAccess, Key: key,
		Path: state.Path(state.GIDs[0], clientport.Dest{}, f.cfg.HopLimit), PKey: state.PKeyIndex, MTU: state.Port.ActiveMTU})
	if err != nil {
		return Peer{}, err
	}
	l.Own(target)
	self := state.Self()
	return Peer{GID: self.GID, LID: self.LID, Global: self.Global, Target: target.Num()}, nil
}
