package double

import (
	"fmt"
	"testing"
	"time"

	"objstore/internal/verbs"
)

// expectRead reads size bytes from a DC target of peer, with a new initiator.
func (s *side) expectRead(t *testing.T, peer *side, dct *verbs.DCT, size int, want verbs.Status) {
	t.Helper()
	check(t, s.initiator(t).Post(verbs.DCWR{Op: verbs.OpRead, Local: must(s.mr.SGE(0, size))(t),
		Remote: must(peer.mr.Remote(0, size))(t), AH: s.handle(t, peer), Target: dct.Num(), Key: testKey}))
	s.expectStatus(t, want)
}

func TestFirmwareRaisesASmallTimeout(t *testing.T) {
	a, b := rocePair(t, "connectx", "mlx5_0") // timeout 8 and one retry, nominally 2 ms
	a.expectWrite(t, b, verbs.StatusSuccess)
	inject(t, "blackhole any 0 -1 mlx5_0")
	start := time.Now()
	a.expectWrite(t, b, verbs.StatusRetryExceeded)
	if took, least := time.Since(start), (8192<<16)*time.Nanosecond; took < least {
		t.Errorf("gave up after %v, expected at least %v", took, least)
	}
}

func TestAPortReachesOnlyItsOwnFabric(t *testing.T) {
	for from, want := range map[string]verbs.Status{"far0": verbs.StatusSuccess, "ib0": verbs.StatusRetryExceeded} {
		a := &rcEnd{side: open(t, from, remoteAll), path: verbs.Path{Port: 1, DLID: 6}}
		b := &rcEnd{side: open(t, "far1", remoteAll), path: verbs.Path{Port: 1, DLID: 5}}
		connect(t, a, b)
		a.expectWrite(t, b, want)
	}
}

func TestASmallerMTUStopsTheLargePacketsOfOldTargets(t *testing.T) {
	a, b := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
	old := b.target(t, remoteAll)
	inject(t, "mtu any 1024 -1 mlx5_1")
	a.expectRead(t, b, old, 1024, verbs.StatusSuccess)
	a.expectRead(t, b, old, 1025, verbs.StatusRetryExceeded)

	b.mtu = must(b.dev.Port(1))(t).ActiveMTU
	open(t, "mlx5_2", remoteAll).expectRead(t, b, b.target(t, remoteAll), 8192, verbs.StatusSuccess)
	inject(t)
	a.expectRead(t, b, old, 8192, verbs.StatusSuccess)
}

func TestAMovedGIDWorksOnlyAtItsNewIndex(t *testing.T) {
	for _, shift := range []int{1, 2} {
		t.Run(fmt.Sprint(shift), func(t *testing.T) {
			a, b := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
			old := b.target(t, remoteAll)
			sender, receiver := rocePair(t, "mlx5_1", "mlx5_0")
			inject(t, fmt.Sprintf("gidshift any %d -1 mlx5_1", shift))
			b.expectEvent(t, verbs.EventGIDChange, 1)
			a.expectRead(t, b, old, 8, verbs.StatusRetryExceeded)
			sender.expectWrite(t, receiver, verbs.StatusRetryExceeded)

			moved := open(t, "mlx5_1", remoteAll)
			if moved.gid.Index != b.gid.Index+shift || moved.gid.GID != b.gid.GID {
				t.Fatalf("the GID %+v became %+v", b.gid, moved.gid)
			}
			a.expectRead(t, moved, moved.target(t, remoteAll), 8, verbs.StatusSuccess)
			moved.expectRead(t, a, a.target(t, remoteAll), 8, verbs.StatusSuccess)
		})
	}
}
