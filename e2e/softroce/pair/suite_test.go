package pair

import (
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/must"
	"objstore/internal/test/testwait"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// tally counts cells by what carried them, and fallbacks by reason.
type tally struct {
	sync.Mutex
	bytes   map[string]int
	reasons map[string]int
}

func newTally() *tally { return &tally{bytes: map[string]int{}, reasons: map[string]int{}} }

func (c *tally) count(transport string, n int, _ time.Duration) {
	c.Lock()
	defer c.Unlock()
	c.bytes[transport] += n
}

func (c *tally) fallback(_ ident.Node, r shard.Reason) {
	c.Lock()
	defer c.Unlock()
	c.reasons[r.String()]++
}

func (c *tally) take() (bytes, reasons map[string]int) {
	c.Lock()
	defer c.Unlock()
	bytes, reasons = c.bytes, c.reasons
	c.bytes, c.reasons = map[string]int{}, map[string]int{}
	return bytes, reasons
}

// TestShardsBetweenTwoMachines is machine 1. One pair of nodes carries whole shards, and then passes the whole suite.
func TestShardsBetweenTwoMachines(t *testing.T) {
	needMachine(t, "1")
	r := newRemote()
	counts := newTally()
	pki := r.authority(t)
	t.Cleanup(func() { r.done(t) })
	n := start(t, pki, near, shardtest.NewMem(1), counts.fallback)
	n.join(t)
	for i, mib := range []int{1, 4, 16} {
		t.Run(fmt.Sprintf("whole shards of %d MiB", mib), func(t *testing.T) { n.wholeShard(t, byte(i), mib<<20, counts) })
	}
	counts.take()
	shardtest.Run(t, func(t *testing.T) shardtest.Subject { return n.subject(t, r, counts) })
	bytes, reasons := counts.take()
	t.Logf("the suite's cells were carried by %v, with fallbacks for %v", bytes, reasons)
	if bytes["rdma"] < leastCarried || bytes["rdma"] < 10*bytes["tcp"] {
		t.Errorf("RDMA carried %d bytes and TCP %d, expected at least %d and ten times as many", bytes["rdma"], bytes["tcp"], leastCarried)
	}
	for _, x := range n.fabric.Rails() {
		t.Logf("%+v", x)
	}
}

// leastCarried is how many bytes the suite moves at least, so that it is known to have gone by RDMA.
const leastCarried = 16 << 20

// subject is the far drive, emptied, as this machine's node sees it, with the suite's switches.
func (n *node) subject(t *testing.T, r *remote, counts *tally) shardtest.Subject {
	r.ask(t, turn{Switch: "fresh"})
	n.join(t)
	t.Cleanup(func() {
		testwait.Until(t, "the far pools have all buffers back", func() bool { return r.ask(t, turn{Switch: "look"}).InUse == 0 })
	})
	set := func(name string) func(bool) { return func(on bool) { r.ask(t, turn{Switch: name, On: on}) } }
	ep := shard.Counted(n.shards.Moved(far), "rdma", counts.count)
	return shardtest.Subject{
		Endpoint: &inPool{ep, n.put}, Drive: farDrive, Pools: []*shard.Pool{n.put}, Lasting: true, Limit: patience,
		SetMinEpoch: func(e uint64) { r.ask(t, turn{Switch: "epoch", Epoch: e}) },
		Format:      func() { r.ask(t, turn{Switch: "format"}) },
		Corrupt: func(ref shard.Ref, offset uint64) bool {
			return r.ask(t, turn{Switch: "corrupt", Ref: ref, Offset: offset}).Done
		},
		Hang: func() func() {
			set("hang")(true)
			return func() { set("hang")(false) }
		},
		SetFull: set("full"), SetFenced: set("fenced"), SetDown: set("down"),
		Fail: func(kind oerr.Kind, op shardtest.Op) func() {
			r.ask(t, turn{Switch: "fail", On: true, Kind: kind, Op: op})
			return func() { set("fail")(false) }
		},
	}
}

// wholeTries is how often a shard is moved at most until no machine stood still meanwhile.
const wholeTries = 5

// wholeShard puts and gets a shard: every byte goes by RDMA, in both directions.
func (n *node) wholeShard(t *testing.T, seed byte, length int, counts *tally) {
	for try := 1; ; try++ {
		n.moveWhole(t, seed, length, counts)
		bytes, reasons := counts.take()
		if bytes["rdma"] == 2*length && len(reasons) == 0 {
			return
		}
		starved := len(reasons) > 0
		for r := range reasons {
			// If one machine stands still, the other one's device runs out of retries.
			starved = starved && (shardtest.Starved(r) || r == shard.ReasonTransport.String())
		}
		if !starved || try == wholeTries {
			t.Errorf("carried %v with fallbacks for %v, expected %d by RDMA and no fallback", bytes, reasons, 2*length)
			return
		}
		t.Logf("try %d fell back for %v", try, reasons)
		n.join(t)
	}
}

func (n *node) moveWhole(t *testing.T, seed byte, length int, counts *tally) {
	ep := shard.Counted(n.shards.Moved(far), "rdma", counts.count)
	s := shard.Spec{Ref: shard.Ref{Drive: farDrive, Incarnation: 1, Epoch: 1, Index: 1, Blob: ident.New()}, K: 2, M: 2, CellSize: 64 << 10,
		Length: uint64(length), BodyLen: uint64(length), Attempt: 1}
	data := make([]byte, length)
	rand.NewChaCha8([32]byte{seed}).Read(data)
	crcs := shard.AppendCRCs(nil, s.Blob, s.Index, 0, data)
	buf, err := n.put.Get(testwait.Context(t, time.Second), length)
	must.Succeed(t, err)
	defer buf.Release()
	copy(buf.B, data)
	w, err := ep.Create(testwait.Context(t, patience), s)
	must.Succeed(t, err)
	must.Succeed(t, w.Append(testwait.Context(t, patience), buf, buf.B, crcs))
	_, err = w.Commit(testwait.Context(t, patience))
	must.Succeed(t, err)
	clear(buf.B)
	got, err := ep.Read(testwait.Context(t, patience), shard.ReadRequest{Ref: s.Ref, Length: s.Length}, nil, buf.B)
	must.Succeed(t, err)
	must.Succeed(t, shard.CheckBlocks(s.Blob, s.Index, 0, buf.B, got))
	if string(buf.B) != string(data) {
		t.Error("the bytes are not those that were written")
	}
}
