package wire_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

// awaitClock waits for a new reading of a peer's clock that is within a minute of want.
func (m *meshNode) awaitClock(t *testing.T, peer ident.Node, want time.Time) {
	t.Helper()
	m.clocks.Delete(peer)
	testwait.Until(t, fmt.Sprintf("node %d shows %v", peer, want), func() bool {
		nowMS, ok := m.clocks.Load(peer)
		return ok && time.UnixMilli(nowMS.(int64)).Sub(want).Abs() < time.Minute
	})
}

func TestProbesReadClocksAlsoThroughARelay(t *testing.T) {
	mesh := newMesh(t, 3)
	var asked atomic.Bool
	mesh[2].server.Handle(wire.MethodClock, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		asked.Store(true)
		return nil, nil
	})
	mesh[1].awaitClock(t, 2, time.Now())
	mesh[1].cables[2].fault.Store(silent)
	mesh[1].await(t, 2, wire.PathRelayed, 3)
	mesh[1].awaitClock(t, 2, time.Now())
	if asked.Load() {
		t.Error("a node whose reports have a clock was asked for it")
	}
}

// Node 2 answers and asks as release 0.6 does.
func TestClocksPassToAndFromTheLastRelease(t *testing.T) {
	mesh := newMesh(t, 2)
	wrong := time.Now().Add(time.Hour)
	mesh[2].server.Handle(wire.MethodClock, wire.RoleNode, func(context.Context, wire.Peer, []byte) ([]byte, error) {
		return binary.LittleEndian.AppendUint64(nil, uint64(wrong.UnixMilli())), nil
	})
	mesh[2].server.Handle(wire.MethodPing, wire.RoleNode, func(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
		return append([]byte{1}, req[1:]...), nil
	})
	mesh[1].awaitClock(t, 2, wrong)

	before := time.Now().UnixMilli()
	reply, err := mesh[2].client.Call(within(t, patience), 1, wire.MethodClock, nil)
	if err != nil || len(reply) != 8 || int64(binary.LittleEndian.Uint64(reply)) < before {
		t.Errorf("the clock is % x: %v", reply, err)
	}
}
