package store

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"objstore/internal/ident"
)

func TestAFailureIsNotLostToAConcurrentFenceOrLift(t *testing.T) {
	d := &drive{}
	s := &Store{}
	s.table.Store(&table{byID: map[ident.Drive]*drive{1: d}})
	var stop atomic.Bool
	var wg sync.WaitGroup
	defer wg.Wait()
	defer stop.Store(true)
	wg.Go(func() {
		byOperator := told{errors.New("fenced by the operator")}
		for !stop.Load() {
			d.fence(byOperator)
			_ = s.Unfence(1) // refused whenever the failure came first
		}
	})
	for round := range 200_000 {
		d.fenced.Store(nil)
		d.fence(syscall.EIO)
		if cause := d.fenceCause(); !errors.Is(cause, syscall.EIO) {
			t.Fatalf("round %d: the cause after an I/O error is %v", round, cause)
		}
	}
}
