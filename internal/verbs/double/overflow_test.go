package double

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"objstore/internal/verbs"
)

// overflow fills a paused send queue until a post is refused, then checks that exactly the accepted requests ran.
// Request n writes byte n.
func overflow(t *testing.T, from, to *side, post func(id uint64, local verbs.SGE, remote verbs.Remote) error) {
	t.Helper()
	inject(t, "pause any 0 -1")
	from.mem.Bytes()[0] = 1
	accepted := 0
	for ; ; accepted++ {
		err := post(uint64(accepted), must(from.mr.SGE(0, 1))(t), must(to.mr.Remote(accepted, 1))(t))
		if errors.Is(err, verbs.ErrQueueFull) {
			break
		}
		check(t, err)
	}
	inject(t)
	for i, c := range from.wait(t, accepted) {
		if c.ID != uint64(i) || c.Err() != nil {
			t.Errorf("completion %d: %+v", i, c)
		}
	}
	if got, want := to.mem.Bytes()[:accepted+1], append(bytes.Repeat([]byte{1}, accepted), 0); accepted == 0 || !bytes.Equal(got, want) {
		t.Errorf("%d accepted requests wrote %v", accepted, got)
	}
}

func TestARefusedDCPostChangesNothing(t *testing.T) {
	a, b := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
	dct := b.target(t, remoteAll)
	dci := a.initiator(t)
	ah := a.handle(t, b)
	overflow(t, a, b, func(id uint64, local verbs.SGE, remote verbs.Remote) error {
		return dci.Post(verbs.DCWR{ID: id, Op: verbs.OpWrite, Local: local, Remote: remote, AH: ah, Target: dct.Num(), Key: testKey})
	})
}

func TestARefusedRCPostChangesNothing(t *testing.T) {
	a, b := rocePair(t, "mlx5_0", "mlx5_1")
	overflow(t, a.side, b.side, a.postWrite)
}

func TestADCSendQueueGetsAllItsRoomBack(t *testing.T) {
	a, b := open(t, "mlx5_0", remoteAll), open(t, "mlx5_1", remoteAll)
	dct := b.target(t, remoteAll)
	dci := a.initiator(t)
	ah := a.handle(t, b)
	wr := verbs.DCWR{ID: 77, Op: verbs.OpWrite, Local: must(a.mr.SGE(0, 1))(t), Remote: must(b.mr.Remote(0, 1))(t),
		AH: ah, Target: dct.Num(), Key: testKey, Unsignaled: true}
	full := slices.Repeat([]verbs.DCWR{wr}, 16)
	full[15].Unsignaled = false

	if err := dci.Post(append(full, wr)...); !errors.Is(err, verbs.ErrQueueFull) {
		t.Fatalf("a batch longer than the queue: %v", err)
	}
	for range 3 { // one completion frees the unsignaled requests before it, though all have the same ID
		check(t, dci.Post(full...))
		if c := a.wait(t, 1)[0]; c.ID != 77 || c.Err() != nil {
			t.Fatalf("%+v", c)
		}
	}
	check(t, dci.Post(full...), dci.Reset())
	if err := dci.Post(wr); err == nil || errors.Is(err, verbs.ErrQueueFull) {
		t.Fatalf("a post in RESET: %v", err)
	}
	check(t, dci.Start(a.attr()), dci.Post(full...))
	a.expectStatus(t, verbs.StatusSuccess)
}
