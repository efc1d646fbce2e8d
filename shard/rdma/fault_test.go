package rdma

import (
	"bytes"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// tally counts bytes by transport and fallbacks by reason.
type tally struct {
	sync.Mutex
	bytes   map[string]int
	reasons map[shard.Reason]int
}

func newTally() *tally { return &tally{bytes: map[string]int{}, reasons: map[shard.Reason]int{}} }

func (c *tally) count(tr string, n int, _ time.Duration) {
	c.Lock()
	defer c.Unlock()
	c.bytes[tr] += n
}

func (c *tally) reason(_ ident.Node, r shard.Reason) {
	c.Lock()
	defer c.Unlock()
	c.reasons[r]++
}

func (c *tally) take() string {
	c.Lock()
	defer c.Unlock()
	s := fmt.Sprintf("rdma %d tcp %d", c.bytes["rdma"], c.bytes["tcp"])
	for _, r := range shard.Reasons() {
		if n := c.reasons[r]; n > 0 {
			s += fmt.Sprintf(" %s %d", r, n)
		}
	}
	c.bytes, c.reasons = map[string]int{}, map[shard.Reason]int{}
	return s
}

// put and get move a whole shard from and to registered memory, and check what arrives.
func put(ctx context.Context, n *testNode, ep shard.Endpoint, s shard.Spec, data []byte, crcs []uint32) error {
	buf, err := n.put.Get(ctx, len(data))
	if err != nil {
		return err
	}
	defer buf.Release()
	copy(buf.B, data)
	w, err := ep.Create(ctx, s)
	if err != nil {
		return err
	}
	if err = w.Append(ctx, buf, buf.B, crcs); err == nil {
		_, err = w.Commit(ctx)
	}
	if err != nil {
		w.Abort(err)
	}
	return err
}

func getShard(ctx context.Context, n *testNode, ep shard.Endpoint, s shard.Spec, data []byte) error {
	buf, err := n.put.Get(ctx, len(data))
	if err != nil {
		return err
	}
	defer buf.Release()
	clear(buf.B)
	crcs, err := ep.Read(ctx, shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, buf.B)
	if err == nil {
		err = shard.CheckBlocks(s.Blob, s.Index, 0, buf.B, crcs)
	}
	if err == nil && !bytes.Equal(buf.B, data) {
		err = fmt.Errorf("the bytes are not those that were written")
	}
	return err
}

// agreed waits until both sides have the same connection.
func agreed(t testing.TB, a, b *testNode) {
	t.Helper()
	testwait.Until(t, "both sides have the same connection", func() bool {
		x, y := a.fabric.Paths()[0], b.fabric.Paths()[0]
		return x.State == "ready" && y.State == "ready" && x.Generation == y.Generation
	})
}

// Whatever fails on the fabric, the shard arrives, the reason is counted once, and RDMA carries the next one by itself.
func TestAFailingFabricCostsTimeAndNeverData(t *testing.T) {
	const length = 4 << 20
	for _, c := range []struct {
		name  string
		fault func(hits *atomic.Int64) func(from, to string, n uint32) (verbs.Status, bool)
		want  shard.Reason
	}{
		{"retries are exceeded", func(hits *atomic.Int64) func(string, string, uint32) (verbs.Status, bool) {
			return func(_, _ string, n uint32) (verbs.Status, bool) {
				if n == chunkSize && hits.Add(1) == 3 {
					return verbs.StatusRetryExceeded, true
				}
				return verbs.StatusSuccess, true
			}
		}, shard.ReasonTransport},
		{"the other side refuses access", func(hits *atomic.Int64) func(string, string, uint32) (verbs.Status, bool) {
			return func(_, _ string, n uint32) (verbs.Status, bool) {
				if n == chunkSize && hits.Add(1) == 3 {
					return verbs.StatusRemoteAccess, true
				}
				return verbs.StatusSuccess, true
			}
		}, shard.ReasonAccess},
		{"a READ never completes", func(hits *atomic.Int64) func(string, string, uint32) (verbs.Status, bool) {
			return func(_, _ string, n uint32) (verbs.Status, bool) {
				return verbs.StatusSuccess, !(n == chunkSize && hits.Add(1) == 3)
			}
		}, shard.ReasonStalled},
	} {
		for _, op := range []string{"put", "get"} {
			t.Run(c.name+" during a "+op, func(t *testing.T) {
				d, counts := newDouble(), newTally()
				_, a, b, _ := doublePairOf(t, d, testOptions{fallback: counts.reason})
				ep := shard.Counted(a.shards.Moved(2), "rdma", counts.count)
				s, data, crcs := testShard(1, length)
				ctx := within(t, patience)
				var hits atomic.Int64
				if op == "get" {
					check(t, put(ctx, a, ep, s, data, crcs))
					counts.take()
				}
				d.setFault(c.fault(&hits))
				if op == "put" {
					check(t, put(ctx, a, ep, s, data, crcs))
				} else {
					check(t, getShard(ctx, a, ep, s, data))
				}
				first := counts.take()
				if !strings.Contains(first, c.want.String()+" 1") {
					t.Errorf("carried %s, expected one fallback for %s", first, c.want)
				}
				d.setFault(nil)
				agreed(t, a, b)
				want, got := fmt.Sprintf("rdma %d tcp 0", length), ""
				testwait.Until(t, "RDMA carries a whole shard again", func() bool { // the first may still meet the old generation
					check(t, getShard(ctx, a, ep, s, data))
					got = counts.take()
					return got == want
				})
			})
		}
	}
}

func TestARestartedNodeIsConnectedAgainAndOldDescriptorsAreRefused(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	buf, err := b.offering.Get(t.Context(), 1<<20)
	check(t, err)
	o, err := b.fabric.Offer(t.Context(), 1, buf, buf.B)
	check(t, err)
	before := b.fabric.Paths()[0].Generation
	b.fabric.paths(1)[0].drop(shard.ReasonEnded, nil) // as a restart: what it had is gone
	testwait.Until(t, "a new generation is ready on both sides", func() bool {
		x, y := a.fabric.Paths()[0], b.fabric.Paths()[0]
		return x.State == "ready" && y.State == "ready" && x.Generation == y.Generation && x.Generation != before
	})
	dst, err := a.put.Get(t.Context(), 1<<20)
	check(t, err)
	if err := a.fabric.Pull(within(t, patience), 2, o.Descriptor(), dst.B); shard.ReasonOf(err) != shard.ReasonGeneration {
		t.Errorf("pull of an offer of the connection before: %v", err)
	}
	o.Withdraw()
	buf.Release()
	dst.Release()
}

func TestAbandonedMemoryIsKeptUntilNobodyCanReadIt(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	stop := make(chan struct{})
	var reading atomic.Bool
	d.setFault(func(from, to string, n uint32) (verbs.Status, bool) {
		if n == chunkSize {
			reading.Store(true)
			<-stop
		}
		return verbs.StatusSuccess, true
	})
	buf, err := b.offering.Get(t.Context(), 1<<20)
	check(t, err)
	o, err := b.fabric.Offer(t.Context(), 1, buf, buf.B)
	check(t, err)
	dst, err := a.put.Get(t.Context(), 1<<20)
	check(t, err)
	pulled := make(chan error, 1)
	go func() { pulled <- a.fabric.Pull(within(t, patience), 2, o.Descriptor(), dst.B) }()
	testwait.Until(t, "the pull has begun", reading.Load)
	e := o.(*offer).e
	o.Abandon()
	buf.Release()
	select {
	case <-e.gone:
	case <-time.After(patience):
		t.Fatal("the endpoint of an abandoned offer lives on")
	}
	testwait.Until(t, "the memory is back", func() bool { return b.offering.InUse() == 0 })
	if q := b.fabric.Rails()[0].QuarantinedBytes; q != 0 {
		t.Errorf("%d bytes are in quarantine at the end", q)
	}
	close(stop)
	d.setFault(nil)
	<-pulled
	dst.Release()
}

// The pull's own memory must not come back before its completions are in, whatever the caller wants.
func TestAPullReturnsOnlyWhenNothingCanWriteToItsMemory(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	buf, err := b.offering.Get(t.Context(), 1<<20)
	check(t, err)
	o, err := b.fabric.Offer(t.Context(), 1, buf, buf.B)
	check(t, err)
	dst, err := a.put.Get(t.Context(), 1<<20)
	check(t, err)
	var posted atomic.Int64
	d.setFault(func(_, _ string, n uint32) (verbs.Status, bool) {
		if n == chunkSize {
			posted.Add(1)
			return verbs.StatusSuccess, false
		}
		return verbs.StatusSuccess, true
	})
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- a.fabric.Pull(ctx, 2, o.Descriptor(), dst.B) }()
	testwait.Until(t, "READs are posted", func() bool { return posted.Load() > 0 })
	e := a.fabric.paths(2)[0].mu.ready
	cancel()
	err = <-done
	if err == nil {
		t.Error("a pull whose READs never completed succeeded")
	}
	e.mu.Lock()
	left := e.mu.posted
	e.mu.Unlock()
	if left != 0 {
		t.Errorf("%d READs are posted after the pull has returned", left)
	}
	d.setFault(nil)
	o.Withdraw()
	buf.Release()
	dst.Release()
}

func TestInFlightBytesNeverExceedTheBudget(t *testing.T) {
	d := newDouble()
	o := testOptions{inflight: 4 << 20}
	for i := 1; i <= 4; i++ {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
		d.add(fmt.Sprintf("d%d", i), addr.String(), verbs.GIDFromAddr(addr))
	}
	o.lib = func(id ident.Node) opener { return d.only(fmt.Sprintf("d%d", id)) }
	c := newTestCluster(t)
	for id := ident.Node(1); id <= 4; id++ {
		c.start(t, id, shardtest.NewMem(3), o)
	}
	c.connect(t)
	var now, most atomic.Int64
	d.setFault(func(from, to string, n uint32) (verbs.Status, bool) {
		if from == "d1" {
			v := now.Add(int64(n))
			for m := most.Load(); v > m && !most.CompareAndSwap(m, v); m = most.Load() {
			}
			<-time.After(time.Millisecond)
			now.Add(-int64(n))
		}
		return verbs.StatusSuccess, true
	})
	r := reader{n: c.nodes[1]}
	for range 30 { // how much comes together is the scheduler's to say
		var wg sync.WaitGroup
		for id := ident.Node(2); id <= 4; id++ {
			for i := range 4 {
				wg.Go(func() { c.stream(t, r, id, byte(i), 5) })
			}
		}
		if wg.Wait(); r.n.fabric.Rails()[0].InflightMost >= 2<<20 {
			break
		}
	}
	s := c.nodes[1].fabric.Rails()[0]
	if most.Load() > 4<<20 || s.InflightMost > 4<<20 || s.InflightMost < 2<<20 || s.InflightBytes != 0 {
		t.Errorf("at most %d bytes were in flight (%d as counted, %d now), the budget is %d", most.Load(), s.InflightMost, s.InflightBytes, 4<<20)
	}
}

// A path on which nothing moves takes its share of the budget and no more, and who waits for a permit gets an answer
// while there is time for TCP.
func TestAPeerThatStandsStillLeavesTheBudgetToTheOthers(t *testing.T) {
	d := newDouble()
	o := testOptions{inflight: 2 << 20}
	for i := 1; i <= 3; i++ {
		addr := netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})
		d.add(fmt.Sprintf("d%d", i), addr.String(), verbs.GIDFromAddr(addr))
	}
	o.lib = func(id ident.Node) opener { return d.only(fmt.Sprintf("d%d", id)) }
	c := newTestCluster(t)
	for id := ident.Node(1); id <= 3; id++ {
		c.start(t, id, shardtest.NewMem(3), o)
	}
	c.connect(t)
	reader := c.nodes[1]
	reader.waitReady(t, 2)
	reader.waitReady(t, 3)
	pull := func(from ident.Node) error {
		src, err := c.nodes[from].offering.Get(t.Context(), 1<<20)
		check(t, err)
		defer src.Release()
		dst, err := reader.put.Get(t.Context(), 1<<20)
		check(t, err)
		defer dst.Release()
		of, err := c.nodes[from].fabric.Offer(t.Context(), 1, src, src.B)
		check(t, err)
		defer of.Withdraw()
		return reader.fabric.Pull(within(t, patience), from, of.Descriptor(), dst.B)
	}
	released := make(chan struct{})
	d.setFault(func(from, to string, n uint32) (verbs.Status, bool) {
		if to == "d2" {
			<-released
		}
		return verbs.StatusSuccess, true
	})
	ended := make(chan error, 3)
	for range cap(ended) {
		go func() { ended <- pull(2) }()
	}
	testwait.Until(t, "the slow path takes what it may", func() bool { return reader.fabric.Rails()[0].InflightBytes == 1<<20 })
	for range 3 {
		if err := pull(3); err != nil {
			t.Errorf("beside a path that stands still: %v", err)
		}
	}
	var why []shard.Reason
	for range 2 {
		why = append(why, shard.ReasonOf(<-ended))
	}
	close(released)
	// On a slow machine the one that has the path's share may be given up before the others, one of which gets it then.
	if why = append(why, shard.ReasonOf(<-ended)); !slices.Contains(why, shard.ReasonPermit) {
		t.Errorf("behind a path that stands still: %v, expected %s", why, shard.ReasonPermit)
	}
}

func TestWhatAHostileNodeOffersIsRefusedOrFailsAndHarmsNobodyElse(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	dst, err := a.put.Get(t.Context(), 1<<20)
	check(t, err)
	defer dst.Release()
	src, err := b.offering.Get(t.Context(), 1<<20)
	check(t, err)
	defer src.Release()
	good := func() []byte {
		agreed(t, a, b)
		of, err := b.fabric.Offer(t.Context(), 1, src, src.B)
		check(t, err)
		t.Cleanup(of.Withdraw)
		return append([]byte(nil), of.Descriptor()...)
	}
	change := func(f func(*descriptor)) []byte {
		x, err := parseDescriptor(good())
		check(t, err)
		f(&x)
		return x.append(nil)
	}
	mine := a.slabs()[0]
	for _, c := range []struct {
		name string
		desc []byte
		want shard.Reason
	}{
		{"nothing", nil, shard.ReasonDescriptor},
		{"another version", append([]byte{9}, good()[1:]...), shard.ReasonDescriptor},
		{"bytes left over", append(good(), 0), shard.ReasonDescriptor},
		{"no pieces", change(func(x *descriptor) { x.count = 0 }), shard.ReasonDescriptor},
		{"a length of 0", change(func(x *descriptor) { x.pieces[0].length = 0 }), shard.ReasonDescriptor},
		{"more bytes than wanted", change(func(x *descriptor) { x.pieces[0].length++ }), shard.ReasonDescriptor},
		{"fewer bytes than wanted", change(func(x *descriptor) { x.pieces[0].length-- }), shard.ReasonDescriptor},
		{"an address that wraps", change(func(x *descriptor) { x.pieces[0].addr = ^uint64(0) - 5 }), shard.ReasonDescriptor},
		{"another generation", change(func(x *descriptor) { x.gen++ }), shard.ReasonGeneration},
		{"a key that nobody has", change(func(x *descriptor) { x.pieces[0].key = 0xfffffff0 }), shard.ReasonAccess},
		{"a key of the puller itself", change(func(x *descriptor) { x.pieces[0].key = mine.RKey() }), shard.ReasonAccess},
		{"an address outside the grant", change(func(x *descriptor) { x.pieces[0].addr += slabSize }), shard.ReasonAccess},
	} {
		if c.want == shard.ReasonAccess { // the connection before is gone
			gen, err := parseDescriptor(good())
			check(t, err)
			x, err := parseDescriptor(c.desc)
			check(t, err)
			x.gen = gen.gen
			c.desc = x.append(nil)
		}
		if err := a.fabric.Pull(within(t, patience), 2, c.desc, dst.B); shard.ReasonOf(err) != c.want {
			t.Errorf("%s: %v, expected %s", c.name, err, c.want)
		}
		if c.want == shard.ReasonAccess { // the pull returns a moment before its connection is given up
			used, err := parseDescriptor(c.desc)
			check(t, err)
			testwait.Until(t, "the connection is another one", func() bool { return a.fabric.Paths()[0].Generation != used.gen })
		}
	}
	if err := a.fabric.Pull(within(t, patience), 2, good(), make([]byte, 1<<20)); shard.ReasonOf(err) != shard.ReasonUnregistered {
		t.Errorf("a pull into the Go heap: %v", err)
	}
	if err := a.fabric.Pull(within(t, patience), 2, good(), dst.B); err != nil {
		t.Errorf("a good offer afterwards: %v", err)
	}
	if s := a.fabric.Rails()[0].Stopped; s != 0 {
		t.Errorf("who reads counts %d queue pairs as stopped by the other side", s)
	}
	testwait.Until(t, "who was asked counts what its device refused", func() bool { return b.fabric.Rails()[0].Stopped >= 3 })
}

func TestWhenBothSidesSayHelloAtOnceOneConnectionComesOfIt(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	defer func() {
		if t.Failed() {
			t.Logf("%+v %+v", a.fabric.Paths(), b.fabric.Paths())
			for _, n := range []*testNode{a, b} {
				p := n.fabric.paths(3 - n.id)[0]
				p.mu.Lock()
				t.Logf("node %d: ready %v building %v dialing %d seen %d fails %d until %v why %v", n.id, p.mu.ready != nil, p.mu.building != nil, p.mu.dialing, p.mu.seen, p.mu.fails, time.Until(p.mu.until), p.mu.why)
				p.mu.Unlock()
			}
		}
	}()
	for range 20 {
		pa, pb := a.fabric.paths(2)[0], b.fabric.paths(1)[0]
		pa.drop(shard.ReasonEnded, nil)
		pb.drop(shard.ReasonEnded, nil)
		for _, p := range []*path{pa, pb} { // the pauses of a row of failures are another test's
			p.mu.Lock()
			p.mu.fails, p.mu.until = 0, time.Time{}
			p.mu.Unlock()
			p.wake()
		}
		began := time.Now()
		agreed(t, a, b)
		if took := time.Since(began); took >= readyTimeout {
			t.Errorf("they agreed after %v: one waited until a connection expired that the other did not have", took)
		}
	}
	testwait.Until(t, "only its queue pairs are left", func() bool {
		return a.fabric.Rails()[0].QueuePairs == queuePairs && b.fabric.Rails()[0].QueuePairs == queuePairs
	})
}

// A hello of its own, said while the other side's is answered, would leave the connection of that one to nobody until it expires.
func TestASideThatAnswersAHelloSaysNone(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	answering, goOn := make(chan struct{}), make(chan struct{})
	var once sync.Once
	d.mu.Lock()
	d.rtr = func(device string) {
		if device == "d1" {
			once.Do(func() { close(answering) })
			<-goOn
		}
	}
	d.mu.Unlock()
	b.fabric.paths(1)[0].drop(shard.ReasonEnded, nil) // as a restart
	select {
	case <-answering:
	case <-time.After(patience):
		t.Error("no hello was answered")
	}
	p := a.fabric.paths(2)[0]
	_, due := p.due()
	p.mu.Lock()
	if due || p.mu.dialing != 0 || p.mu.building != nil || p.mu.ready != nil {
		t.Errorf("hello due: %v, said: %d, building: %v, ready: %v; expected nothing but the answer", due, p.mu.dialing, p.mu.building != nil, p.mu.ready != nil)
	}
	p.mu.Unlock()
	close(goOn)
	agreed(t, a, b)
}

func TestALoweredMTUAMovedAddressAndALostPortAreFollowed(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	dev := d.devices["d2"]
	set := func(f func()) {
		d.mu.Lock()
		f()
		d.mu.Unlock()
		b.fabric.rails()[0].dev.Recheck()
	}
	both := func(mtu int) func() bool {
		return func() bool {
			x, y := a.fabric.Paths()[0], b.fabric.Paths()[0]
			return x.State == "ready" && y.State == "ready" && x.MTU == mtu && y.MTU == mtu
		}
	}
	set(func() { dev.mtu = 3 })
	testwait.Until(t, "the path has the lower MTU", both(1024))
	set(func() { dev.noGID = true })
	testwait.Until(t, "the rail is out of rotation", func() bool { return !b.fabric.Rails()[0].Up && b.fabric.Usable(1) != nil })
	if r := shard.ReasonOf(b.fabric.Usable(1)); r != shard.ReasonNoRail {
		t.Errorf("the reason is %s, expected %s", r, shard.ReasonNoRail)
	}
	set(func() { dev.noGID, dev.mtu = false, 5 })
	testwait.Until(t, "the path is back, with the whole MTU", both(4096))
	set(func() { dev.active = false })
	testwait.Until(t, "the rail is out of rotation", func() bool { return !b.fabric.Rails()[0].Up })
	set(func() { dev.active = true })
	testwait.Until(t, "the path is back", both(4096))
	dev.events <- verbs.AsyncEvent{Type: verbs.EventDeviceFatal}
	testwait.Until(t, "the device was opened again", func() bool { return b.fabric.Rails()[0].Reopened == 1 })
	testwait.Until(t, "the path is back", both(4096))
}

func TestACircuitOpensAfterFailuresInARowAndClosesAgain(t *testing.T) {
	d, counts := newDouble(), newTally()
	_, a, _, _ := doublePairOf(t, d, testOptions{fallback: counts.reason})
	d.setFault(func(_, _ string, n uint32) (verbs.Status, bool) { return verbs.StatusRetryExceeded, true })
	a.fabric.paths(2)[0].drop(shard.ReasonTransport, nil)
	testwait.Until(t, "the circuit is open", func() bool { return shard.ReasonOf(a.fabric.Usable(2)) == shard.ReasonCircuit })
	s, data, crcs := testShard(1, 2<<20)
	check(t, put(within(t, patience), a, a.shards.Moved(2), s, data, crcs))
	if got := counts.take(); !strings.Contains(got, "circuit_open 1") {
		t.Errorf("counted %s, expected circuit_open 1", got)
	}
	d.setFault(nil)
	a.waitReady(t, 2)
	if err := a.fabric.Usable(2); err != nil {
		t.Errorf("after the fault: %v", err)
	}
}

func TestSidesThatDisagreeOnTheConnectionAgreeAgain(t *testing.T) {
	d, counts := newDouble(), newTally()
	_, a, b, _ := doublePairOf(t, d, testOptions{fallback: counts.reason})
	p := b.fabric.paths(1)[0]
	p.mu.Lock()
	p.mu.ready.gen++ // as if a handshake had ended differently on either side
	p.mu.Unlock()
	s, data, crcs := testShard(1, 2<<20)
	check(t, put(within(t, patience), a, a.shards.Moved(2), s, data, crcs))
	testwait.Until(t, "offers are taken again", func() bool {
		counts.take()
		check(t, getShard(within(t, patience), a, a.shards.Moved(2), s, data))
		return counts.take() == "rdma 0 tcp 0"
	})
}
