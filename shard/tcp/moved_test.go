package tcp_test

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/shardtest"
	"objstore/shard/tcp"
)

//test:race-soak
func TestMovedCellsPassTheSuite(t *testing.T) {
	t.Parallel()
	movedSuite(t, nil, nil)
}

//test:race-soak
func TestMovedCellsPassTheSuiteInPlaintext(t *testing.T) {
	t.Parallel()
	shardtest.Run(t, func(t *testing.T) shardtest.Subject { return movedSubject(t, true, nil) })
}

func TestMovedCellsPassTheSuiteWhenEveryFourthTransferFails(t *testing.T) {
	t.Parallel()
	movedSuite(t, func() shardtest.MoveFault {
		var n atomic.Int64
		return func(_ context.Context, pull bool, _ uint64, arrived []byte) error {
			switch i := n.Add(1); {
			case i%8 == 3:
				return shard.Unmoved("test", shard.ReasonTransport, "injected")
			case i%8 == 7 && pull:
				arrived[len(arrived)-1] ^= 1 // a checksum tells
			}
			return nil
		}
	}, nil)
}

func movedSuite(t *testing.T, fault func() shardtest.MoveFault, only []string) {
	shardtest.Run(t, func(t *testing.T) shardtest.Subject {
		var f shardtest.MoveFault
		if fault != nil {
			f = fault()
		}
		return movedSubject(t, false, f)
	}, only...)
}

func movedSubject(t *testing.T, plain bool, f shardtest.MoveFault) shardtest.Subject {
	m := shardtest.NewMem(3)
	mover := shardtest.NewMemory()
	mover.SetFault(f)
	// A cancelled read of a hung drive keeps its buffer until the client closes the connection.
	n := start(t, m, options{plain: plain, mover: mover, client: tcp.Config{LeaveTimeout: time.Second}})
	s := shardtest.MemSubject(m, 3)
	s.Lasting = true // the suites run in parallel, so only TestMain can look for leaked goroutines
	s.Endpoint, s.Pools = n.ep, []*shard.Pool{n.pool, n.offers}
	return s
}

// tally counts what travelled by what, and the reasons.
type tally struct {
	sync.Mutex
	bytes   map[string]int
	reasons map[shard.Reason]int
}

func newTally() *tally { return &tally{bytes: map[string]int{}, reasons: map[shard.Reason]int{}} }

func (c *tally) count(transport string, n int, _ time.Duration) {
	c.Lock()
	defer c.Unlock()
	c.bytes[transport] += n
}

func (c *tally) reason(_ ident.Node, r shard.Reason) {
	c.Lock()
	defer c.Unlock()
	c.reasons[r]++
}

func (c *tally) take() (map[string]int, map[shard.Reason]int) {
	c.Lock()
	defer c.Unlock()
	b, r := c.bytes, c.reasons
	c.bytes, c.reasons = map[string]int{}, map[shard.Reason]int{}
	return b, r
}

func randomSpec(rng *rand.Rand, length uint64) (shard.Spec, []byte, []uint32) {
	s := shard.Spec{Ref: shard.Ref{Drive: 3, Incarnation: 1, Epoch: 1, Index: 1}, K: 2, M: 2, CellSize: 64 << 10, Length: length, BodyLen: length, Attempt: 1}
	for i := range s.Blob {
		s.Blob[i] = byte(rng.Uint32())
	}
	data := testrand.Bytes(int(length), s.Blob)
	return s, data, shard.AppendCRCs(nil, s.Blob, s.Index, 0, data)
}

func putShard(ctx context.Context, ep shard.Endpoint, s shard.Spec, data []byte, crcs []uint32) error {
	pool := shard.NewPool(64 << 20)
	defer pool.Close()
	w, err := ep.Create(ctx, s)
	if err != nil {
		return err
	}
	for at := 0; at < len(data); at += 1 << 20 {
		n := min(1<<20, len(data)-at)
		b, err := pool.Get(ctx, n)
		if err != nil {
			return err
		}
		copy(b.B, data[at:])
		first := at / shard.BlockSize
		err = w.Append(ctx, b, b.B, crcs[first:first+shard.Blocks(uint64(n))])
		b.Release()
		if err != nil {
			w.Abort(err)
			return err
		}
	}
	if _, err = w.Commit(ctx); err != nil {
		w.Abort(err)
	}
	return err
}

func TestEveryByteIsCountedAsItTravelledAndEachShardFallsBackOnce(t *testing.T) {
	mover, counts := shardtest.NewMemory(), newTally()
	o := options{mover: mover}
	o.client.Fallback = counts.reason
	n := start(t, shardtest.NewMem(3), o)
	ep := shard.Counted(n.ep, "rdma", counts.count)
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 1))
	const length = 6<<20 + 4096
	for _, c := range []struct {
		name                     string
		fault                    shardtest.MoveFault
		rdmaPut, rdmaGet         int
		putReasons, getReasons   int
		putReasonIs, getReasonIs shard.Reason
	}{
		{name: "nothing fails", rdmaPut: length, rdmaGet: length},
		{name: "no offer", fault: func(_ context.Context, pull bool, _ uint64, _ []byte) error {
			if !pull {
				return shard.Unmoved("test", shard.ReasonCircuit, "injected")
			}
			return nil
		}, putReasons: 1, getReasons: 1, putReasonIs: shard.ReasonCircuit, getReasonIs: shard.ReasonCircuit},
		{name: "no pull", fault: func(_ context.Context, pull bool, _ uint64, _ []byte) error {
			if pull {
				return shard.Unmoved("test", shard.ReasonStalled, "injected")
			}
			return nil
		}, putReasons: 1, getReasons: 1, putReasonIs: shard.ReasonStalled, getReasonIs: shard.ReasonStalled},
	} {
		mover.SetFault(c.fault)
		s, data, crcs := randomSpec(rng, length)
		if err := putShard(within(t, patience), ep, s, data, crcs); err != nil {
			t.Fatalf("%s: write: %v", c.name, err)
		}
		b, r := counts.take()
		if b["rdma"] != c.rdmaPut || b["tcp"] != length-c.rdmaPut || r[c.putReasonIs] != c.putReasons || len(r) > 1 {
			t.Errorf("%s: written %v with fallbacks %v", c.name, b, r)
		}
		dst := make([]byte, length)
		got, err := ep.Read(within(t, patience), shard.ReadRequest{Ref: s.Ref, Length: length}, nil, dst)
		if err != nil || !bytes.Equal(dst, data) || fmt.Sprint(got) != fmt.Sprint(crcs) {
			t.Fatalf("%s: read wrong (error %v)", c.name, err)
		}
		b, r = counts.take()
		if b["rdma"] != c.rdmaGet || b["tcp"] != length-c.rdmaGet || r[c.getReasonIs] != c.getReasons || len(r) > 1 {
			t.Errorf("%s: read %v with fallbacks %v", c.name, b, r)
		}
	}
}

func TestInRequireModeAShardThatIsNotMovedFails(t *testing.T) {
	for _, where := range []string{"offer", "pull"} {
		mover := shardtest.NewMemory()
		o := options{mover: mover}
		o.client.Require = true
		m := shardtest.NewMem(3)
		n := start(t, m, o)
		rng := rand.New(rand.NewPCG(1, 1))
		s, data, crcs := randomSpec(rng, 3<<20)
		if err := putShard(within(t, patience), n.ep, s, data, crcs); err != nil {
			t.Fatal(err)
		}
		mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
			if pull == (where == "pull") {
				return shard.Unmoved("test", shard.ReasonTransport, "injected")
			}
			return nil
		})
		_, err := n.ep.Read(within(t, patience), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, make([]byte, s.Length))
		if !oerr.Is(err, oerr.Unavailable) || shard.ReasonOf(err) != shard.ReasonTransport {
			t.Errorf("failing %s: read: %v", where, err)
		}
		block := shard.ReadRequest{Ref: s.Ref, Length: shard.BlockSize}
		batch := []*shard.BatchRead{{ReadRequest: block, Dst: make([]byte, block.Length)}, {ReadRequest: block, Dst: make([]byte, block.Length)}}
		if n.ep.ReadBatch(within(t, patience), batch); !oerr.Is(batch[0].Err, oerr.Unavailable) {
			t.Errorf("failing %s: batch: %v", where, batch[0].Err)
		}
		s2, data, crcs := randomSpec(rng, 3<<20)
		if err := putShard(within(t, patience), n.ep, s2, data, crcs); !oerr.Is(err, oerr.Unavailable) || shard.ReasonOf(err) != shard.ReasonTransport {
			t.Errorf("failing %s: write: %v", where, err)
		}
		if m.Shards() != 1 {
			t.Errorf("failing %s: %d shards are stored, expected 1", where, m.Shards())
		}
		mover.SetFault(nil)
		if _, err := n.ep.Read(within(t, patience), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, make([]byte, s.Length)); err != nil {
			t.Errorf("read afterwards: %v", err)
		}
	}
}

// A writer that gives up while a pull runs must not get its memory back before the pull has ended; and a pull that ends
// costs nobody else's connection (nothing is abandoned).
func TestGivingUpWaitsForPullsInFlightAndAbandonsNothing(t *testing.T) {
	mover := shardtest.NewMemory()
	n := start(t, shardtest.NewMem(3), options{mover: mover})
	rng := rand.New(rand.NewPCG(1, 1))
	stored, storedData, crcs := randomSpec(rng, 4<<20)
	if err := putShard(within(t, patience), n.ep, stored, storedData, crcs); err != nil {
		t.Fatal(err)
	}
	n.client.WaitForWord(patience)
	release, running := make(chan struct{}), make(chan uint64, 16)
	mover.SetFault(func(_ context.Context, pull bool, number uint64, _ []byte) error {
		if pull {
			running <- number
			<-release // a device does not care about contexts
		}
		return nil
	})
	ctx, cancel := context.WithCancel(t.Context())
	s, data, crcs := randomSpec(rng, 4<<20)
	wrote, read := make(chan error, 1), make(chan error, 1)
	pool := shard.NewPool(16 << 20)
	defer pool.Close()
	b, err := pool.Get(ctx, 4<<20)
	if err != nil {
		t.Fatal(err)
	}
	copy(b.B, data)
	go func() {
		w, err := n.ep.Create(ctx, s)
		if err == nil {
			if err = w.Append(ctx, b, b.B, crcs); err == nil {
				_, err = w.Commit(ctx)
			}
			w.Abort(err)
		}
		b.Release()
		wrote <- err
	}()
	<-running
	cancel()
	if err := <-wrote; !oerr.Is(err, oerr.Canceled) {
		t.Errorf("write: %v", err)
	}
	if pool.InUse() == 0 {
		t.Error("the memory is back while the other side reads it")
	}
	_, written, _ := mover.Moved()
	ctx, cancel = context.WithCancel(t.Context())
	dst := make([]byte, stored.Length)
	go func() {
		_, err := n.ep.Read(ctx, shard.ReadRequest{Ref: stored.Ref, Length: stored.Length}, nil, dst)
		read <- err
	}()
	for <-running <= uint64(written) { // the pulls of the writes' offers
	}
	cancel()
	select {
	case err := <-read:
		close(release)
		t.Fatalf("a read returned (%v) while its destination is written to", err)
	case <-time.After(50 * time.Millisecond):
	}
	close(release)
	// If every pull had started before the cancellation, all the data arrives and the read succeeds.
	if err := <-read; err == nil && !bytes.Equal(dst, storedData) {
		t.Error("the read succeeded with wrong data")
	} else if err != nil && !oerr.Is(err, oerr.Canceled) {
		t.Errorf("read: %v", err)
	}
	testwait.Until(t, "all memory is back", func() bool { return pool.InUse()+n.pool.InUse()+n.offers.InUse() == 0 && mover.Open() == 0 })
	if _, _, abandoned := mover.Moved(); abandoned != 0 {
		t.Errorf("%d offers were abandoned, expected none: both sides could speak", abandoned)
	}
}

func TestABrokenConnectionAbandonsWhatIsOffered(t *testing.T) {
	mover := shardtest.NewMemory()
	n := start(t, shardtest.NewMem(3), options{mover: mover})
	running := make(chan struct{}, 16)
	release := make(chan struct{})
	mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
		if pull {
			running <- struct{}{}
			<-release
		}
		return nil
	})
	rng := rand.New(rand.NewPCG(1, 1))
	s, data, crcs := randomSpec(rng, 2<<20)
	wrote := make(chan error, 1)
	go func() { wrote <- putShard(t.Context(), n.ep, s, data, crcs) }()
	<-running
	n.client.Close()
	if err := <-wrote; !oerr.Is(err, oerr.Unavailable) {
		t.Errorf("write on a cut connection: %v", err)
	}
	close(release)
	testwait.Until(t, "the offers have ended", func() bool { return mover.Open() == 0 })
	if _, _, abandoned := mover.Moved(); abandoned == 0 {
		t.Error("an offer on a cut connection was withdrawn, not abandoned")
	}
}

// A client that stops in the middle of reads holds the memory that is offered to it; others are served all the same.
func TestClientsThatNeverReportDoNotStopOthersFromReading(t *testing.T) {
	mover, counts := shardtest.NewMemory(), newTally()
	o := options{mover: mover, pool: 4 << 20}
	o.client.Fallback = counts.reason
	n := start(t, shardtest.NewMem(3), o)
	rng := rand.New(rand.NewPCG(1, 1))
	s, data, crcs := randomSpec(rng, 2<<20)
	if err := putShard(within(t, patience), n.ep, s, data, crcs); err != nil {
		t.Fatal(err)
	}
	release, stuck := make(chan struct{}), make(chan struct{}, 16)
	mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
		if pull {
			stuck <- struct{}{}
			<-release
		}
		return nil
	})
	done := make(chan error, 2)
	for range 2 {
		go func() {
			_, err := n.ep.Read(t.Context(), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, make([]byte, s.Length))
			done <- err
		}()
	}
	for range 4 {
		<-stuck
	}
	mover.SetFault(nil)
	dst := make([]byte, s.Length)
	if _, err := n.ep.Read(within(t, patience), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, dst); err != nil || !bytes.Equal(dst, data) {
		t.Errorf("a read beside clients that are stuck: %v", err)
	}
	if _, r := counts.take(); r[shard.ReasonPermit] != 1 {
		t.Errorf("fallbacks %v, expected one for lack of memory", r)
	}
	close(release)
	for range 2 {
		if err := <-done; err != nil {
			t.Errorf("a read that was stuck: %v", err)
		}
	}
}
