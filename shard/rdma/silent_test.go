package rdma

import (
	"context"
	"strings"
	"testing"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/shard"
)

// firstPath returns the path on the first rail of a node that has one peer.
func firstPath(n *testNode) PathStats { return n.fabric.Paths()[0] }

func TestASilentRailIsAvoidedNamedAndTriedAgain(t *testing.T) {
	counts := newTally()
	h, a, b := twoRails(t, testOptions{fallback: counts.reason})
	h.setFault(func(from, _ string, _ uint32) (verbs.Status, bool) {
		if strings.HasSuffix(from, "d0") {
			return verbs.StatusRetryExceeded, true
		}
		return verbs.StatusSuccess, true
	})
	check(t, roundTrip(t, a, 4<<20))
	for _, n := range []*testNode{a, b} {
		testwait.Until(t, "both nodes say what is wrong with the rail", func() bool {
			p := firstPath(n)
			return p.State != "ready" && p.Why != ""
		})
	}
	offers := func() uint64 { return a.fabric.Rails()[0].Offers + b.fabric.Rails()[0].Offers }
	before := offers()
	counts.take()
	check(t, roundTrip(t, a, 4<<20))
	if n, got := offers()-before, counts.take(); n != 0 || got != "rdma 0 tcp 0" {
		t.Errorf("%d offers on the silent rail, and the fallbacks %q; want none", n, got)
	}
	h.setFault(nil)
	waitConnections(t, a, b, bothRails)
	check(t, roundTrip(t, a, 4<<20))
	if offers() == before {
		t.Error("the rail carries nothing after it has healed")
	}
}

// pullOffer makes an offer of one block, and returns a function that pulls it.
func pullOffer(ctx context.Context, t *testing.T, from, to *testNode) func() error {
	t.Helper()
	src, dst := testBuffer(t, from), testBuffer(t, to)
	o, err := from.fabric.Offer(within(t, patience), to.id, src, src.B)
	check(t, err)
	t.Cleanup(o.Withdraw)
	return func() error { return to.fabric.Pull(ctx, from.id, o.Descriptor(), dst.B) }
}

func TestACancelledPullIsNotALackOfPermits(t *testing.T) {
	_, a, b, _ := doublePairOf(t, newDouble(), testOptions{})
	agreed(t, a, b)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := pullOffer(ctx, t, a, b)(); shard.ReasonOf(err) != shard.ReasonEnded {
		t.Errorf("%v, want the reason %s", err, shard.ReasonEnded)
	}
}

func TestAPullThatWaitsForItsPeerHoldsNoPermitOfTheRail(t *testing.T) {
	_, a, b, _ := doublePairOf(t, newDouble(), testOptions{})
	agreed(t, a, b)
	e, work := b.fabric.paths(a.id)[0].current(), int64(b.fabric.cfg.work())
	check(t, e.credits.Acquire(within(t, patience), work)) // as if the queue pairs were full
	defer e.credits.Release(work)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	check(t, e.o.bytes.Acquire(ctx, b.fabric.cfg.Inflight))
	defer e.o.bytes.Release(b.fabric.cfg.Inflight)
	// Both are taken, so the error names the one that the pull asks for first.
	if err := pullOffer(ctx, t, a, b)(); shard.ReasonOf(err) != shard.ReasonPermit || !strings.Contains(err.Error(), "towards node") {
		t.Errorf("%v, want to have waited for the peer's queue pairs", err)
	}
}
