package write_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"slices"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object"
	"objstore/shard/shardtest"
)

// TestAPutNeedsItsWriteQuorum is the table of PROTOCOLS D.
func TestAPutNeedsItsWriteQuorum(t *testing.T) {
	for _, c := range []struct {
		p        erasure.Profile
		mayBeOut int
	}{{erasure.Profile{K: 1, M: 0}, 0}, {erasure.Profile{K: 1, M: 1}, 0}, {erasure.Profile{K: 1, M: 2}, 1}, {erasure.Profile{K: 2, M: 1}, 0},
		{erasure.Profile{K: 2, M: 2}, 1}, {erasure.Profile{K: 3, M: 2}, 1}, {erasure.Profile{K: 4, M: 2}, 1}, {erasure.Profile{K: 5, M: 3}, 1}, {erasure.Profile{K: 8, M: 4}, 2}} {
		blobtest.BothSizes(t, func(t *testing.T, size int) {
			h := blobtest.New(t, c.p, 0)
			body := blobtest.RandomBody(3, size)
			for i := range c.mayBeOut {
				h.Nodes.Node(ident.Node(i + 1)).SetDown(true)
			}
			h.Put("key", body)
			if got := bits.OnesCount32(h.Blob("key").Missing); got != c.mayBeOut || h.RepairRows() != int64(c.mayBeOut) {
				t.Fatalf("%s with %d nodes down: %d shards missing, %d repair rows", c.p, c.mayBeOut, got, h.RepairRows())
			}
			h.Expect("key", body)
			h.Nodes.Node(ident.Node(c.mayBeOut + 1)).SetDown(true)
			if _, err := h.Engine.Put(t.Context(), h.Request("refused", body)); !oerr.Is(err, oerr.Unavailable) {
				t.Fatalf("%s with %d nodes down: %v, expected %s", c.p, c.mayBeOut+1, err, oerr.Unavailable)
			}
			h.ExpectNoKey("refused")
			up := c.p.N() - c.mayBeOut - 1
			h.Eventually("the shards of the failed put are removed", func() bool {
				n := 0
				for i := range up {
					n += h.Nodes.Node(ident.Node(c.p.N() - i)).Shards()
				}
				return n == up
			})
		})
	}
}

func TestAPutThatOnlyFullDrivesRefuseIsDriveFull(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		for i := 1; i <= 2; i++ {
			h.Nodes.Node(ident.Node(i)).SetFull(ident.Drive(i), true)
		}
		_, err := h.Engine.Put(t.Context(), h.Request("key", blobtest.RandomBody(1, size)))
		if !oerr.Is(err, oerr.DriveFull) {
			t.Fatalf("%v, expected %s", err, oerr.DriveFull)
		}
		h.ExpectNoKey("key")
		h.Nodes.Node(1).SetFull(1, false)
		h.Nodes.Node(1).SetDown(true) // now one is full, one is down
		if _, err := h.Engine.Put(t.Context(), h.Request("key", blobtest.RandomBody(1, size))); !oerr.Is(err, oerr.Unavailable) {
			t.Fatalf("%v, expected %s", err, oerr.Unavailable)
		}
	})
}

func TestASlowShardIsAckedEarlyAndLandsLate(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts, func(c *object.Config) { c.LateMax = 10 * time.Second })
		gate := make(chan struct{})
		h.Nodes.Node(3).SetFault(func(ctx context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpCommit {
				select {
				case <-gate:
				case <-ctx.Done():
				}
			}
			return nil
		})
		body := blobtest.RandomBody(1, size)
		h.Put("key", body)
		if got := bits.OnesCount32(h.Blob("key").Missing); got != 1 || h.RepairRows() != 1 {
			t.Fatalf("%d shards missing, %d repair rows", got, h.RepairRows())
		}
		h.Expect("key", body)
		if h.Events.Count(blob.EventEarlyAck) != 1 {
			t.Error("no event for the early acknowledgement")
		}
		close(gate)
		h.Eventually("the late shard's repair row is cleared", func() bool { return h.RepairRows() == 0 && h.Blob("key").Missing == 0 })
		h.Expect("key", body)
	})
}

func TestAStuckShardIsCancelledAfterLateMax(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
		h.Nodes.Node(2).SetFault(shardtest.Hang(shardtest.OpCommit))
		began := time.Now()
		h.Put("key", blobtest.RandomBody(1, size))
		if took := time.Since(began); took > h.Writer.WriteIdle*3/4 {
			t.Errorf("the put took %s", took)
		}
		h.Eventually("the stuck writer is cancelled", func() bool { return h.Nodes.Writers() == 0 && h.Pool.InUse() == 0 })
		if h.RepairRows() != 1 || h.Events.Count(blob.EventLanded) != 0 {
			t.Errorf("%d repair rows, %d landings", h.RepairRows(), h.Events.Count(blob.EventLanded))
		}
	})
}

func TestLateStreamsBeyondTheBudgetAreCancelledAtOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts, func(c *object.Config) { c.LateMax, c.LateCount = time.Hour, 1 })
		h.Nodes.Node(2).SetFault(shardtest.Hang(shardtest.OpCommit))
		for i := range 3 {
			h.Put(fmt.Sprint(i), blobtest.RandomBody(1, blobtest.OneSlab))
		}
		h.Eventually("only one stream is left open", func() bool { return h.Nodes.Writers() == 1 })
		health, later := h.Engine.DriveHealth().Health(2), time.Now().Add(time.Hour) // only late streams count that long
		if !health.Suspect(later) {
			t.Error("drive 2 shows no late stream")
		}
		health.AddLateWrites(-1)
		defer health.AddLateWrites(1)
		if health.Suspect(later) {
			t.Error("drive 2 shows more than one late stream")
		}
	})
}

func TestAStreamThatHoldsAPutUpIsDropped(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, blobtest.ShortTimeouts)
		h.Nodes.Node(4).SetFault(shardtest.Hang(shardtest.OpAppend))
		body := blobtest.RandomBody(1, blobtest.ManySlabs)
		began := time.Now()
		h.Put("key", body)
		if took := time.Since(began); took > h.Writer.WriteIdle*3/4 {
			t.Errorf("the put took %s", took)
		}
		if h.Events.Count(blob.EventShardDropped) != 1 || h.RepairRows() != 1 {
			t.Errorf("%d streams dropped, %d repair rows", h.Events.Count(blob.EventShardDropped), h.RepairRows())
		}
		h.Expect("key", body)
	})
}

func TestAStreamIsNotDroppedWhereTheQuorumNeedsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 1}, 0, blobtest.ShortTimeouts)
		h.Nodes.Node(2).SetFault(shardtest.Delay(250*time.Millisecond, shardtest.OpAppend)) // slower than Laggard
		body := blobtest.RandomBody(1, 10<<20)
		h.Put("key", body)
		if h.Events.Count(blob.EventShardDropped) != 0 || h.RepairRows() != 0 {
			t.Errorf("%d streams dropped, %d repair rows", h.Events.Count(blob.EventShardDropped), h.RepairRows())
		}
	})
}

// endings makes bodies that end wrongly in every way.
func endings(size int) map[string]struct {
	body object.Body
	is   func(error) bool
} {
	broken := errors.New("broken reader")
	b := blobtest.RandomBody(9, size)
	type ending = struct {
		body object.Body
		is   func(error) bool
	}
	with := func(r io.Reader) object.Body { x := blobtest.BodyOf(b); x.Reader = r; return x }
	isBroken := func(err error) bool { return err == broken }
	invalid := func(err error) bool { return oerr.Is(err, oerr.InvalidArgument) }
	refusing := blobtest.BodyOf(b)
	refusing.Seal = func() (object.Sealed, error) { return object.Sealed{}, broken }
	return map[string]ending{
		"error in the middle": {with(io.MultiReader(bytes.NewReader(b[:size/2]), iotest.ErrReader(broken))), isBroken},
		"error at the start":  {with(iotest.ErrReader(broken)), isBroken},
		"error at the end":    {with(io.MultiReader(bytes.NewReader(b), iotest.ErrReader(broken))), isBroken},
		"short":               {with(bytes.NewReader(b[:size-1])), func(err error) bool { return invalid(err) && errors.Is(err, io.ErrUnexpectedEOF) }},
		"long":                {with(io.MultiReader(bytes.NewReader(b), bytes.NewReader([]byte{1}))), invalid},
		"seal refuses":        {refusing, isBroken},
	}
}

func TestABodyThatEndsWronglyLeavesNothing(t *testing.T) {
	for _, size := range []int{1, 5000, blobtest.OneSlab, 600 << 10, blobtest.ManySlabs} {
		for name, c := range endings(size) {
			blobtest.InBubble(t, fmt.Sprintf("%s, %d bytes", name, size), func(t *testing.T) {
				h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
				_, err := h.Engine.Put(t.Context(), &object.PutRequest{Bucket: blobtest.Bucket, Key: "key", Body: c.body})
				if !c.is(err) {
					t.Fatalf("put: %v", err)
				}
				h.ExpectNoKey("key")
				h.Eventually("no shard is left", func() bool { return h.Nodes.Shards() == 0 && h.Nodes.Writers() == 0 && h.Pool.InUse() == 0 })
			})
		}
	}
}

func TestARefusedCommitIsAbandonedAndItsShardsRemoved(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		first := blobtest.RandomBody(1, size)
		h.Put("key", first)
		var refused metadata.Blob
		var abandoned atomic.Bool
		h.Router.OnCommand(func(c *metadata.Command) error {
			switch c.Op {
			case metadata.OpPut:
				refused = *c.Version.Parts[0].Blob
			case metadata.OpAbandon:
				abandoned.Store(slices.Equal(c.Blobs, []ident.ID{refused.ID}) && c.Key == "key")
			}
			return nil
		})
		req := h.Request("key", blobtest.RandomBody(2, size))
		req.Precondition.IfNoneMatchAny = true
		if _, err := h.Engine.Put(t.Context(), req); !oerr.Is(err, oerr.PreconditionFailed) {
			t.Fatalf("%v, expected %s", err, oerr.PreconditionFailed)
		}
		h.Eventually("the refused blob is abandoned and its shards are gone", func() bool { return abandoned.Load() && h.Nodes.Shards() == 4 })
		h.Expect("key", first)
		h.Router.OnCommand(func(*metadata.Command) error { return nil })
		v := metadata.Version{ID: ident.New(), Size: int64(size), Parts: []metadata.Part{{Size: int64(size), Blob: &refused}}}
		if _, err := h.Router.Command(t.Context(), blobtest.Bucket, &metadata.Command{Op: metadata.OpPut, Key: "key", Version: &v}); !oerr.Is(err, oerr.Abandoned) {
			t.Errorf("a late commit of the abandoned blob: %v, expected %s", err, oerr.Abandoned)
		}
	})
}

func TestACommitWithoutAnOutcomeIsNeverAbandoned(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, kind := range []oerr.Kind{oerr.OutcomeUnknown, oerr.Unavailable, oerr.DeadlineExceeded} {
			h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
			h.Router.AfterCommand(func(c *metadata.Command) error {
				if c.Op == metadata.OpAbandon {
					t.Error("the blob was abandoned")
				}
				if c.Op == metadata.OpPut {
					return oerr.E("test", kind, errors.New("the answer was lost"))
				}
				return nil
			})
			body := blobtest.RandomBody(1, blobtest.OneSlab)
			if _, err := h.Engine.Put(t.Context(), h.Request("key", body)); !oerr.Is(err, kind) {
				t.Fatalf("%v, expected %s", err, kind)
			}
			h.Eventually("the put is over", func() bool { return h.Writer.InFlight() == 0 })
			h.Expect("key", body) // it happened
		}
	})
}

func TestABodyIsWrittenWhereAQuorumIsWell(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 4)
		h.Nodes.Node(1).SetDown(true) // of 16 groups on 8 nodes, six have both
		h.Nodes.Node(2).SetDown(true)
		h.Writer.NewID = func() ident.ID { // names placement group 0 alone, which has both
			id := ident.New()
			for i := 0; i < len(id); i += 4 {
				id[i] &^= 15 // of 16 groups
			}
			return id
		}
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("again", body)
		h.Expect("again", body)
		large := blobtest.RandomBody(2, blobtest.ManySlabs) // which cannot be written again
		h.Put("large", large)
		h.Expect("large", large)
		h.Writer.NewID = ident.New
		for i := range 40 {
			body := blobtest.RandomBody(uint64(i), blobtest.OneSlab)
			h.Put(fmt.Sprint(i), body)
			h.Expect(fmt.Sprint(i), body)
		}
	})
}

func TestAPutAgainstAnOldMapRefreshesItAndSucceeds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		for i := 1; i <= 4; i++ {
			h.Nodes.Node(ident.Node(i)).SetMinEpoch(ident.Drive(i), 8)
		}
		h.Source.SetNext(blobtest.NewEpoch(h.Source.View(), 8))
		body := blobtest.RandomBody(1, blobtest.OneSlab)
		h.Put("key", body)
		if b := h.Blob("key"); b.Epoch != 8 || b.Missing != 0 {
			t.Errorf("committed %+v", b)
		}
		for i := 1; i <= 4; i++ {
			h.Nodes.Node(ident.Node(i)).SetMinEpoch(ident.Drive(i), 9)
		}
		h.Source.SetNext(blobtest.NewEpoch(h.Source.View(), 9))
		h.Expect("key", body)
	})
}

func TestADeadNodeByTheHintIsNotWaitedFor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0, func(c *object.Config) { c.GraceCold = time.Hour })
		h.Nodes.Node(2).SetFault(shardtest.Hang())
		h.Dead.Store(ident.Node(2), true)
		h.Put("key", blobtest.RandomBody(1, blobtest.OneSlab)) // the test's deadline is the check
	})
}

func TestAClientThatGoesAwayLeavesNothing(t *testing.T) {
	blobtest.BothSizes(t, func(t *testing.T, size int) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		h.Nodes.SetFault(shardtest.Hang(shardtest.OpCommit, shardtest.OpAppend))
		ctx, cancel := context.WithCancel(t.Context())
		go func() {
			h.Eventually("the put has started", func() bool { return h.Writer.InFlight() == 1 && h.Nodes.Writers() == 4 })
			cancel()
		}()
		if _, err := h.Engine.Put(ctx, h.Request("key", blobtest.RandomBody(1, size))); !oerr.Is(err, oerr.Canceled) {
			t.Fatalf("%v, expected %s", err, oerr.Canceled)
		}
		h.Nodes.SetFault(nil)
		h.ExpectNoKey("key")
		h.Eventually("nothing is left", func() bool { return h.Nodes.Shards() == 0 && h.Nodes.Writers() == 0 })
	})
}

func TestDisownedKnowsWhatIsBeingWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blobtest.New(t, erasure.Profile{K: 2, M: 2}, 0)
		entered, leave := make(chan metadata.Blob), make(chan struct{})
		h.Router.OnCommand(func(c *metadata.Command) error {
			if c.Op == metadata.OpPut {
				entered <- *c.Version.Parts[0].Blob
				<-leave
			}
			return nil
		})
		done := make(chan error, 1)
		go func() {
			_, err := h.Engine.Put(context.Background(), h.Request("key", blobtest.RandomBody(1, blobtest.OneSlab)))
			done <- err
		}()
		b := <-entered
		own := h.Writer.StartID
		if h.Engine.Disowned(own, b.WriterPut, b.ID) {
			t.Error("a blob before its commit was disowned")
		}
		if !h.Engine.Disowned(own, b.WriterPut, ident.New()) || !h.Engine.Disowned(own, b.WriterPut+1, b.ID) || !h.Engine.Disowned(ident.New(), b.WriterPut, b.ID) {
			t.Error("a blob that nobody writes was owned")
		}
		close(leave)
		if err := <-done; err != nil {
			t.Fatal(err)
		}
		if !h.Engine.Disowned(own, b.WriterPut, b.ID) {
			t.Error("a blob after its commit was owned")
		}
	})
}
