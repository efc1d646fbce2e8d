package direct

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net/netip"
	"os"
	"testing"
	"time"

	"go.uber.org/goleak"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/dc"
)

const clientAddress = "10.77.0.2"

func TestMain(m *testing.M) {
	os.Exit(double.Main(m, "mlx5_0@10.77.0.1,mlx5_1@"+clientAddress))
}

// oneShard is a node with one shard.
type oneShard struct {
	shard.Endpoint
	ref  shard.Ref
	data []byte
	crcs []uint32
}

func (s *oneShard) Read(_ context.Context, r shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	if r.Ref != s.ref || r.Offset+r.Length > uint64(len(s.data)) {
		return nil, oerr.Errorf("test", oerr.ShardMissing, "no such shard")
	}
	copy(dst, s.data[r.Offset:])
	first := r.Offset / shard.BlockSize
	return s.crcs[first : first+uint64(shard.Blocks(r.Length))], nil
}

func (s *oneShard) ReadChecked(ctx context.Context, req shard.ReadRequest, buf *shard.Buf, dst []byte) error {
	return shard.ReadThenCheck(ctx, s, req, buf, dst)
}

// rig is a server with one shard over the double, and a client's memory.
type rig struct {
	*Server
	shard *oneShard
	mem   *verbs.Memory
	order order
	dir   string
}

const (
	regionSize = 4 << 20
	windowAt   = 1 << 20
	windowSize = 2 << 20
)

func newRig(t *testing.T, start ident.ID) *rig {
	t.Helper()
	r := &rig{dir: double.Need(t)}
	leaks := goleak.IgnoreCurrent()
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	f, err := dc.Open(context.Background(), dc.Config{Ports: []dc.Port{{Device: "mlx5_0"}}, Initiators: 4, StagingBytes: 8 << 20, Timeout: 8, Retry: 1},
		func(dc.Event) {})
	must(err)
	lib, err := verbs.Load()
	must(err)
	direct, err := lib.Direct()
	must(err)
	dev, err := lib.Open("mlx5_1")
	must(err)
	pd, err := dev.AllocPD()
	must(err)
	cq, err := dev.CreateCQ(1, 0)
	must(err)
	r.mem, err = verbs.NewMemory(verbs.MemoryConfig{Size: regionSize, NUMANode: -1})
	must(err)
	const access = verbs.AccessLocalWrite | verbs.AccessRemoteWrite | verbs.AccessRemoteRead
	mr, err := pd.Register(r.mem, 0, regionSize, access)
	must(err)
	gid, err := dev.FindGID(1, verbs.GIDFromAddr(netip.MustParseAddr(clientAddress)), verbs.GIDTypeRoCEv2)
	must(err)
	dct, err := direct.CreateDCT(pd, verbs.DCTConfig{CQ: cq, Access: access, Key: dc.DefaultKey, MTU: verbs.MTUOf(4096), Path: verbs.Path{Port: 1, GIDIndex: gid.Index, Global: true}})
	must(err)
	t.Cleanup(func() {
		for _, c := range []io.Closer{f, dct, mr, r.mem, cq, pd, dev} {
			if err := c.Close(); err != nil {
				t.Errorf("%T: %v", c, err)
			}
		}
		goleak.VerifyNone(t, leaks)
	})
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	rng := rand.New(rand.NewPCG(seed, 0))
	r.shard = &oneShard{ref: shard.Ref{Drive: 1, Blob: ident.New(), Index: 1}, data: make([]byte, 3*shard.BlockSize+4096)}
	for i := range r.shard.data {
		r.shard.data[i] = byte(1 + rng.IntN(255))
	}
	r.shard.crcs = shard.AppendCRCs(nil, r.shard.ref.Blob, 1, 0, r.shard.data)
	r.Server, err = NewServer(ServerConfig{Start: start, Fabric: f, Shards: r.shard, Orders: 4, Judge: func(_ dc.Peer, requester netip.Addr) error {
		if requester != netip.MustParseAddr(clientAddress) {
			return errors.New("not the requester's")
		}
		return nil
	}})
	must(err)
	r.order = order{transfer: ident.New(), remaining: Budget, start: start, clock: r.clock(), requester: netip.MustParseAddr(clientAddress), accessKey: "key",
		peer:   dc.Peer{GID: gid.GID, Global: true, Target: dct.Num()},
		window: dc.Window{Addr: mr.Addr(windowAt), Size: windowSize, Key: mr.RKey()},
		placements: []shard.Placement{{Read: shard.ReadRequest{Ref: r.shard.ref, Offset: shard.BlockSize, Length: 2*shard.BlockSize + 4096},
			Pieces: []shard.Piece{{At: 3, Len: 1000, Window: 0}, {At: shard.BlockSize - 5, Len: 69000, Window: windowSize - 69000}}}}}
	for end := time.Now().Add(time.Minute); ; { // an address may take longer to resolve than an order has
		o, err := f.Lease(context.Background(), dc.Spec{Peer: r.order.peer, Window: r.order.window, Began: time.Now()})
		if err == nil {
			err = o.Close()
		}
		if err == nil || time.Now().After(end) {
			must(err)
			return r
		}
	}
}

// send carries out an order and returns the answer, of another try where a slow machine let the order's time pass.
func (r *rig) send(t *testing.T, change func(o *order)) answer {
	t.Helper()
	for end := time.Now().Add(time.Minute); ; {
		began := time.Now()
		if a := r.sendOnce(t, change); time.Since(began) < Budget || time.Now().After(end) {
			return a
		}
	}
}

// sendOnce brings the clock up to date unless the test sets it back.
func (r *rig) sendOnce(t *testing.T, change func(o *order)) answer {
	t.Helper()
	o := r.order
	o.placements = append([]shard.Placement(nil), o.placements...)
	o.clock = r.clock()
	if change != nil {
		change(&o)
	}
	clear(r.mem.Bytes())
	raw, err := r.place(t.Context(), wire.Peer{Node: 3, Role: wire.RoleNode}, appendOrder(nil, &o))
	if err != nil {
		t.Fatal(err)
	}
	a, err := parseAnswer(raw)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// untouched expects that nothing was written.
func (r *rig) untouched(t *testing.T, what string) {
	t.Helper()
	for i, b := range r.mem.Bytes() {
		if b != 0 {
			t.Fatalf("%s: byte %d was written", what, i)
		}
	}
}

func TestAnOrderPlacesItsPiecesAndNothingElse(t *testing.T) {
	r := newRig(t, thisStart)
	if a := r.send(t, nil); a.ending != dc.Completed || a.start != thisStart {
		t.Fatalf("%+v", a)
	}
	want := make([]byte, regionSize)
	copy(want[windowAt:], r.shard.data[shard.BlockSize+3:][:1000])
	copy(want[windowAt+windowSize-69000:], r.shard.data[2*shard.BlockSize-5:][:69000])
	if !bytes.Equal(want, r.mem.Bytes()) {
		t.Fatal("the memory does not hold exactly the pieces")
	}
	if st := r.Stats(); st.Bytes != 70000 || st.Endings["completed"] != 1 {
		t.Errorf("counted %+v", st)
	}
}

func TestOrdersThatMayNotBeCarriedOutWriteNothing(t *testing.T) {
	r := newRig(t, thisStart)
	for _, c := range []struct {
		name   string
		change func(o *order)
		reason Reason
	}{
		{"of a process before this one", func(o *order) { o.start = ident.ID{9} }, ReasonClock},
		{"sent before its budget began to run out", func(o *order) { o.clock = 0; o.remaining = time.Millisecond }, ReasonLate},
		{"for somebody else's memory", func(o *order) { o.requester = netip.MustParseAddr("10.77.0.9") }, ReasonDenied},
		{"for another shard", func(o *order) { o.placements[0].Read.Index = 2 }, ReasonShard},
		{"for memory that does not let it", func(o *order) { o.window.Key ^= 0x100 }, ReasonAccess},
		{"for a target that is not there", func(o *order) { o.peer.Target ^= 0x10000 }, ReasonNoAnswer},
	} {
		a := r.send(t, c.change)
		want := dc.NonePosted
		if c.reason == ReasonAccess || c.reason == ReasonNoAnswer {
			want = dc.Reset
		}
		if a.ending != want || a.reason != c.reason {
			t.Errorf("%s: %v, %v, %s; expected %v", c.name, a.ending, a.reason, a.detail, c.reason)
		}
		r.untouched(t, c.name)
	}
	past := r.order
	past.window.Size--
	if raw, err := r.place(t.Context(), wire.Peer{Node: 3}, appendOrder(nil, &past)); oerr.KindOf(err) != oerr.InvalidArgument {
		t.Errorf("a piece past the window: %x, %v", raw, err)
	}
}

func TestABlockThatIsWrongKeepsAllOfItsRunBack(t *testing.T) {
	r := newRig(t, thisStart)
	r.shard.data[3*shard.BlockSize+9] ^= 1 // in the run's last block, of which nothing was asked for
	if a := r.send(t, nil); a.ending != dc.NonePosted || a.reason != ReasonShard {
		t.Errorf("%+v", a)
	}
	r.untouched(t, "a wrong block")
}

func TestWritesThatAreNotDeliveredAreNotTakenForPlaced(t *testing.T) {
	r := newRig(t, thisStart)
	if err := double.SetFaults(r.dir, "lose write 0 2"); err != nil {
		t.Fatal(err)
	}
	defer double.SetFaults(r.dir)
	if a := r.send(t, nil); a.ending != dc.Reset || a.reason != ReasonDelivery {
		t.Errorf("%+v", a)
	}
	if a := r.send(t, nil); a.ending != dc.Completed {
		t.Errorf("afterwards: %+v", a)
	}
}

func TestACancelledOrderWritesNothingMore(t *testing.T) {
	r := newRig(t, thisStart)
	if err := double.SetFaults(r.dir, "delay write 1500 -1"); err != nil {
		t.Fatal(err)
	}
	defer double.SetFaults(r.dir)
	for end := time.Now().Add(time.Minute); ; { // until it is cancelled well before it would write
		r.order.transfer = ident.New()
		done, before, began := make(chan answer, 1), r.cfg.Fabric.Stats().Requests, time.Now()
		go func() { done <- r.sendOnce(t, nil) }()
		for r.cfg.Fabric.Stats().Requests == before && time.Since(began) < time.Second {
			time.Sleep(2 * time.Millisecond)
		}
		for _, from := range []ident.Node{4, 3} { // another gateway's, which is none of its business, and its own
			if _, err := r.cancel(t.Context(), wire.Peer{Node: from}, r.order.transfer[:]); err != nil {
				t.Fatal(err)
			}
		}
		inTime := time.Since(began) < time.Second
		a := <-done
		if !inTime && time.Now().Before(end) {
			continue
		}
		if a.ending != dc.Reset || a.reason != ReasonStopped {
			t.Errorf("%+v", a)
		}
		r.untouched(t, "a cancelled order")
		return
	}
}
