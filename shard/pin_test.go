package shard

import (
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/ident"
)

// pinNew pins a new buffer of n bytes and drops the caller's reference, as a reader that gave up
// does. It returns nil if the pin is refused.
func pinNew(t *testing.T, p *Pool, drive ident.Drive, n int) *Buf {
	t.Helper()
	b, err := p.Get(t.Context(), n)
	if err != nil {
		t.Error(err)
		return nil
	}
	defer b.Release()
	if !b.Pin(t.Context(), drive) {
		return nil
	}
	return b
}

func TestHungDrivesPinOnlyTheirShareOfAPool(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(8 << 20)
		defer p.Close()
		began := time.Now()
		if pinNew(t, p, 0, 4<<20) != nil {
			t.Fatal("pinned a buffer larger than a drive's share")
		}
		for drive, want := range []int64{2 << 20, 4 << 20, 4 << 20} {
			for range 5 {
				if b := pinNew(t, p, ident.Drive(drive), 1<<20); b != nil {
					defer b.Unpin(ident.Drive(drive))
				}
			}
			if got := p.InUse(); got != want {
				t.Fatalf("%d hung drives pin %d bytes, want %d", drive+1, got, want)
			}
		}
		if waited := time.Since(began); waited != 2*pinWait {
			t.Fatalf("waited %s, want one wait for each drive that filled its share", waited)
		}
	})
}

func TestAPinWaitsForTheDrivesEarlierReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(64 << 20)
		defer p.Close()
		p.LimitPins(2 << 20)
		first, next := pinNew(t, p, 1, 1<<20), make(chan *Buf, 1)
		go func() { next <- pinNew(t, p, 1, 1<<20) }()
		synctest.Wait()
		if len(next) > 0 {
			t.Fatal("the second pin did not wait")
		}
		first.Unpin(1)
		(<-next).Unpin(1)
		if p.InUse() != 0 {
			t.Fatalf("%d bytes are still in use", p.InUse())
		}
	})
}

func TestABufferIsChargedOncePerDriveAndOnceInTheTotal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(16 << 20)
		defer p.Close()
		b, drives := pinNew(t, p, 1, 4<<20), []ident.Drive{1, 1, 1, 2, 2, 3}
		for i, drive := range drives {
			if !b.Pin(t.Context(), drive) {
				t.Fatalf("pin %d, for drive %d, was refused", i, drive)
			}
		}
		if pinNew(t, p, 3, 4<<20) != nil {
			t.Fatal("a drive was not charged for a buffer that another had pinned first")
		}
		for _, drive := range drives {
			b.Unpin(drive)
		}
		if pinNew(t, p, 1, 4<<20) != nil || p.pins.mu.bytes != 4<<20 {
			t.Fatal("the charge ended before the last read")
		}
		b.Unpin(1)
		if p.pins.mu.bytes != 0 || p.InUse() != 0 {
			t.Fatalf("%d bytes are still pinned, and %d in use", p.pins.mu.bytes, p.InUse())
		}
	})
}

func TestReadsIntoOneBufferWaitForOneCharge(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := NewPool(16 << 20)
		defer p.Close()
		b, err := p.Get(t.Context(), 4<<20)
		if err != nil {
			t.Fatal(err)
		}
		defer b.Release()
		for _, answers := range []bool{false, true} {
			earlier, got := pinNew(t, p, 1, 4<<20), make(chan bool, 4)
			for range 4 {
				go func() { got <- b.Pin(t.Context(), 1) }()
			}
			synctest.Wait()
			if answers {
				earlier.Unpin(1)
			}
			for i := range 4 {
				if ok := <-got; ok != answers {
					t.Fatalf("pin %d reported %t, want %t", i, ok, answers)
				}
			}
			if !answers {
				earlier.Unpin(1)
			}
		}
		for range 4 {
			b.Unpin(1)
		}
	})
}
