package rdma

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/shard"
)

// A device that hangs may answer an error to every destroy for long.
func TestADeviceThatDestroysNothingIsReplacedAndKeepsOnlyWhatItMayTouch(t *testing.T) {
	const n = 1 << 20
	d, counts := newDouble(), newTally()
	var stuck atomic.Int64
	events := func(_ ident.Node, e Event) {
		if e.Kind == "stuck" {
			stuck.Add(1)
		}
	}
	_, a, b, _ := doublePairOf(t, d, testOptions{inflight: MinInflight, fallback: counts.reason, events: events}) // one pull takes all permits of a device
	src, err := a.offering.Get(t.Context(), n)
	check(t, err)
	defer src.Release()
	offer, err := a.fabric.Offer(t.Context(), 2, src, src.B)
	check(t, err)
	defer offer.Withdraw()
	dst, err := b.put.Get(t.Context(), n)
	check(t, err)
	defer dst.Release()
	abandoned, err := b.offering.Get(t.Context(), n)
	check(t, err)
	read, err := b.fabric.Offer(t.Context(), 1, abandoned, abandoned.B)
	check(t, err)
	var hits atomic.Int64
	d.setFault(func(from, _ string, n uint32) (verbs.Status, bool) {
		return verbs.StatusSuccess, !(from == "d2" && n == chunkSize && hits.Add(1) == 1)
	})
	pulled := make(chan error, 1)
	go func() { pulled <- b.fabric.Pull(within(t, time.Minute), 1, offer.Descriptor(), dst.B) }()
	testwait.Until(t, "a READ is posted that does not complete", func() bool { return hits.Load() > 0 })

	old := d.devices["d2"].breakDown(unix.EIO)
	t.Cleanup(old.mend)
	read.Abandon()
	abandoned.Release()
	d.devices["d2"].events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal}
	testwait.Until(t, "another device is open beside it", func() bool {
		s := b.fabric.Rails()[0]
		return s.Up && s.Reopened == 1 && s.Unclosed == 1
	})
	agreed(t, a, b)
	ep := shard.Counted(a.shards.Moved(2), "rdma", counts.count)
	testwait.Until(t, "RDMA carries whole shards both ways", func() bool { // the first may still meet the old generation
		counts.take()
		s, data, crcs := testShard(1, 4*n)
		check(t, put(within(t, patience), a, ep, s, data, crcs))
		check(t, getShard(within(t, patience), a, ep, s, data))
		return counts.take() == fmt.Sprintf("rdma %d tcp 0", 2*len(data))
	})
	testwait.Until(t, "only what the old device may touch is kept", func() bool { return b.offering.InUse() == n })
	if s := b.fabric.Rails()[0]; s.QuarantinedBytes != n || s.Unclosed != 1 {
		t.Errorf("%d bytes are in quarantine with %d devices, expected %d with one", s.QuarantinedBytes, s.Unclosed, n)
	}
	testwait.Until(t, "the READ is not waited for any more", func() bool { return b.fabric.Rails()[0].Undrained > 0 && stuck.Load() > 0 })
	select {
	case err := <-pulled:
		t.Errorf("a pull returned although its memory may still be written to: %v", err)
	default:
	}

	old.mend()
	testwait.Until(t, "the old device is closed, and its memory is back", func() bool {
		s := b.fabric.Rails()[0]
		return s.Unclosed == 0 && s.QuarantinedBytes == 0 && s.QueuePairs == queuePairs && b.offering.InUse() == 0
	})
	if err := <-pulled; err == nil {
		t.Error("a pull whose READ never completed succeeded")
	}
}

func TestCloseDoesNotWaitForADeviceThatDestroysNothing(t *testing.T) {
	d := newDouble()
	_, _, b, _ := doublePairOf(t, d, testOptions{})
	t.Cleanup(d.devices["d2"].breakDown(unix.EIO).hangUp)
	d.devices["d2"].events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal}
	testwait.Until(t, "the device is given up", func() bool { return !b.fabric.Rails()[0].Up })
	closed := make(chan error, 1)
	go func() { closed <- b.fabric.Close() }()
	select {
	case err := <-closed:
		if !errors.Is(err, unix.EIO) || !strings.Contains(err.Error(), "d2:1 could not be closed") {
			t.Errorf("closed with %v, expected that the device is left, and why", err)
		}
	case <-time.After(patience):
		t.Errorf("it did not end within %v", patience)
	}
}
