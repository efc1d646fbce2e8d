package wire_test

import (
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/wire"
)

func TestOnlyTheLossOfLargePacketsIsBlamedOnTheMTU(t *testing.T) {
	mesh := newMesh(t, 3, 2) // the peer needs no support for it
	m := mesh[1]
	m.cables[2].fault.Store(largeLostUp)
	testwait.Until(t, "the MTU is blamed", func() bool { return m.paths.Path(2).LargeLost })
	m.cables[2].fault.Store(silent)
	testwait.Until(t, "a cut link is no wrong MTU", func() bool { return !m.paths.Path(2).LargeLost })
}

func TestANodeLearnsThatItsPeersCannotCallIt(t *testing.T) {
	mesh := newMesh(t, 3)
	m := mesh[1]
	mesh[2].cables[1].fault.Store(refusing)
	mesh[3].cables[1].fault.Store(refusing)
	testwait.Until(t, "both peers answer, but are severed", func() bool {
		return m.paths.Severed(2) && m.paths.Severed(3) && m.paths.Path(2).State == wire.PathDirect
	})
	mesh[3].cables[1].fault.Store(intact)
	testwait.Until(t, "one peer relays for the other", func() bool { return !m.paths.Severed(2) && !m.paths.Severed(3) })
}
