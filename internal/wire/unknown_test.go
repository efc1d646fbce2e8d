package wire_test

import (
	"context"
	"testing"
	"time"

	"objstore/internal/oerr"
	"objstore/internal/wire"
)

func TestUnknownMethodDiffersFromAHandlersRefusal(t *testing.T) {
	p := newPair(t, wire.ServerConfig{}, wire.ClientConfig{})
	p.server.Handle(wire.MethodQuery, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		return nil, oerr.Errorf("test", oerr.NotImplemented, "this cluster cannot grow")
	})
	for method, want := range map[wire.Method]bool{wire.MethodAddresses: true, wire.MethodQuery: false, wire.MethodPing: false} {
		if _, err := p.client.Call(within(t, time.Minute), 2, method, nil); wire.UnknownMethod(err) != want {
			t.Errorf("method %d: UnknownMethod(%v) is not %v", method, err, want)
		}
	}
}
