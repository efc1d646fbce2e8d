package direct

import (
	"context"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/base/fair"
)

// withSlots returns a server that can only share slots. Of five, one client may hold four.
func withSlots(n int64) *Server { return &Server{shares: fair.NewWithFactor(n, shareFactor)} }

// take returns a lease of no slots if the wait ends in vain.
func (s *Server) take(t *testing.T, client, want int) *fair.Lease {
	lease, _ := s.takeSlots(t.Context(), strconv.Itoa(client), want, shareWait)
	return &lease
}

func TestALoneClientGetsNearlyAllSlotsAndLeavesRoom(t *testing.T) {
	for _, c := range []struct {
		slots, lone int64
		want        int
	}{{32, 28, 1}, {32, 28, 4}, {32, 28, 16}, {8, 7, 1}, {8, 7, 4}} { // the default and the least
		synctest.Test(t, func(t *testing.T) {
			s := withSlots(c.slots)
			if n := s.take(t, 1, c.want).Size(); n != int64(c.want) {
				t.Errorf("%+v: the first order got %d slots", c, n)
			}
			for s.take(t, 1, c.want).Size() > 0 {
			}
			began := time.Now()
			if held := s.shares.Used(); held != c.lone || s.take(t, 2, 1).Size() != 1 || time.Since(began) > 0 {
				t.Errorf("%+v: one client holds %d slots, or the next had to wait", c, held)
			}
		})
	}
}

func TestALargeOrderTakesAFewSlotsAtOnceIfNotAllAreFree(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := withSlots(32), time.Now()
		first, second := s.take(t, 1, 16), s.take(t, 1, 16)
		if first.Size() != 16 || second.Size() != 4 || time.Since(began) > 0 {
			t.Errorf("%d and %d slots after %v, expected 16 and 4 at once", first.Size(), second.Size(), time.Since(began))
		}
		first.Release()
		if n := s.take(t, 1, 16).Size(); n != 16 {
			t.Errorf("%d slots after the first order has ended, expected 16", n)
		}
	})
}

func TestAClientThatOrdersMuchLeavesOthersTheirShare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, mine := withSlots(5), make(chan error, 1)
		held, other := s.take(t, 1, 4), s.take(t, 2, 1)
		if s.take(t, 3, 1).Size() > 0 {
			t.Fatal("more than there is")
		}
		ctx, stop := context.WithCancel(t.Context())
		go func() {
			_, err := s.takeSlots(ctx, "1", 1, shareWait)
			mine <- err
		}()
		synctest.Wait()
		held.Shrink(3)
		synctest.Wait()
		if len(mine) > 0 {
			t.Fatal("the one that had three of five got the last")
		}
		third := s.take(t, 3, 1)
		if third.Size() != 1 {
			t.Fatal("another was refused")
		}
		stop()
		if <-mine == nil {
			t.Fatal("given to somebody who had left")
		}
		held.Release()
		other.Release()
		third.Release()
		if s.shares.Used() != 0 || s.shares.Waiting() != 0 {
			t.Errorf("%d slots are held, and %d orders wait", s.shares.Used(), s.shares.Waiting())
		}
	})
}

func TestAWaitingBatchGetsAllItsSlotsAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, got := withSlots(5), make(chan int64, 1)
		held := s.take(t, 1, 4)
		go func() { got <- s.take(t, 1, 4).Size() }()
		for free := range 4 {
			synctest.Wait()
			if len(got) > 0 {
				t.Fatalf("it began with %d free slots", free)
			}
			held.Shrink(held.Size() - 1)
		}
		if n := <-got; n != 4 {
			t.Errorf("%d slots, expected 4", n)
		}
	})
}

func TestSinglePlacementsDoNotOvertakeAWaitingBatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, got := withSlots(5), make(chan *fair.Lease, 3)
		held := s.take(t, 1, 1)
		for _, want := range []int{4, 1, 4} {
			go func() { got <- s.take(t, 1, want) }()
			synctest.Wait()
		}
		for _, want := range []int64{4, 1, 4} {
			held.Release()
			if held = <-got; held.Size() != want {
				t.Fatalf("the next waiter got %d slots, expected %d", held.Size(), want)
			}
		}
	})
}

func TestABatchThatFindsNoRoomTakesOneSlot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, began := withSlots(4), time.Now()
		if n := s.take(t, 1, 4).Size(); n != 1 || time.Since(began) > 0 {
			t.Errorf("more than a share: %d slots after %s", n, time.Since(began))
		}
		if n := s.take(t, 1, 3).Size(); n != 1 || time.Since(began) != shareWait/2 {
			t.Errorf("a share that is in use: %d slots after %s", n, time.Since(began))
		}
	})
}

func TestWaitersThatGiveUpLeaveTheQueue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := withSlots(5)
		s.take(t, 1, 1)
		for _, limit := range []time.Duration{2 * time.Millisecond, time.Millisecond} {
			ctx, cancel := context.WithCancel(t.Context())
			time.AfterFunc(limit, cancel)
			go func() { _, _ = s.takeSlots(ctx, "1", 4, shareWait) }()
			synctest.Wait()
		}
		began := time.Now()
		if n := s.take(t, 1, 1).Size(); n != 1 || time.Since(began) != 2*time.Millisecond {
			t.Fatalf("got %d slots after %s, expected 1 when the first waiter left", n, time.Since(began))
		}
		synctest.Wait()
		if s.shares.Used() != 2 {
			t.Errorf("%d slots are held, expected 2", s.shares.Used())
		}
	})
}
