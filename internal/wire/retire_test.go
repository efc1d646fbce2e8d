package wire_test

import (
	"testing"

	"objstore/internal/test/testwait"
)

func TestRetiredConnectionsFinishTheirCallsAndClose(t *testing.T) {
	t.Parallel()
	mesh := newMesh(t, 2)
	n := mesh[1]
	release := holdCall(t, mesh)
	n.paths.RetireAll()
	n.client.CloseRetired()
	n.awaitEcho(t) // on a new connection, which does not count
	if open := n.paths.Retiring(); open != 1 {
		t.Errorf("%d connections are retiring, expected that of the running call", open)
	}
	if err := release(); err != nil {
		t.Error(err)
	}
	testwait.Until(t, "the old connection is closed", func() bool { return n.paths.Retiring() == 0 })

	n.paths.RetireAll() // no call comes by to notice this
	n.client.CloseRetired()
	testwait.Until(t, "the idle connection is closed", func() bool { return n.paths.Retiring() == 0 })
}
