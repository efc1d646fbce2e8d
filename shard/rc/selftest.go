package rc

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"objstore/internal/verbs"
	"objstore/shard/dc"
	"objstore/shard/internal/clientport"
)

var errTestOver = errors.New("the self-test is over")

// selfTestFunc tests a port whose link is up.
type selfTestFunc func(context.Context, *opened) error

// loopbackTest moves bytes to and from a queue pair on the device's own port, through the code that serves clients.
func loopbackTest(lib *verbs.Library) selfTestFunc {
	return func(ctx context.Context, o *opened) error {
		if err := o.f.ports.Enter(); err != nil {
			return err
		}
		defer o.f.ports.Leave()
		return o.port.Loopback.Run(lib, o.port.Name.Device, func() error { return o.exchangeWithSelf(ctx) })
	}
}

func (o *opened) exchangeWithSelf(ctx context.Context) error {
	client, state := &o.port.Loopback, o.port.Status().State
	qp, err := client.PD.CreateQP(verbs.QPConfig{SendCQ: client.CQ, RecvCQ: client.CQ, SendWR: 1, RecvWR: 1, SendSGE: 1})
	if err != nil {
		return err
	}
	client.Own(qp)
	self := state.Self()
	c, err := o.connect(Side{GID: self.GID, LID: self.LID, QPN: qp.Num(), MTU: state.Port.ActiveMTU, RdAtomic: 1}, nil)
	if err != nil {
		return err
	}
	defer c.Retire(errTestOver)
	if err := o.startResponder(qp, state, c.local); err != nil {
		return err
	}
	window := dc.Window{Addr: client.MR.Addr(0), Size: clientport.TestBytes, Key: client.MR.RKey()}
	if err := client.Exchange(func() (io.ReadWriteCloser, error) { return c.Begin(ctx, window, time.Now()) }); err != nil {
		return err
	}
	return awaitByteCount(ctx, client.CQ)
}

// startResponder connects the client's queue pair to the server's, and posts the receive that the last WRITE consumes.
func (o *opened) startResponder(qp *verbs.QP, state clientport.State, server Side) error {
	cfg := &o.f.cfg
	if err := qp.Init(verbs.InitAttr{Port: o.port.Name.Number, PKeyIndex: state.PKeyIndex, Access: clientport.RemoteAccess}); err != nil {
		return err
	}
	if err := qp.RTR(verbs.RTRAttr{Path: state.Path(state.GIDs[0], server.dest(), cfg.HopLimit), MTU: server.MTU, DestQPN: server.QPN,
		RecvPSN: server.PSN, MaxDestRdAtomic: server.RdAtomic, MinRNRTimer: minRNRTimer}); err != nil {
		return err
	}
	if err := qp.RTS(verbs.RTSAttr{Timeout: cfg.Timeout}); err != nil {
		return err
	}
	_, err := qp.PostRecv(verbs.RecvWR{})
	return err
}

// awaitByteCount checks the immediate data by which a client learns that a GET is complete.
func awaitByteCount(ctx context.Context, cq *verbs.CQ) error {
	ctx, cancel := context.WithTimeout(ctx, dc.PostWindow)
	defer cancel()
	var done [1]verbs.Completion
	_, err := cq.Wait(ctx, done[:])
	if err == nil {
		err = done[0].Err()
	}
	if err != nil {
		return fmt.Errorf("receiving the WRITE's byte count: %w", err)
	}
	if done[0].Imm != clientport.TestBytes {
		return fmt.Errorf("the WRITE's immediate data is %d, expected %d", done[0].Imm, clientport.TestBytes)
	}
	return nil
}
