package repair

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/blob/read"
	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard/shardtest"
	"objstore/shard/store"
)

// gateway is the node on which the harness's engine answers for its leases. The worker is on node 1.
const gateway = ident.Node(2)

// network stands in for the RPC layer. Nodes other than 1 and gateway are idle.
type network struct {
	h        *harness
	short    atomic.Bool // node 1 is short of space
	errs     sync.Map    // ident.Node → the error of every call
	delays   sync.Map    // ident.Node → the time.Duration that every call takes
	statuses sync.Map    // ident.Node → its status byte
	calls    atomic.Int64
}

func (h *harness) connect() *network {
	n := &network{h: h}
	h.w.deps.Peers, h.w.deps.SpaceShort = n, n.short.Load
	return n
}

func (n *network) fail(node ident.Node, kind oerr.Kind) {
	n.errs.Store(node, oerr.E("test", kind, nil))
}

func (n *network) Send(ident.Node, wire.Method, []byte) bool { return false }

func (n *network) Call(ctx context.Context, node ident.Node, m wire.Method, req []byte) ([]byte, error) {
	n.calls.Add(1)
	if err, ok := n.errs.Load(node); ok {
		return nil, err.(error)
	}
	if delay, ok := n.delays.Load(node); ok && !retry.Pause(ctx, delay.(time.Duration)) {
		return nil, ctx.Err()
	}
	switch {
	case m == wire.MethodReadLeases && node == gateway:
		reply, err := n.h.e.ServeReadLeases(ctx, wire.Peer{}, req)
		return reply, cmp.Or(ctx.Err(), err)
	case m == wire.MethodReadLeases:
		return new(readlease.Table).Serve(ctx, wire.Peer{}, req)
	case node == 1:
		return n.h.w.ServeStatus(ctx, wire.Peer{}, req)
	}
	status, _ := n.statuses.LoadOrStore(node, byte(0))
	return []byte{status.(byte)}, nil
}

func (h *harness) open(key string) *object.Object {
	h.t.Helper()
	o, err := h.e.OpenParts(context.Background(), testBucket, key, true, metadata.PartSelection{})
	if err != nil {
		h.t.Fatal(err)
	}
	return o
}

func (h *harness) finishRead(o *object.Object, want []byte) {
	h.t.Helper()
	defer o.Close()
	var got bytes.Buffer
	if err := o.WriteRange(context.Background(), read.Client{Writer: &got}, 0, o.Size); err != nil || !bytes.Equal(got.Bytes(), want) {
		h.t.Fatalf("read %d bytes, expected the %d of the opened version: %v", got.Len(), len(want), err)
	}
}

func TestAReaderKeepsOnlyItsOwnVersion(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.connect()
		want := h.put("key", 20<<10)
		o := h.open("key")
		h.put("key", 21<<10)
		h.delete("key")
		h.run()
		pass(time.Hour)
		if blobs, size := h.w.GarbageWaiting(); h.nodes.Shards() != 4 || blobs != 1 || size != 20<<10 {
			t.Errorf("%d shards, and %d blobs of %d bytes wait; expected only the version being read", h.nodes.Shards(), blobs, size)
		}
		h.finishRead(o, want)
		h.within(2*time.Minute, "the version is collected", func() bool { return h.nodes.Shards() == 0 && h.garbage() == 0 })
	})
}

func TestAReaderIsProtectedBeforeItsLookupReturns(t *testing.T) {
	inBubble(t, options{config: func(c *Config) { c.GarbageGrace = 0 }}, func(h *harness) {
		h.connect()
		want := h.put("key", 20<<10)
		h.run()
		h.router.AfterQuery(func(q *metadata.Query) {
			if q.Op == metadata.QueryGet {
				h.delete("key")
				<-time.After(8 * time.Second)
			}
		})
		h.finishRead(h.open("key"), want)
	})
}

func TestAReaderOutlivesItsBucket(t *testing.T) {
	inBubble(t, options{config: everyMinute}, func(h *harness) {
		h.connect()
		want := h.put("key", 20<<10)
		o := h.open("key")
		h.delete("key")
		h.seal()
		h.source.Edit(withoutBuckets)
		h.run()
		pass(time.Hour)
		if n := h.nodes.Shards(); n != 4 {
			t.Errorf("%d of 4 shards are left", n)
		}
		h.finishRead(o, want)
	})
}

func TestAReaderSurvivesAShortOutageOfItsNode(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		net := h.connect()
		want := h.put("key", 20<<10)
		o := h.open("key")
		h.delete("key")
		net.short.Store(true)
		h.run()
		for range 2 {
			pass(time.Hour)
			net.fail(gateway, oerr.Unavailable)
			h.dead.Store(gateway, true)
			pass(silenceLimit - time.Second)
			net.errs.Clear()
			h.dead.Clear()
		}
		h.finishRead(o, want)
	})
}

// hangUntilDead makes the gateway hang until the worker considers it dead.
func (n *network) hangUntilDead() {
	n.delays.Store(gateway, time.Hour)
	n.h.dead.Store(gateway, true)
	n.h.within(time.Minute, "the gateway counts as dead", func() bool {
		_, cover := n.h.w.leased(context.Background(), nil)
		return cover == coverageAll
	})
}

func TestTheLeasesOfAResumedGatewayCountBeforeGossipNotices(t *testing.T) {
	for name, resume := range map[string]func(h *harness, net *network){
		"its answer waits for a lookup": func(h *harness, _ *network) {
			h.router.AfterQuery(func(*metadata.Query) { <-time.After(time.Second) })
			go func() { h.open("key").Close() }()
			pass(0)
		},
		"it answers slowly": func(_ *harness, net *network) {
			net.delays.Store(gateway, time.Second)
			pass(shortGrace)
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, options{}, func(h *harness) {
				net := h.connect()
				h.put("key", 20<<10)
				blobs := []readlease.Blob{{ID: h.blob("key").ID, KeyHash: readlease.HashKey("key")}}
				defer h.open("key").Close()
				net.hangUntilDead()
				net.delays.Clear()
				resume(h, net)
				if leased, _ := h.w.leased(context.Background(), blobs); !leased[0] {
					t.Error("the lease was ignored")
				}
				pass(time.Second)
			})
		})
	}
}

func TestADeadNodeDoesNotSlowEveryBatch(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.connect().hangUntilDead()
		const batches = 100
		began := time.Now()
		for range batches {
			if _, cover := h.w.leased(context.Background(), nil); cover != coverageAll {
				t.Fatalf("coverage %d", cover)
			}
		}
		if each := time.Since(began) / batches; each > peerTimeout/10 {
			t.Errorf("a batch waited %s on average", each)
		}
	})
}

func TestALongReadCausesNoRepeatedDeletesWhileANodeIsDown(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.connect()
		want := h.put("read", 20<<10)
		h.put("later", 20<<10)
		o := h.open("read")
		h.delete("read")
		pass(time.Minute)
		h.delete("later")
		h.dead.Store(ident.Node(3), true)
		h.run()
		pass(time.Hour)
		drive := h.nodes.Node(1)
		if n := drive.Calls(shardtest.OpDelete); n != 1 || drive.Shards() != 1 {
			t.Errorf("%d deletes left %d shards, expected one of each", n, drive.Shards())
		}
		h.finishRead(o, want)
		pass(time.Hour)
		if n := drive.Calls(shardtest.OpDelete); n != 2 || drive.Shards() != 0 {
			t.Errorf("after the read, %d deletes left %d shards, expected 2 and 0", n, drive.Shards())
		}
		h.dead.Clear()
		h.within(2*time.Minute, "the rows are gone", func() bool { return h.garbage() == 0 && h.nodes.Shards() == 0 })
	})
}

func TestTheGraceIsShortOnlyWhenSpaceIsShortAndAllReadersAreKnown(t *testing.T) {
	for _, c := range []struct {
		name    string
		prepare func(h *harness, net *network)
		quick   bool
	}{
		{"all nodes answer", func(*harness, *network) {}, true},
		{"there is space", func(_ *harness, net *network) { net.short.Store(false) }, false},
		{"another node is short", func(_ *harness, net *network) {
			net.short.Store(false)
			net.statuses.Store(ident.Node(4), byte(statusSpaceShort))
		}, true},
		{"a live node has no engine", func(_ *harness, net *network) { net.fail(3, oerr.NotImplemented) }, false},
		{"a live node is silent", func(_ *harness, net *network) { net.fail(3, oerr.DeadlineExceeded) }, false},
		{"a node is dead", func(h *harness, net *network) {
			net.fail(3, oerr.Unavailable)
			h.dead.Store(ident.Node(3), true)
		}, true},
		{"a node died before gossip started", func(h *harness, net *network) {
			net.fail(3, oerr.Unavailable)
			h.w.deps.Liveness = func(n ident.Node) (alive, known bool) { return n != 3, n != 3 }
		}, true},
		{"group 0 has no quorum", func(h *harness, _ *network) { h.source.FailSync(oerr.E("test", oerr.Unavailable, nil)) }, false},
		{"a silent node is missing from the local view", func(h *harness, net *network) {
			net.fail(5, oerr.Unavailable)
			old := h.source.View()
			h.source.Edit(func(v *cluster.View) { v.Nodes[5] = &cluster.Node{ID: 5} })
			h.source.SetNext(h.source.View())
			h.source.Set(old)
		}, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			inBubble(t, options{}, func(h *harness) {
				net := h.connect()
				net.short.Store(true)
				h.put("key", 20<<10)
				c.prepare(h, net)
				h.run()
				pass(20 * time.Minute)
				h.delete("key")
				gone := func() bool { return h.nodes.Node(1).Shards() == 0 }
				if !c.quick {
					pass(h.w.cfg.GarbageGrace - time.Second)
					if gone() {
						t.Fatal("the shard was removed within the grace period")
					}
					h.source.FailSync(nil) // nothing is deleted without group 0
					pass(time.Minute)
				}
				h.within(45*time.Second, "the shard is removed", gone)
			})
		})
	}
}

func TestWithUnknownReadersAWrongStampDoesNotChangeTheGrace(t *testing.T) {
	for _, ahead := range []time.Duration{-24 * time.Hour, 24 * time.Hour} {
		inBubble(t, options{}, func(h *harness) {
			h.put("key", 20<<10)
			h.router.Ahead.Store(int64(ahead))
			h.delete("key")
			h.run()
			pass(14 * time.Minute)
			if h.nodes.Shards() != 4 {
				t.Errorf("stamp off by %s: shards were removed within the grace period", ahead)
			}
			h.within(3*time.Minute, "the row is gone", func() bool { return h.garbage() == 0 })
		})
	}
}

func TestAJumpOfTheWallClockRestartsTheGrace(t *testing.T) {
	start := time.Now()
	for jump, want := range map[time.Duration]time.Duration{time.Second: time.Hour, time.Minute: 0, -time.Minute: 0} {
		c := steadyClock{start, start.UnixMilli()}
		if got := c.steadyFor(start.Add(time.Hour), start.Add(time.Hour+jump).UnixMilli()); got != want {
			t.Errorf("after a jump of %s the clock is steady for %s, expected %s", jump, got, want)
		}
	}
}

func TestNodesAreNotPolledWithoutGarbage(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		net := h.connect()
		h.put("key", 20<<10)
		h.run()
		pass(time.Hour)
		if net.calls.Load() != 0 {
			t.Errorf("%d calls to other nodes", net.calls.Load())
		}
	})
}

func TestAHungDriveDoesNotSlowGarbageOnTheOthers(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.connect().short.Store(true)
		const n = 10
		for i := range n {
			h.put(fmt.Sprint("key", i), 20<<10)
		}
		h.nodes.Node(3).SetFault(shardtest.Hang(shardtest.OpDelete))
		h.run()
		h.delete("key0")
		pass(time.Minute) // the first call waits for its whole timeout
		for i := 1; i < n; i++ {
			h.delete(fmt.Sprint("key", i))
			h.within(shortGrace+garbagePoll+time.Second, "the shard is removed", func() bool { return h.nodes.Node(1).Shards() == n-1-i })
		}
	})
}

func TestADriveIsLowOnSpaceNearItsReserve(t *testing.T) {
	for free, want := range map[int64]bool{0: true, 149: true, 150: false} {
		if got := LowOnSpace([]store.Status{{}, {Capacity: 1000, Reserve: 50, Free: free}}); got != want {
			t.Errorf("with %d bytes free: %t", free, got)
		}
	}
}

func TestALiveNodeMayHaveReadersHoweverLongItIsSilent(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		net := h.connect()
		net.fail(gateway, oerr.Unavailable)
		for range 3 * silenceLimit / time.Second {
			if _, cover := h.w.leased(h.t.Context(), nil); cover == coverageAll {
				h.t.Fatal("the silent node counts as having no readers")
			}
			pass(time.Second)
		}
		net.errs.Clear()
		if _, cover := h.w.leased(h.t.Context(), nil); cover != coverageAll {
			t.Errorf("coverage %d after the node has answered", cover)
		}
	})
}

func TestACancelledQuestionDoesNotShowThatANodeIsStillDead(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.connect().hangUntilDead()
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		if _, cover := h.w.askNode(ctx, gateway, nil); cover != coverageNone {
			t.Errorf("coverage %d, expected none", cover)
		}
	})
}
