package wire_test

import (
	"context"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

type fetched struct {
	reply string
	done  chan struct{}
}

func (f *fetched) Receive(reply []byte) error {
	f.reply = string(reply)
	return nil
}
func (f *fetched) Done() { close(f.done) }

func TestAFetchOnADeadLinkIsRepeatedThroughARelay(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 3)
	mesh[2].server.Handle(wire.MethodShardRead, wire.RoleNode, func(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
		mesh[1].cables[2].fault.Store(silent)
		reply := wire.ReplyBuffer(ctx, len(req))
		copy(reply, req)
		return reply, nil
	})
	f := &fetched{done: make(chan struct{})}
	if err := mesh[1].client.Fetch(within(t, patience), 2, wire.MethodShardRead, []byte("cells"), f); err != nil || f.reply != "cells" {
		t.Errorf("got %q, %v", f.reply, err)
	}
	<-f.done
}

func TestAnAbandonedFetchEndsWhenItsPeerStaysSilent(t *testing.T) {
	t.Parallel()
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	p.server.Handle(wire.MethodShardRead, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		<-t.Context().Done()
		return nil, nil
	})
	testwait.Until(t, "a fetch was sent, and its connection closed", func() bool {
		f := &fetched{done: make(chan struct{})}
		err := p.client.Fetch(within(t, 50*time.Millisecond), 2, wire.MethodShardRead, nil, f)
		if !oerr.Is(err, oerr.DeadlineExceeded) || ident.CallCause(oerr.Message(err)) != "timed out" {
			t.Fatalf("got %v, want DeadlineExceeded with a plain cause", err)
		}
		<-f.done
		return p.client.Metrics().Ended[wire.ReasonStalled] == 1
	})
}
