package rdma

import (
	"bytes"
	"context"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/verbs"
	"objstore/internal/wire"
	"objstore/shard"
)

const hostile = ident.Node(9)

// hostileRig is two good nodes that carry shards all the time, and a third member of the cluster that keeps no rule.
type hostileRig struct {
	c      *testCluster
	a, b   *testNode // b is attacked
	h      *rawPeer
	counts *tally
	moved  atomic.Int64 // shards that went both ways
	stop   func()
	gen    uint64 // of the good connection
}

func newHostileRig(t *testing.T) *hostileRig {
	t.Helper()
	lib := library(t)
	counts := newTally()
	a, b, _ := deviceNodesOf(t, lib, testOptions{fallback: counts.reason})
	r := &hostileRig{c: a.cluster, a: a, b: b, counts: counts}
	agreed(t, a, b)
	r.gen = b.fabric.Paths()[0].Generation
	r.h = newRawPeer(t, r.c, lib, hostile, b.id)
	b.fabric.SetPeers([]ident.Node{a.id, b.id, hostile})
	r.work(t)
	return r
}

// work carries shards of 2 MiB from a to b and back until the test ends.
func (r *hostileRig) work(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	ep := r.a.shards.Moved(r.b.id)
	go func() {
		defer close(done)
		for seed := byte(0); ctx.Err() == nil; seed++ {
			s, data, crcs := testShard(seed, 2<<20)
			op, end := context.WithTimeout(context.Background(), time.Minute)
			err := put(op, r.a, ep, s, data, crcs)
			if err == nil {
				err = getShard(op, r.a, ep, s, data)
			}
			if err == nil {
				err = ep.Delete(op, []shard.Ref{s.Ref})[0]
			}
			end()
			if err != nil {
				t.Errorf("a good node's shard: %v", err)
				return
			}
			r.moved.Add(1)
		}
	}()
	r.stop = func() { cancel(); <-done }
	t.Cleanup(r.stop)
}

// undisturbed ends the work and judges it.
func (r *hostileRig) undisturbed(t *testing.T) {
	t.Helper()
	before := r.moved.Load()
	testwait.Until(t, "good shards are carried to the end", func() bool { return r.moved.Load() >= before+2 || t.Failed() })
	r.stop()
	if got := r.counts.take(); got != "rdma 0 tcp 0" {
		t.Errorf("shards of good nodes fell back: %s", got)
	}
	for _, p := range r.b.fabric.Paths() {
		if p.Node == r.a.id && (p.Generation != r.gen || p.State != "ready") {
			t.Errorf("the good nodes' connection is %s, of generation %d; before %d", p.State, p.Generation, r.gen)
		}
	}
	t.Logf("%d good shards went both ways meanwhile", r.moved.Load())
}

// offered is 1 MiB that b offers to the hostile node, with bytes that are known.
func (r *hostileRig) offered(t *testing.T) (buf *shard.Buf, d descriptor) {
	t.Helper()
	buf, err := r.b.offering.Get(within(t, patience), 1<<20)
	check(t, err)
	t.Cleanup(buf.Release)
	for i := range buf.B {
		buf.B[i] = byte(i % 251)
	}
	o, err := r.b.fabric.Offer(within(t, patience), hostile, buf, buf.B)
	check(t, err)
	t.Cleanup(o.Withdraw)
	d, err = parseDescriptor(o.Descriptor())
	check(t, err)
	return buf, d
}

func TestDeviceRefusesWhatAHostileNodePosts(t *testing.T) {
	r := newHostileRig(t)
	h := r.h
	h.connect(t)
	buf, d := r.offered(t)
	p := d.pieces[0]
	at, _ := r.b.fabric.mem.offset(buf.B)
	slab := at / slabSize
	first := r.b.slabs()[slab].Addr(0)
	foreign := r.a.slabs()[slab]
	before := r.b.fabric.Rails()[0].Stopped
	if got := h.do(t, verbs.OpRead, int(p.length), verbs.Remote{Addr: p.addr, Key: p.key}); got != verbs.StatusSuccess || !bytes.Equal(h.own.Bytes()[:p.length], buf.B[:p.length]) {
		t.Fatalf("reading what was offered: %v", got)
	}
	access := []verbs.Status{verbs.StatusRemoteAccess}
	refused := append(access, verbs.StatusRemoteInvalid, verbs.StatusRemoteOperation)
	cases := []struct {
		name   string
		op     verbs.Opcode
		n      int
		remote verbs.Remote
		want   []verbs.Status
	}{
		{"a WRITE into what was offered", verbs.OpWrite, 4096, verbs.Remote{Addr: p.addr, Key: p.key}, refused},
		{"a WRITE with immediate data", verbs.OpWriteImm, 4096, verbs.Remote{Addr: p.addr, Key: p.key}, append(refused, verbs.StatusRNRRetryExceeded)},
		{"a WRITE with a key that nobody has", verbs.OpWrite, 64, verbs.Remote{Addr: p.addr, Key: 0xfffffff0}, refused},
		{"a SEND", verbs.OpSend, 64, verbs.Remote{}, append(refused, verbs.StatusRNRRetryExceeded)},
		{"a READ with a key that nobody has", verbs.OpRead, 64, verbs.Remote{Addr: p.addr, Key: 0xfffffff0}, access},
		{"a READ with its own key", verbs.OpRead, 64, verbs.Remote{Addr: p.addr, Key: h.own.RKey()}, access},
		{"a READ of another node's slab with that one's key", verbs.OpRead, 4096, verbs.Remote{Addr: foreign.Addr(0), Key: foreign.RKey()}, access},
		{"a READ at another node's address with the key that was offered", verbs.OpRead, 4096, verbs.Remote{Addr: foreign.Addr(0), Key: p.key}, access},
		{"a READ one byte past the slab", verbs.OpRead, 4097, verbs.Remote{Addr: first + slabSize - 4096, Key: p.key}, access},
		{"a READ that begins before the slab", verbs.OpRead, 4096, verbs.Remote{Addr: first - 64, Key: p.key}, access},
		{"a READ of the next slab with the key of this one", verbs.OpRead, 4096, verbs.Remote{Addr: first + slabSize, Key: p.key}, access},
		{"a READ longer than the slab", verbs.OpRead, slabSize + 4096, verbs.Remote{Addr: first, Key: p.key}, access},
		{"a READ at the end of all addresses", verbs.OpRead, 4096, verbs.Remote{Addr: ^uint64(0) - 64, Key: p.key}, access},
	}
	want := bytes.Clone(buf.B)
	stopped := uint64(0) // queue pairs: a message that nobody receives stops none
	for _, c := range cases {
		got := h.do(t, c.op, c.n, c.remote)
		if !slices.Contains(c.want, got) {
			t.Errorf("%s ended with %v, expected one of %v", c.name, got, c.want)
		}
		if got != verbs.StatusRNRRetryExceeded {
			stopped++
		}
		if !bytes.Equal(buf.B, want) {
			t.Fatalf("%s wrote to this node's memory", c.name)
		}
		if own := h.own.Bytes()[:c.n]; c.op == verbs.OpRead && slices.ContainsFunc(own, func(x byte) bool { return x != rawPoison }) && c.remote.Addr != first {
			t.Errorf("%s brought bytes", c.name)
		}
	}
	h.hangUp(t)
	r.b.fabric.SetPeers([]ident.Node{r.a.id, r.b.id})
	testwait.Until(t, "what was refused is counted", func() bool { return r.b.fabric.Rails()[0].Stopped-before >= stopped })
	testwait.Until(t, "only the good connection's queue pairs are left", func() bool { return r.b.fabric.Rails()[0].QueuePairs == queuePairs })
	r.undisturbed(t)
}

func TestDeviceRefusesWhatAHostileNodeOffers(t *testing.T) {
	r := newHostileRig(t)
	h, b := r.h, r.b
	dst, err := b.receive.Get(within(t, patience), 1<<20)
	check(t, err)
	defer dst.Release()
	// The offer is of the first 1 MiB of its own region, and then changed.
	pull := func(change func(*descriptor)) shard.Reason {
		t.Helper()
		if h.used == len(h.qps) || !connectedTo(b, h) {
			h.hangUp(t)
			h.connect(t)
		}
		d := descriptor{gen: h.gen, count: 1, pieces: [maxPieces]piece{{h.own.Addr(0), 1 << 20, h.own.RKey()}}}
		if change != nil {
			change(&d)
		}
		return shard.ReasonOf(b.fabric.Pull(within(t, patience), hostile, d.append(nil), dst.B))
	}
	for i := range h.own.Bytes()[:1<<20] {
		h.own.Bytes()[i] = byte(i % 241)
	}
	if got := pull(nil); got != shard.ReasonNone || !bytes.Equal(dst.B, h.own.Bytes()[:1<<20]) {
		t.Fatalf("a good offer: %s", got)
	}
	theirs := r.a.slabs()[1]
	mine := b.slabs()[1]
	for _, c := range []struct {
		name   string
		change func(*descriptor)
		want   shard.Reason
	}{
		{"more bytes than were asked for", func(d *descriptor) { d.pieces[0].length++ }, shard.ReasonDescriptor},
		{"fewer", func(d *descriptor) { d.pieces[0].length-- }, shard.ReasonDescriptor},
		{"a connection that is none", func(d *descriptor) { d.gen += 7 }, shard.ReasonGeneration},
		{"a key that nobody has", func(d *descriptor) { d.pieces[0].key = 0xfffffff0 }, shard.ReasonAccess},
		{"a key of who reads", func(d *descriptor) { d.pieces[0].addr, d.pieces[0].key = mine.Addr(0), mine.RKey() }, shard.ReasonAccess},
		{"a key of a third node", func(d *descriptor) { d.pieces[0].addr, d.pieces[0].key = theirs.Addr(0), theirs.RKey() }, shard.ReasonAccess},
		{"bytes past its region", func(d *descriptor) { d.pieces[0].addr += uint64(h.own.Len()) - 4096 }, shard.ReasonAccess},
	} {
		if got := pull(c.change); got != c.want {
			t.Errorf("an offer of %s: %s, expected %s", c.name, got, c.want)
		}
	}
	// It hangs up in the middle: nothing answers any more, and the memory comes back in bounded time.
	h.connect(t)
	began := time.Now()
	done := make(chan shard.Reason, 1)
	go func() { done <- pull(nil) }()
	h.resetAll(t)
	if got := <-done; got != shard.ReasonNone && got != shard.ReasonTransport && got != shard.ReasonStalled && got != shard.ReasonGeneration {
		t.Errorf("a peer that hangs up: %s", got)
	}
	if took := time.Since(began); took > 30*time.Second {
		t.Errorf("it took %v until the memory was back", took)
	}
	// The caller gives up while nothing answers: the pull returns when nothing is posted any more.
	h.connect(t)
	h.resetAll(t)
	ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
	defer cancel()
	d := descriptor{gen: h.gen, count: 1, pieces: [maxPieces]piece{{h.own.Addr(0), 1 << 20, h.own.RKey()}}}
	if err := b.fabric.Pull(ctx, hostile, d.append(nil), dst.B); err == nil {
		t.Error("a pull from queue pairs that were reset succeeded")
	}
	clear(dst.B)
	for i := range h.own.Bytes()[:1<<20] { // what comes late would be seen
		h.own.Bytes()[i] = 0xaa
	}
	h.hangUp(t)
	b.fabric.SetPeers([]ident.Node{r.a.id, b.id})
	testwait.Until(t, "only the good connection's queue pairs are left", func() bool { return b.fabric.Rails()[0].QueuePairs == queuePairs })
	if slices.ContainsFunc(dst.B, func(x byte) bool { return x != 0 }) {
		t.Error("bytes came after the pull had returned")
	}
	r.undisturbed(t)
	if n := b.fabric.Rails()[0].InflightBytes; n != 0 {
		t.Errorf("%d bytes are in flight at the end", n)
	}
}

// connectedTo says whether b has h's present connection.
func connectedTo(b *testNode, h *rawPeer) bool {
	for _, p := range b.fabric.Paths() {
		if p.Node == hostile && p.State == "ready" && p.Generation == h.gen {
			return true
		}
	}
	return false
}

// resetAll makes every queue pair deaf, as a process that was killed has them.
func (h *rawPeer) resetAll(t testing.TB) {
	for _, q := range h.qps {
		check(t, q.Reset())
	}
}

func TestDeviceRefusesHellosThatNoCorrectNodeSends(t *testing.T) {
	r := newHostileRig(t)
	h, b := r.h, r.b
	h.connect(t)
	buf, d := r.offered(t)
	again := bytes.Clone(h.said)
	older := func(x hello) []byte { x.gen--; return x.append(nil) }(h.mine)
	refused := b.fabric.RefusedHellos()
	bad := [][]byte{nil, again[:40], append(bytes.Clone(again), 0), again, older}
	for _, change := range []func(*hello){
		func(x *hello) { x.mtu = 9 }, func(x *hello) { x.gid = verbs.GID{} }, func(x *hello) { x.chunk = 4096 }, func(x *hello) { x.chunk = 1 << 31 },
		func(x *hello) { x.qps[1].num = 0 }, func(x *hello) { x.responder = 0 }, func(x *hello) { x.start = ident.ID{} }, func(x *hello) { x.probeAddr = 0 },
	} {
		x := h.mine
		x.gen += 100
		change(&x)
		bad = append(bad, x.append(nil))
	}
	for i, raw := range bad {
		if _, err := h.call(t, wire.MethodRDMAHello, raw); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("hello %d of those that are wrong: %v", i, err)
		}
	}
	readies := [][]byte{nil, ready{0, h.gen}.append(nil), ready{0, h.gen + 50}.append(nil), ready{0, r.gen}.append(nil)}
	for i, raw := range readies {
		if _, err := h.call(t, wire.MethodRDMAReady, raw); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("ready %d of those that are wrong: %v", i, err)
		}
	}
	if got, want := b.fabric.RefusedHellos()-refused, uint64(len(bad)+len(readies)); got != want {
		t.Errorf("%d were counted as refused, expected %d", got, want)
	}
	// All of that has not cost the connection that there was.
	p := d.pieces[0]
	if got := h.do(t, verbs.OpRead, 4096, verbs.Remote{Addr: p.addr, Key: p.key}); got != verbs.StatusSuccess || !bytes.Equal(h.own.Bytes()[:4096], buf.B[:4096]) {
		t.Errorf("reading what was offered, after it all: %v", got)
	}
	// A page that is not the one of the hello: it leads elsewhere, and is never ready.
	check(t, h.hello(t, func(x *hello) { x.start = ident.New() }))
	h.join(t)
	if err := h.ready(t); err == nil {
		t.Error("a node whose page is not its own was taken as ready")
	}
	// Hello after hello, with nothing behind them.
	h.start = ident.New()
	copy(h.page.Bytes(), probePage(h.start))
	for range 8 {
		check(t, h.hello(t, nil))
	}
	h.connect(t)
	h.hangUp(t)
	b.fabric.SetPeers([]ident.Node{r.a.id, b.id})
	testwait.Until(t, "only the good connection's queue pairs are left", func() bool { return b.fabric.Rails()[0].QueuePairs == queuePairs })
	if _, err := h.call(t, wire.MethodRDMAHello, again); err == nil {
		t.Error("a node that left the cluster was answered")
	}
	r.undisturbed(t)
}

// TestDeviceHelloWithTheQueuePairsOfAnother makes the attacked node speak to a third node's queue pairs. It says nothing that
// fits there, and what the third node carries stays right.
func TestDeviceHelloWithTheQueuePairsOfAnotherHarmsNobody(t *testing.T) {
	r := newHostileRig(t)
	h := r.h
	pa := r.a.fabric.paths(r.b.id)[0]
	pa.mu.Lock()
	theirs := pa.mu.ready.mine.qps
	pa.mu.Unlock()
	check(t, h.hello(t, func(x *hello) {
		for i := range x.qps {
			x.qps[i].num = theirs[i].num
		}
	}))
	if err := h.ready(t); err == nil {
		t.Error("a node with another's queue pairs was taken as ready")
	}
	h.hangUp(t)
	r.b.fabric.SetPeers([]ident.Node{r.a.id, r.b.id})
	before := r.moved.Load()
	testwait.Until(t, "good shards are carried to the end", func() bool { return r.moved.Load() >= before+2 || t.Failed() })
	r.stop()
	t.Logf("%d good shards went both ways, by %s", r.moved.Load(), r.counts.take())
}

func TestHellosThatNoCorrectNodeSendsAreRefused(t *testing.T) {
	d := newDouble()
	_, a, b, _ := doublePairOf(t, d, testOptions{})
	p := b.fabric.paths(1)[0]
	p.mu.Lock()
	e := p.mu.ready
	p.mu.Unlock()
	replay := e.peer // the hello that made the connection, or the reply to ours
	replay.gen = e.gen
	ctx := within(t, patience)
	was := b.fabric.Paths()[0].Generation
	bad := map[string][]byte{"nothing": nil, "short": replay.append(nil)[:50], "long": append(replay.append(nil), 0)}
	for name, change := range map[string]func(*hello){
		"MTU 0":           func(h *hello) { h.mtu = 0 },
		"no generation":   func(h *hello) { h.gen = 0 },
		"no GID":          func(h *hello) { h.gid = verbs.GID{} },
		"a wide QPN":      func(h *hello) { h.qps[3].num = 1 << 24 },
		"a wide PSN":      func(h *hello) { h.qps[0].psn = 1 << 24 },
		"no READs":        func(h *hello) { h.responder = 0 },
		"a huge chunk":    func(h *hello) { h.chunk = 1 << 30 },
		"a small chunk":   func(h *hello) { h.chunk = minChunk - 1 },
		"a rail too many": func(h *hello) { h.rail = 7 },
	} {
		h := replay
		change(&h)
		bad[name] = h.append(nil)
	}
	for name, raw := range bad {
		if _, err := a.rpc.Call(ctx, 2, wire.MethodRDMAHello, raw); err == nil {
			t.Errorf("hello with %s was taken", name)
		}
	}
	if e.mine.start != replay.start { // node 1 said hello: the very same one again
		p.mu.Lock()
		seen := p.mu.seen
		p.mu.Unlock()
		if seen == replay.gen {
			if _, err := a.rpc.Call(ctx, 2, wire.MethodRDMAHello, replay.append(nil)); !oerr.Is(err, oerr.InvalidArgument) {
				t.Errorf("a hello that was sent again: %v", err)
			}
		}
	}
	for name, raw := range map[string][]byte{"nothing": nil, "a generation that is not being made": ready{0, was + 99}.append(nil), "one that is ready already": ready{0, was}.append(nil)} {
		if _, err := a.rpc.Call(ctx, 2, wire.MethodRDMAReady, raw); !oerr.Is(err, oerr.InvalidArgument) {
			t.Errorf("ready with %s: %v", name, err)
		}
	}
	if now := b.fabric.Paths()[0]; now.Generation != was || now.State != "ready" {
		t.Errorf("the connection was disturbed: generation %d, %s; before %d", now.Generation, now.State, was)
	}
	if b.fabric.RefusedHellos() == 0 {
		t.Error("nothing was counted")
	}
}
