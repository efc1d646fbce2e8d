package read_test

import (
	"bytes"
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob"
	"objstore/blob/blobtest"
	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/object/objecttest"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// rebuilding is a blob whose shard 0 is to be rebuilt.
type rebuilding struct {
	*blobtest.Harness
	b        *metadata.Blob
	want     []byte        // of shard 0
	reported atomic.Uint32 // a bit for each shard that OnDamage has named
	between  func(context.Context) error
	maxReads func() int
}

func newRebuilding(t *testing.T, shardBytes int) *rebuilding {
	return newRebuildingAt(t, blobtest.TwoPlusTwo, shardBytes)
}

func newRebuildingAt(t *testing.T, p erasure.Profile, shardBytes int) *rebuilding {
	s := &rebuilding{Harness: blobtest.New(t, p, p.N())}
	s.Put("key", blobtest.RandomBody(1, int(p.K)*shardBytes))
	s.b = s.Blob("key")
	s.want = s.data(0)
	return s
}

func (s *rebuilding) data(i int) []byte {
	data, _ := s.Mem(s.b, i).Data(s.Ref(s.b, i))
	return data
}

func (s *rebuilding) drop(shards ...int) {
	for _, i := range shards {
		s.Mem(s.b, i).Drop(s.Ref(s.b, i))
	}
}

// startMove gives slot i to an empty drive, and returns the node that still has the shard.
func (s *rebuilding) startMove(i int) *shardtest.Mem {
	source := s.Mem(s.b, i)
	to := blobtest.OppositeDrive(s.Ref(s.b, i).Drive, blobtest.TwoPlusTwo)
	s.Source.Set(objecttest.Moved(s.Source.View(), s.b.PG, i, to))
	return source
}

func (s *rebuilding) run(ctx context.Context) (*read.Rebuild, error) {
	spec := shard.Spec{Ref: s.Ref(s.b, 0), K: s.b.K, M: s.b.M, CellSize: s.b.CellSize,
		Length: uint64(len(s.want)), BodyLen: uint64(s.b.Size), Key: "key"}
	r := &read.Rebuild{
		Copy:   blob.Copy{Blob: s.b, Spec: spec, To: s.Mem(s.b, 0), Timeout: time.Second},
		Drives: s.Drives, Pool: read.NewRebuildPool(s.Pool), CallTimeout: time.Second, Between: s.between,
		MaxReads: s.maxReads,
		OnDamage: func(i uint8) { s.reported.Or(1 << i) },
	}
	return r, r.Run(ctx)
}

func (s *rebuilding) expectRebuilt() {
	s.T.Helper()
	r, err := s.run(s.T.Context())
	if err != nil || r.Lost || !bytes.Equal(s.data(0), s.want) {
		s.T.Fatalf("the rebuild ended with %v (lost: %t), or wrote other bytes", err, r.Lost)
	}
}

func (s *rebuilding) expectFailure(lost bool) {
	s.T.Helper()
	before := s.data(0)
	r, err := s.run(s.T.Context())
	if err == nil || r.Lost != lost || !bytes.Equal(s.data(0), before) {
		s.T.Fatalf("the rebuild ended with %v (lost: %t), or changed the old copy", err, r.Lost)
	}
}

func TestARebuiltMiBTakesOneReadOfEachSource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const mib = 3
		s := newRebuildingAt(t, erasure.Profile{K: 8, M: 4}, mib<<20)
		s.drop(0)
		s.expectRebuilt()
		reads := 0
		for i := range s.b.Digests {
			reads += s.Mem(s.b, i).Calls(shardtest.OpRead)
		}
		if reads != 8*mib {
			t.Errorf("%d reads for %d MiB at 8+4", reads, mib)
		}
	})
}

func TestARebuildReadsFewSourcesAtOnceUnlessTheyAreSlow(t *testing.T) {
	for _, c := range []struct{ reads, eachMS, wantMS int }{{8, 10, 10}, {2, 10, 40}, {1, 900, 1150}} {
		synctest.Test(t, func(t *testing.T) {
			s := newRebuildingAt(t, erasure.Profile{K: 8, M: 4}, shard.BlockSize)
			s.drop(0)
			s.maxReads = func() int { return c.reads }
			s.Nodes.SetFault(shardtest.Delay(time.Duration(c.eachMS)*time.Millisecond, shardtest.OpRead))
			began := time.Now()
			s.expectRebuilt()
			if took := time.Since(began); took.Milliseconds() != int64(c.wantMS) {
				t.Errorf("%+v: took %s", c, took)
			}
		})
	}
}

func TestAShardIsLostOnlyWhenTheDrivesSaySo(t *testing.T) {
	for name, silence := range map[string]func(s *rebuilding, i int){
		"down":       func(s *rebuilding, i int) { s.Mem(s.b, i).SetFault(shardtest.Fail(oerr.Unavailable)) },
		"hung":       func(s *rebuilding, i int) { s.Mem(s.b, i).SetFault(shardtest.Hang()) },
		"seems dead": func(s *rebuilding, i int) { s.Dead.Store(ident.Node(s.Ref(s.b, i).Drive), true) },
		"the source of a move is down": func(s *rebuilding, i int) {
			s.startMove(i).SetFault(shardtest.Fail(oerr.Unavailable))
		},
	} {
		for silent, missing := range [][]int{{1, 2, 3}, {0, 2}} { // the silent shard is needed
			blobtest.InBubble(t, fmt.Sprint(name, ", shard ", silent), func(t *testing.T) {
				s := newRebuilding(t, shard.BlockSize)
				holder := s.Mem(s.b, silent)
				ref := s.Ref(s.b, silent)
				s.drop(missing...)
				silence(s, silent)
				s.expectFailure(false)

				s.Nodes.SetFault(nil)
				s.Dead.Clear()
				time.Sleep(blob.HoldMax)
				s.expectRebuilt()

				s.drop(0)
				holder.Drop(ref)
				s.expectFailure(true)
			})
		}
	}
}

func TestTheShardOfARemovedDriveCountsAsMissing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRebuilding(t, shard.BlockSize)
		s.drop(0, 1)
		s.Mem(s.b, 2).SetDown(true)
		s.expectFailure(false)
		s.Source.Edit(func(v *cluster.View) { v.Drives[s.Ref(s.b, 2).Drive].State = cluster.DriveRemoved })
		s.expectFailure(true)
	})
}

func TestARebuildUsesTheGoodBlocksOfDamagedShards(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRebuilding(t, 4*shard.BlockSize)
		for i := range 4 {
			s.Mem(s.b, i).Corrupt(s.Ref(s.b, i), uint64(i)*shard.BlockSize)
		}
		s.expectRebuilt()
		if got := s.reported.Load(); got != 0b1110 {
			t.Errorf("reported shards %04b, expected the three others", got)
		}
	})
}

func TestARebuildThatCannotReadItsSourcesDoesNotTouchTheTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRebuilding(t, shard.BlockSize)
		s.drop(1, 2)
		target := s.Mem(s.b, 0)
		target.Corrupt(s.Ref(s.b, 0), 0)
		creates := target.Calls(shardtest.OpCreate)
		s.expectFailure(true)
		if target.Calls(shardtest.OpCreate) != creates {
			t.Error("a new copy was begun")
		}
	})
}

func TestARebuildFindsAShardThatArrivesAtTheTargetOfItsMove(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRebuilding(t, 3*read.RebuildSpan)
		s.drop(0, 2)
		data := s.data(1)
		old := s.Ref(s.b, 1)
		source := s.startMove(1)
		s.Drives.Slow = func(_ ident.Node, d ident.Drive) bool { return d == old.Drive } // it is asked last
		s.between = func(context.Context) error {
			s.Forge(s.b, 1, data)
			source.Drop(old)
			return nil
		}
		s.expectRebuilt()
	})
}

// uncheckedReads are drives that ignore the digest in a read.
type uncheckedReads struct {
	shard.Dialer
	unsure bool // Stat cannot find out the state of a shard
}

type uncheckedEndpoint struct {
	shard.Endpoint
	unsure bool
}

func (d uncheckedReads) Endpoint(node ident.Node, length uint64) (shard.Endpoint, string) {
	ep, transport := d.Dialer.Endpoint(node, length)
	return uncheckedEndpoint{ep, d.unsure}, transport
}

func (e uncheckedEndpoint) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	req.Digest = 0
	return e.Endpoint.Read(ctx, req, nil, dst)
}

func (e uncheckedEndpoint) Stat(ctx context.Context, ref shard.Ref, verify bool) (shard.Info, error) {
	if e.unsure {
		return shard.Info{State: shard.StateUnknown}, nil
	}
	return e.Endpoint.Stat(ctx, ref, verify)
}

func TestARebuildDropsASourceWithOtherBytesOnlyWhenItsDriveConfirmsThem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRebuilding(t, shard.BlockSize)
		s.Dial(uncheckedReads{Dialer: s.Nodes, unsure: true})
		s.drop(0)
		s.Forge(s.b, 1, blobtest.RandomBody(2, len(s.want)))
		s.expectFailure(false)
		s.Dial(uncheckedReads{Dialer: s.Nodes})
		s.expectRebuilt()
		if got := s.reported.Load(); got != 0b0010 {
			t.Errorf("reported shards %04b, expected only shard 1", got)
		}
	})
}

// A rebuild reuses its buffer, and the caller reads its results, so no read may outlive its fetch.
func TestACancelledRebuildWaitsForItsReads(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newRebuilding(t, shard.BlockSize)
		var running atomic.Int32
		s.Nodes.SetFault(func(context.Context, shardtest.Call) error {
			running.Add(1)
			defer running.Add(-1)
			time.Sleep(time.Second)
			return nil
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
		defer cancel()
		r, err := s.run(ctx)
		if err == nil || r.Lost || running.Load() != 0 {
			t.Errorf("ended with %v (lost: %t), while %d reads run", err, r.Lost, running.Load())
		}
	})
}
