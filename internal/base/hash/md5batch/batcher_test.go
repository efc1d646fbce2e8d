package md5batch

import (
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// smallNode returns a Batcher without spare cores, whatever machine runs the test.
func smallNode() *Batcher { return newBatcher(2) }

func newHashes(b *Batcher, n int) []*Hash {
	hs := make([]*Hash, n)
	for i := range hs {
		hs[i] = b.NewHash()
	}
	return hs
}

// timedWrite returns how long a write waited. Hashing takes no time in a synctest bubble.
func timedWrite(h *Hash) time.Duration {
	began := time.Now()
	h.WriteBuffers([][]byte{make([]byte, stepBytes)})
	return time.Since(began)
}

// The bubble also fails the test if a worker outlives the writes.
func TestConcurrentStreamsGetTheirOwnMD5(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	for _, b := range []func() *Batcher{smallNode, func() *Batcher { return newBatcher(16) }, func() *Batcher {
		b := New()
		b.kernel = nil
		return b
	}} {
		synctest.Test(t, func(t *testing.T) {
			var wg sync.WaitGroup
			for i, h := range newHashes(b(), 4*lanes) {
				wg.Go(func() {
					r := rand.New(rand.NewPCG(seed, uint64(i)))
					var all [][]byte
					for range r.IntN(12) {
						<-time.After([]time.Duration{0, 0, maxWait, activityPeriod}[r.IntN(4)])
						bufs := randomBuffers(r)
						h.WriteBuffers(bufs)
						h.Write([]byte{1})
						all = append(append(all, bufs...), []byte{1})
					}
					if i%2 == 0 {
						h.Close()
					}
					checkSum(t, h, all...)
				})
			}
			wg.Wait()
		})
	}
}

func TestWritesThatArriveApartShareOneStep(t *testing.T) {
	vector := needKernels(t)[0]
	synctest.Test(t, func(t *testing.T) {
		b, steps := smallNode(), 0
		b.kernel = func(s *state, p *[lanes][]byte, n int) {
			steps++
			vector(s, p, n)
		}
		hs := newHashes(b, 2*lanes)
		b.mu.active.noteWrites(lanes)
		var wg sync.WaitGroup
		for i, h := range hs[:lanes] {
			wg.Go(func() {
				<-time.After(maxWait - time.Duration(i))
				if waited := timedWrite(h); waited != time.Duration(i) {
					t.Errorf("stream %d waited %s, not until the last one came", i, waited)
				}
			})
		}
		wg.Wait()
		if steps != 1 {
			t.Errorf("%d vector steps", steps)
		}
	})
}

func TestTheWaitForStalledStreamsIsBounded(t *testing.T) {
	needKernels(t)
	for _, tc := range []struct {
		name          string
		streams, peak int
		idle, want    time.Duration
	}{
		{"few streams", fewStreams, lanes, maxWait, 0},
		{"the others never wrote", 100, 0, maxWait, 0},
		{"the others stalled long ago", 100, lanes, 2 * activityPeriod, 0},
		{"limited by hashing", 100, lanes, 0, 0},
		{"a fast stream", 100, lanes, time.Millisecond, time.Millisecond / slackDivisor},
		{"a slow stream", 100, lanes, activityPeriod, maxWait},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := smallNode()
			h := newHashes(b, tc.streams)[0]
			b.mu.active.noteWrites(tc.peak)
			<-time.After(tc.idle)
			if first, second := timedWrite(h), timedWrite(h); first != tc.want || second != 0 {
				t.Errorf("%s: waited %s and %s, want %s and 0s", tc.name, first, second, tc.want)
			}
		})
	}
}

func TestNobodyWaitsForClosedStreams(t *testing.T) {
	needKernels(t)
	synctest.Test(t, func(t *testing.T) {
		b := smallNode()
		hs := newHashes(b, lanes)
		b.mu.active.noteWrites(lanes)
		<-time.After(activityPeriod)
		waited := make(chan time.Duration)
		go func() { waited <- timedWrite(hs[0]) }()
		synctest.Wait()
		wasBusy := b.Busy()
		for _, h := range hs[1:] {
			h.Close()
			h.Close()
		}
		d := <-waited
		synctest.Wait()
		if d != 0 || !wasBusy || b.Busy() || b.mu.active.count() != 1 {
			t.Errorf("waited %s, was busy: %v, activity %+v", d, wasBusy, b.mu.active)
		}
	})
}

func TestEveryEightWritesGetAWorkerUpToTheLimit(t *testing.T) {
	vector := needKernels(t)[0]
	synctest.Test(t, func(t *testing.T) {
		b := smallNode()
		entered := make(chan struct{}, 4*lanes)
		release := make(chan struct{})
		b.kernel = func(s *state, p *[lanes][]byte, n int) {
			entered <- struct{}{}
			<-release
			vector(s, p, n)
		}
		b.maxWorkers = 3
		hs := newHashes(b, 4*lanes)
		b.mu.active.noteWrites(lanes)
		<-time.After(maxWait)
		for _, h := range hs {
			go timedWrite(h)
		}
		synctest.Wait()
		if len(entered) != 3 || b.mu.active.peakWrites() != len(hs) {
			t.Errorf("%d workers, activity %+v", len(entered), b.mu.active)
		}
		close(release)
	})
}

// heldDigest blocks a write that hashes alone until release is closed.
type heldDigest struct {
	digest
	release chan struct{}
}

func (d heldDigest) Write(p []byte) (int, error) {
	<-d.release
	return d.digest.Write(p)
}

// holdWrites starts a write on each stream. Those that hash alone end when release is called.
func holdWrites(hs []*Hash) (release func()) {
	released := make(chan struct{})
	for _, h := range hs {
		h.digest = heldDigest{h.digest, released}
		go timedWrite(h)
	}
	synctest.Wait()
	return func() {
		close(released)
		synctest.Wait()
	}
}

func TestOnlyWritesWithoutASpareCoreAreBatched(t *testing.T) {
	needKernels(t)
	for _, tc := range []struct {
		cores, streams, batched int
		busy                    bool
	}{
		{2, 4, 0, false},
		{2, 5, 5, false},
		{2, 8, 8, true},
		{16, 8, 2, false},
		{64, 5, 0, false},
		{64, 30, 0, false},
		{64, 37, 7, false},
		{64, 38, 8, true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := newBatcher(tc.cores)
			hs := newHashes(b, tc.streams)
			for range 2 { // the first round must return its cores
				release := holdWrites(hs)
				if b.mu.writes != tc.batched || b.Busy() != tc.busy {
					t.Errorf("%+v: %d writes are batched, busy: %v", tc, b.mu.writes, b.Busy())
				}
				release()
			}
		})
	}
}

func TestAQueuedWriteStopsWaitingWhenACoreBecomesSpare(t *testing.T) {
	needKernels(t)
	synctest.Test(t, func(t *testing.T) {
		b := newBatcher(64)
		hs := newHashes(b, b.spareCores+1)
		b.mu.active.noteWrites(lanes)
		<-time.After(maxWait)
		release := holdWrites(hs[1:])
		waited := make(chan time.Duration)
		go func() { waited <- timedWrite(hs[0]) }()
		<-time.After(time.Millisecond)
		release()
		if d := <-waited; d != time.Millisecond {
			t.Errorf("waited %s, want the 1ms for which all cores were taken", d)
		}
	})
}
