package fabric

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/internal/oerr"
)

// fakeLoad stands for queue pairs: it moves a fixed amount, and does to the fixture's counters what a fabric would.
type fakeLoad struct {
	reads   func() LoadResult // of the end that reads
	refused error             // of Open
	mu      sync.Mutex
	open    int
}

type fakeEnd struct {
	load   *fakeLoad
	spec   LoadSpec
	closed bool
	peer   []byte
}

func (l *fakeLoad) Open(_ context.Context, spec LoadSpec) (LoadEnd, error) {
	if l.refused != nil {
		return nil, l.refused
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.open++
	return &fakeEnd{load: l, spec: spec}, nil
}

func (e *fakeEnd) Describe() []byte { return fmt.Appendf(nil, "%d", e.spec.Seed) }

func (e *fakeEnd) Connect(_ context.Context, peer []byte) error {
	if e.peer = peer; !bytes.Equal(peer, e.Describe()) {
		return errors.New("the two ends have different seeds")
	}
	return nil
}

func (e *fakeEnd) Run(_ context.Context, d time.Duration) (LoadResult, error) {
	if e.peer == nil || !e.spec.Reads {
		return LoadResult{}, errors.New("this end is not connected, or does not read")
	}
	r := e.load.reads()
	r.Time = d
	return r, nil
}

func (e *fakeEnd) Close() error {
	e.load.mu.Lock()
	defer e.load.mu.Unlock()
	if !e.closed {
		e.closed = true
		e.load.open--
	}
	return nil
}

// lab is a few agents on loopback, each with a fixture's host.
type lab struct {
	key     []byte
	names   []string
	systems []*fixture
	loads   []*fakeLoad
}

const testMiB = 100

func newLab(t *testing.T, base string, n int) *lab {
	t.Helper()
	path := filepath.Join(t.TempDir(), "key")
	if err := NewKey(path); err != nil {
		t.Fatal(err)
	}
	key, err := ReadKey(path)
	if err != nil {
		t.Fatal(err)
	}
	l := &lab{key: key}
	for i := range n {
		f := edited(t, base, "", "")
		load := &fakeLoad{reads: func() LoadResult { return LoadResult{Bytes: testMiB << 20} }}
		sys := f.system()
		sys.Name = fmt.Sprintf("host%d", i+1)
		a, err := NewAgent(lockedSystem(sys), key, load)
		if err != nil {
			t.Fatal(err)
		}
		l.names = append(l.names, serve(t, a))
		l.systems, l.loads = append(l.systems, f), append(l.loads, load)
	}
	return l
}

// lockedSystem has the same clock everywhere, one that moves.
func lockedSystem(s System) System {
	s.Now = time.Now
	return s
}

// serve runs an agent on loopback until the test ends.
func serve(t *testing.T, a *Agent) string {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- a.Serve(ctx, ln) }()
	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Errorf("agent: %v", err)
		}
	})
	return ln.Addr().String()
}

// active runs a whole active test, and checks that nothing is left open.
func (l *lab) active(t *testing.T) *Report {
	t.Helper()
	members, peers := Collect(t.Context(), l.names, Agents(l.key), 0)
	for _, m := range members {
		if m.Err != nil {
			t.Fatal(m.Err)
		}
	}
	r := JudgeCluster(members, time.Now(), DefaultOptions())
	phases, err := Active(t.Context(), members, peers, ActiveOptions{Options: DefaultOptions(), Time: time.Millisecond, Settle: time.Millisecond, Chunk: DefaultChunk})
	if err != nil {
		t.Fatal(err)
	}
	r.Add(phases...)
	for i, p := range peers {
		p.Close()
		l.loads[i].mu.Lock()
		if n := l.loads[i].open; n != 0 {
			t.Errorf("%d ends are open at %s", n, l.names[i])
		}
		l.loads[i].mu.Unlock()
	}
	b, err := json.Marshal(r)
	if err != nil {
		t.Fatal(err)
	}
	for _, bad := range against(t, loadSchema(t), b) {
		t.Error(bad)
	}
	return r
}

// has looks for a finding whose text holds all words.
func has(r *Report, check string, v Verdict, words ...string) bool {
	return slices.ContainsFunc(r.Results, func(x Result) bool {
		text := x.Host + " " + x.Subject + " " + x.Read
		return x.Check == check && x.Verdict == v && !slices.ContainsFunc(words, func(w string) bool { return !strings.Contains(text, w) })
	})
}

func TestACleanSoftRoCEFabricIsNeverPass(t *testing.T) {
	r := newLab(t, "rxe", 2).active(t)
	if r.Verdict != Unknown || r.Exit != 4 {
		t.Errorf("verdict %s, status %d", r.Verdict, r.Exit)
	}
	for _, want := range []struct {
		check string
		v     Verdict
	}{{"active.transfer", Pass}, {"active.loss", Pass}, {"active.congestion", Inconclusive}, {"active.priority", Unknown}, {"active.pause", Unknown}} {
		if !has(r, want.check, want.v) {
			t.Errorf("no %s %s", want.check, want.v)
		}
	}
}

// during makes every load do something to its own host's counters, one load at a time.
func during(l *lab, change func(*fixture)) {
	var one sync.Mutex
	for i := range l.loads {
		reads := l.loads[i].reads
		l.loads[i].reads = func() LoadResult {
			one.Lock()
			defer one.Unlock()
			change(l.systems[i])
			return reads()
		}
	}
}

func mustTree(f *fixture, text string) {
	if err := f.tree(text); err != nil {
		panic(err)
	}
}

func mustKernel(f *fixture, text string) {
	if err := f.kernel(text); err != nil {
		panic(err)
	}
}

func TestLossIsFAILWithTheCountersAndThePair(t *testing.T) {
	l := newLab(t, "rxe", 2)
	n := 0
	during(l, func(f *fixture) {
		n++
		mustTree(f, fmt.Sprintf("sys/class/infiniband/rxe0/ports/1/hw_counters/completer_retry_err = %d", n))
	})
	r := l.active(t)
	if r.Verdict != Fail || !has(r, "active.loss", Fail, "completer_retry_err", l.names[0], l.names[1]) {
		t.Errorf("verdict %s:\n%s", r.Verdict, table(t, r, false))
	}
}

func TestAFlapIsFAIL(t *testing.T) {
	l := newLab(t, "rxe", 2)
	during(l, func(f *fixture) { mustTree(f, "sys/class/infiniband/rxe0/ports/1/hw_counters/link_downed = 1") })
	if r := l.active(t); !has(r, "active.link", Fail, "link_downed 1") {
		t.Errorf("a link that came back:\n%s", table(t, r, false))
	}
	l = newLab(t, "rxe", 2)
	during(l, func(f *fixture) { mustTree(f, "sys/class/infiniband/rxe0/ports/1/state = 1: DOWN") })
	if r := l.active(t); !has(r, "active.link", Fail, "not active") {
		t.Errorf("a link that stayed down:\n%s", table(t, r, false))
	}
}

func TestACorruptPayloadIsFAIL(t *testing.T) {
	l := newLab(t, "rxe", 2)
	l.loads[1].reads = func() LoadResult { return LoadResult{Bytes: testMiB << 20, Corrupt: 3} }
	if r := l.active(t); r.Verdict != Fail || !has(r, "active.payload", Fail, l.names[0]+" to "+l.names[1]+": 3 chunks") {
		t.Errorf("verdict %s:\n%s", r.Verdict, table(t, r, false))
	}
}

func TestATransferThatFailsIsFAILAndTheOthersGoOn(t *testing.T) {
	l := newLab(t, "rxe", 2)
	l.loads[0].reads = func() LoadResult { return LoadResult{Err: "retry count exceeded"} }
	r := l.active(t)
	if !has(r, "active.transfer", Fail, l.names[1]+" to "+l.names[0]+": retry count exceeded") || !has(r, "active.transfer", Pass) {
		t.Errorf("\n%s", table(t, r, false))
	}
	l = newLab(t, "rxe", 2)
	l.loads[0].refused = errors.New("no memory may be pinned")
	if r := l.active(t); !has(r, "active.transfer", Fail, "no memory may be pinned") {
		t.Errorf("\n%s", table(t, r, false))
	}
}

func TestOnHardwareIncastPassesOnlyWithCongestionAndWithoutLoss(t *testing.T) {
	l := newLab(t, "mlx5", 3)
	sent := 0
	during(l, func(f *fixture) { sent++ })
	r := l.active(t)
	for _, want := range []struct {
		check string
		v     Verdict
	}{{"active.congestion", Inconclusive}, {"active.priority", Fail}, {"active.pause", Pass}, {"active.goodput", Pass}} {
		if !has(r, want.check, want.v) {
			t.Errorf("idle counters: no %s %s", want.check, want.v)
		}
	}
	if sent != 3+6+6 {
		t.Errorf("%d flows, expected 3 one to one, 3 times 2 of incast, 6 of all to all", sent)
	}

	l = newLab(t, "mlx5", 3)
	var all sync.Mutex
	count := uint64(0)
	for i := range l.loads {
		l.loads[i].reads = func() LoadResult {
			all.Lock()
			defer all.Unlock()
			count++
			for _, f := range l.systems {
				mustKernel(f, fmt.Sprintf("ens1f0np0 stat tx_prio3_bytes %d\nens1f0np0 stat rx_prio3_pause %d", 99120003312+count*testMiB<<20*3, 98231+count))
			}
			return LoadResult{Bytes: testMiB << 20}
		}
	}
	r = l.active(t)
	if !has(r, "active.congestion", Pass, "rx_prio3_pause") || !has(r, "active.priority", Pass) || !has(r, "active.pause", Warn) || has(r, "active.loss", Fail) {
		t.Errorf("\n%s", table(t, r, true))
	}
}

func TestWithoutALibraryTheActiveTestSaysSo(t *testing.T) {
	l := newLab(t, "rxe", 1)
	a, err := NewAgent(lockedSystem(edited(t, "rxe", "", "").system()), l.key, nil)
	if err != nil {
		t.Fatal(err)
	}
	l.names = append(l.names, serve(t, a))
	l.loads = append(l.loads, &fakeLoad{})
	if r := l.active(t); !has(r, "active.transfer", Fail, "active tests need libibverbs") {
		t.Errorf("\n%s", table(t, r, false))
	}
}

func TestDeltasWrapAndReset(t *testing.T) {
	for _, c := range []struct {
		a, b   uint64
		bits32 bool
		want   uint64
	}{{5, 9, true, 4}, {1<<32 - 2, 3, true, 5}, {1<<32 - 2, 3, false, 3}, {1 << 40, 7, true, 7}, {1000, 3, true, 3}, {0, 0, true, 0}} {
		if got := Delta(c.a, c.b, c.bits32); got != c.want {
			t.Errorf("Delta(%d, %d, %t) = %d, want %d", c.a, c.b, c.bits32, got, c.want)
		}
	}
}

func TestCountersGetAsLongToSettleAsTheyAreCached(t *testing.T) {
	const cached = 200 * time.Millisecond
	l := newLab(t, "rxe", 2)
	for _, f := range l.systems {
		mustTree(f, fmt.Sprintf("sys/class/infiniband/rxe0/ports/1/hw_counters/lifespan = %d", cached.Milliseconds()))
	}
	start := time.Now()
	l.active(t)
	if took, phases := time.Since(start), 3; took < time.Duration(phases)*cached {
		t.Errorf("%d phases took %s, and the counters after each are cached for %s", phases, took, cached)
	}
}

func TestOnInfiniBandPausesAndPrioritiesDoNotApply(t *testing.T) {
	l := newLab(t, "infiniband", 3)
	r := l.active(t)
	if !has(r, "active.congestion", Pass, "do not apply") || has(r, "active.congestion", Inconclusive) || has(r, "active.priority", Unknown) || has(r, "active.pause", Unknown) {
		t.Errorf("\n%s", table(t, r, true))
	}
	if text := table(t, r, false); !strings.Contains(text, "the PFC layers (L3, L5) do not apply") {
		t.Errorf("a report of InfiniBand does not say so:\n%s", text)
	}
}

func TestAFlowThatMovesNothingBesideOthersIsNoPASS(t *testing.T) {
	p := &Phase{Layer: L6, Kind: AllToAll, Flows: []Flow{{From: "a", To: "b", Bytes: 1 << 20}, {From: "b", To: "a"}}}
	r := &Report{}
	r.Add(p)
	if has(r, "active.transfer", Pass) || !has(r, "active.transfer", Inconclusive, "b to a: nothing was sent") {
		t.Errorf("%+v", r.Results)
	}
}

// TestAnAgentThatCachesForEverIsNotWaitedFor: it says so itself, and its counters may be from before the phase.
func TestAnAgentThatCachesForEverIsNotWaitedFor(t *testing.T) {
	for _, lifespan := range []int64{math.MaxInt64, maxSettle.Milliseconds() + 1, 1 << 60} {
		l := newLab(t, "rxe", 2)
		mustTree(l.systems[1], fmt.Sprintf("sys/class/infiniband/rxe0/ports/1/hw_counters/lifespan = %d", lifespan))
		start := time.Now()
		r := l.active(t)
		if took := time.Since(start); took > maxSettle {
			t.Errorf("%d ms: took %s", lifespan, took)
		}
		if !has(r, "active.loss", Unknown, l.names[1], "hw_counters/lifespan") || has(r, "active.loss", Pass, l.names[1]+" "+l.names[0]) {
			t.Errorf("%d ms:\n%s", lifespan, table(t, r, true))
		}
	}
}

func TestGrowthNeverWrapsToNone(t *testing.T) {
	hw := func(n uint64) Sample {
		return Sample{Taken: time.Now(), Active: true, HW: measured(map[string]uint64{"packet_seq_err": n, "out_of_sequence": n})}
	}
	p := &Phase{Layer: L6, Kind: OneToOne, Flows: []Flow{{From: "a", To: "b", Bytes: 1}},
		Ends: []End{{Host: "a", Driver: "mlx5_core", Before: hw(0), After: hw(1 << 63)}}}
	r := &Report{}
	r.Add(p)
	if !has(r, "active.loss", Fail) {
		t.Errorf("%+v", r.Results)
	}
}

func TestAClassThatOnlyTheOperatorKnowsIsTheOneOfTheLoad(t *testing.T) {
	h := edited(t, "mlx5", "ens1f0np0 dcb ! EOPNOTSUPP", "").host(t.Context())
	opt := DefaultOptions()
	opt.Priority, opt.DSCP = 5, 46
	r, ok, err := newRail(0, h, h.Device[0], h.Device[0].Port[0], opt)
	if !ok || err != nil || r.spec.TrafficClass != 46<<2|ectBit || r.end.Priority != 5 {
		t.Errorf("%+v", r)
	}
}

func TestBytesOfWhichNobodySaysWhatCarriedThemAreUNKNOWN(t *testing.T) {
	p := &Phase{Layer: L7, Kind: OneToOne, Flows: []Flow{{From: "a", To: "b", Bytes: 9, Carried: map[string]uint64{byRDMA: 8}}}}
	r := &Report{}
	r.Add(p)
	if has(r, "active.carried", Pass) || !has(r, "active.carried", Unknown) {
		t.Errorf("%+v", r.Results)
	}
}

// paused is a phase of two senders, or one, in which only the receiver sent pause frames.
func paused(kind string, from ...string) *Phase {
	sample := func(pauses uint64) Sample {
		return Sample{Taken: time.Now(), Active: true, HW: measured(map[string]uint64{"np_cnp_sent": 0}),
			Eth: []Reading[map[string]uint64]{measured(map[string]uint64{"tx_prio3_pause": pauses, "rx_prio3_pause": 0})}}
	}
	p := &Phase{Layer: L6, Kind: kind, Ends: []End{{Host: "to", Driver: "mlx5_core", Priority: 3, Before: sample(0), After: sample(7)}}}
	for _, host := range from {
		p.Ends = append(p.Ends, End{Host: host, Driver: "mlx5_core", Priority: 3, Before: sample(0), After: sample(0)})
		p.Flows = append(p.Flows, Flow{From: host, To: "to", Bytes: 1 << 20})
	}
	return p
}

func TestAReceiverThatCannotKeepUpDoesNotProveThatTheFabricPauses(t *testing.T) {
	r := &Report{}
	r.Add(paused(Incast, "a", "b"), paused(OneToOne, "a"))
	if has(r, "active.congestion", Pass) || !has(r, "active.congestion", Inconclusive) || !has(r, "active.pause", Warn, "tx_prio3_pause 7") {
		t.Errorf("\n%s", table(t, r, true))
	}
}

// TestFramesOfAPriorityAreNotItsBytes: ionic counts nothing else.
func TestFramesOfAPriorityAreNotItsBytes(t *testing.T) {
	sample := func(frames uint64) Sample {
		return Sample{Taken: time.Now(), Active: true, Eth: []Reading[map[string]uint64]{measured(map[string]uint64{"frames_tx_pri_3": frames})}}
	}
	r := &Report{}
	r.Add(&Phase{Layer: L6, Kind: OneToOne, Flows: []Flow{{From: "a", To: "b", Bytes: 1 << 30}},
		Ends: []End{{Host: "a", Driver: "ionic", Priority: 3, Before: sample(0), After: sample(1 << 18)}}})
	if !has(r, "active.priority", Unknown, "not measured") {
		t.Errorf("\n%s", table(t, r, true))
	}
}

// TestTheLoadTakesTheAddressThatObjstoreUses: the same one as the server (shard/rdma, choose).
func TestTheLoadTakesTheAddressThatObjstoreUses(t *testing.T) {
	const (
		v4, other, v6 = "192.168.10.11", "192.168.20.11", "fd00::11"

		more = "cd sys/class/infiniband/mlx5_0/ports/1/\ngid_attrs/types/5 = RoCE v2\ngid_attrs/ndevs/5 = ens1f0np0\ngids/5 = "
		two  = more + "::ffff:" + other
		six  = more + v6
	)
	for _, c := range []struct {
		name, more string
		devices    []string
		node       *NodeFacts
		want       string // of the error, where it is no address
	}{
		{name: "the only one", want: v4},
		{name: "the only one of IPv4", more: six, want: v4},
		{name: "two", more: two, want: "choose one for each host"},
		{name: "two, and a device without an address", more: two, devices: []string{"mlx5_0"}, want: "choose one"},
		{name: "named", more: two, devices: []string{"mlx5_0:1@" + v4}, want: v4},
		{name: "named of IPv6", more: six, devices: []string{"mlx5_0@" + v6}, want: v6},
		{name: "named for several hosts", more: two, devices: []string{"mlx5_0@10.0.0.1", "mlx5_0@" + other}, want: other},
		{name: "named for other hosts alone", more: two, devices: []string{"mlx5_0@10.0.0.1"}, want: "give one of them"},
		{name: "a node's own", more: two, node: &NodeFacts{Rails: []string{"mlx5_0:1@::ffff:" + v4}, Internode: netip.MustParseAddr(other)}, want: v4},
		{name: "a node's without RDMA", more: two, node: &NodeFacts{Internode: netip.MustParseAddr(v4)}, want: v4},
	} {
		h := edited(t, "mlx5", "", c.more).host(t.Context())
		h.Node = c.node
		opt := DefaultOptions()
		opt.Devices = c.devices
		r, ok, err := newRail(0, h, h.Device[0], h.Device[0].Port[0], opt)
		if _, bad := netip.ParseAddr(c.want); bad != nil {
			if err == nil || ok || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %s, %v, expected %q", c.name, r.spec.Address, err, c.want)
			}
		} else if err != nil || r.spec.Address != c.want {
			t.Errorf("%s: %s, %v, expected %s", c.name, r.spec.Address, err, c.want)
		}
	}
}

func TestWithoutAnAddressToTakeThereIsNoLoad(t *testing.T) {
	l := newLab(t, "rxe", 2)
	mustTree(l.systems[1], "cd sys/class/infiniband/rxe0/ports/1/\ngids/5 = ::ffff:10.77.1.1\ngid_attrs/types/5 = RoCE v2\ngid_attrs/ndevs/5 = eth0")
	members, peers := Collect(t.Context(), l.names, Agents(l.key), 0)
	for _, p := range peers {
		defer p.Close()
	}
	_, err := Active(t.Context(), members, peers, ActiveOptions{Options: DefaultOptions(), Time: time.Millisecond, Chunk: DefaultChunk})
	if !oerr.Is(err, oerr.InvalidArgument) || !strings.Contains(err.Error(), l.names[1]+" rxe0/1: the port has the addresses 10.77.0.1, 10.77.1.1") {
		t.Errorf("%v", err)
	}
}
