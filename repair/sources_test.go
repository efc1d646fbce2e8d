package repair

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/blob/read"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
	"objstore/metadata"
	"objstore/shard"
	"objstore/shard/shardtest"
)

const fourSpans = 2 * 4 * read.RebuildSpan // an object whose shards take four spans at 2+2

// rebuildOnce tries the repair row of shard 0 once. It returns the outcome, the other shards that
// were reported, and the error.
func (h *harness) rebuildOnce(b *metadata.Blob) (o shardResult, reported []uint8, err error) {
	row := metadata.RepairRow{Blob: *b, Bucket: h.bucket(), Key: "key", Version: h.version("key").ID, Checked: true}
	stream, _ := h.w.pacer.acquire(h.t.Context(), 0)
	defer stream.release()
	err = h.w.tryRow(h.t.Context(), stream, &job{group: 1, row: row}, &o)
	for len(h.w.outcomes) > 0 {
		reported = append(reported, (<-h.w.outcomes).report.Index)
	}
	return o, reported, err
}

func TestOnlyAnswersAndDepartedDrivesCountAsLoss(t *testing.T) {
	// Shard 0 is corrupt, 1 is missing, 2 is on a node that is down, and 3 is good.
	remove := func(v *cluster.View, d *cluster.Drive) { d.State = cluster.DriveRemoved }
	for name, c := range map[string]struct {
		edit         func(v *cluster.View, d *cluster.Drive)
		silent, lost bool
	}{
		"out":     {edit: func(_ *cluster.View, d *cluster.Drive) { d.Out = true }},
		"removed": {edit: remove, lost: true},
		"given up": {lost: true, edit: func(v *cluster.View, d *cluster.Drive) {
			d.UUID, v.Recovery = ident.New(), &cluster.Recovery{}
			v.Recovery.LostDrives = []ident.ID{d.UUID}
		}},
		"removed, but the old copy is silent": {edit: remove, silent: true},
	} {
		inBubble(t, options{}, func(h *harness) {
			h.put("key", fourSpans)
			b := h.blob("key")
			h.mem(b, 0).Corrupt(h.ref(b, 0), read.RebuildSpan+shard.BlockSize)
			h.mem(b, 1).Drop(h.ref(b, 1))
			h.mem(b, 2).SetDown(true)
			h.source.Edit(func(v *cluster.View) { c.edit(v, v.Drives[h.ref(b, 2).Drive]) })
			if c.silent { // and it is all that is left
				h.mem(b, 3).Drop(h.ref(b, 3))
				b.Missing |= 1 << 3
				h.mem(b, 0).SetFault(shardtest.Hang(shardtest.OpRead))
			}
			o, reported, err := h.rebuildOnce(b)
			want := map[bool]oerr.Kind{true: oerr.Corrupt, false: oerr.Unavailable}[c.lost]
			if (o.State == shardLost) != c.lost || !oerr.Is(err, want) || !slices.Equal(reported, []uint8{1}) {
				t.Errorf("%s: lost %t, reported %v: %v", name, o.State == shardLost, reported, err)
			}
		})
	}
}

func TestARebuildWaitsForAHungHolderOnceAndReportsACorruptOneOnce(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", fourSpans)
		b := h.blob("key")
		h.mem(b, 1).SetFault(shardtest.Hang(shardtest.OpRead))
		for span := range uint64(4) {
			h.mem(b, 0).Corrupt(h.ref(b, 0), span*read.RebuildSpan)
			h.mem(b, 2).Corrupt(h.ref(b, 2), span*read.RebuildSpan+shard.BlockSize)
		}
		_, reported, err := h.rebuildOnce(b)
		if n := h.mem(b, 1).Calls(shardtest.OpRead); !h.has(b, 0) || n != 1 || !slices.Equal(reported, []uint8{2}) {
			t.Errorf("%d reads of the hung drive, reported %v: %v", n, reported, err)
		}
	})
}

func TestARebuildDoesNotHedge(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		h.put("key", small)
		b := h.blob("key")
		h.mem(b, 0).Drop(h.ref(b, 0))
		h.mem(b, 1).SetFault(shardtest.Delay(callTimeout-time.Second, shardtest.OpRead))
		_, _, err := h.rebuildOnce(b)
		if n := h.mem(b, 3).Calls(shardtest.OpRead); !h.has(b, 0) || n != 0 {
			t.Errorf("%d reads of a third shard: %v", n, err)
		}
	})
}

func TestARebuildFollowsASourceThatMovesMeanwhile(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", fourSpans)
		b := h.blob("key")
		h.mem(b, 0).Drop(h.ref(b, 0))
		h.mem(b, 3).Drop(h.ref(b, 3))
		from, old := h.mem(b, 1), h.ref(b, 1)
		data, _ := from.Data(old)
		h.startMove(b, 1)
		h.source.Edit(func(v *cluster.View) { v.Drives[old.Drive].Out = true }) // so the target is asked first
		carry := sync.OnceFunc(func() {
			h.write(b, 1, data)
			from.Drop(old)
		})
		from.SetFault(func(_ context.Context, c shardtest.Call) error {
			if c.Op == shardtest.OpRead && c.Offset > 0 {
				carry()
			}
			return nil
		})
		if _, reported, err := h.rebuildOnce(b); !h.has(b, 0) || !slices.Equal(reported, []uint8{3}) {
			t.Errorf("reported %v: %v", reported, err)
		}
	})
}

func TestARebuildAsksOnceForAShardThatHasNotLeftItsFailedDrive(t *testing.T) {
	inBubble(t, options{spare: 1}, func(h *harness) {
		h.put("key", fourSpans)
		b := h.blob("key")
		h.mem(b, 0).Drop(h.ref(b, 0))
		old := h.ref(b, 1)
		h.startMove(b, 1)
		h.source.Edit(func(v *cluster.View) { v.Drives[old.Drive].Out = true })
		_, _, err := h.rebuildOnce(b)
		if n := h.mem(b, 1).Calls(shardtest.OpRead); !h.has(b, 0) || n != 1 {
			t.Errorf("%d reads of the move's target: %v", n, err)
		}
	})
}

func TestALargeBlobWithSmallCellsIsRebuilt(t *testing.T) {
	for _, p := range []erasure.Profile{{K: 1, M: 2}, {K: 20, M: 2}} {
		inBubble(t, options{profile: p}, func(h *harness) {
			h.put("key", 1)
			b := h.blob("key")
			b.ID = ident.New()
			b.Size = int64(p.K) * (shard.SegmentLimit + 5000)
			b.CellSize = 64 << 10
			shards := make([][]byte, p.N())
			for i := range shards {
				shards[i] = testrand.Bytes(int(shardLength(b)), i, 0)
			}
			codec, err := h.w.drives.Codecs.Get(p)
			if err != nil || codec.Encode(shards) != nil {
				t.Fatal("cannot encode", err)
			}
			for i, data := range shards {
				b.Digests[i] = shard.Digest(shard.AppendCRCs(nil, b.ID, uint8(i), 0, data))
				h.write(b, i, data)
			}
			h.mem(b, 0).Drop(h.ref(b, 0))
			h.mem(b, 1).Corrupt(h.ref(b, 1), 0) // two bad blocks in one step
			h.mem(b, 2).Corrupt(h.ref(b, 2), shard.BlockSize)
			_, _, rebuildErr := h.rebuildOnce(b)
			if !h.has(b, 0) {
				t.Errorf("%s: %v", p, rebuildErr)
			}
		})
	}
}

// lax is a dialer whose drives serve a read whatever digest it names, and whose writers keep each
// buffer until they get the next, as after a refused RDMA offer.
type lax struct{ shard.Dialer }

type laxEndpoint struct{ shard.Endpoint }

type laxWriter struct{ holdingWriter }

func (d lax) Endpoint(n ident.Node, length uint64) (shard.Endpoint, string) {
	ep, name := d.Dialer.Endpoint(n, length)
	return laxEndpoint{ep}, name
}

func (e laxEndpoint) Read(ctx context.Context, req shard.ReadRequest, _ *shard.Buf, dst []byte) ([]uint32, error) {
	req.Digest = 0
	return e.Endpoint.Read(ctx, req, nil, dst)
}

func (e laxEndpoint) Create(ctx context.Context, spec shard.Spec) (shard.Writer, error) {
	w, err := e.Endpoint.Create(ctx, spec)
	return &laxWriter{holdingWriter{Writer: w}}, err
}

func (w *laxWriter) Append(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	w.release()
	return w.holdingWriter.Append(ctx, buf, data, crcs)
}

func (w *laxWriter) AppendChecked(ctx context.Context, buf *shard.Buf, data []byte, crcs []uint32) error {
	return w.Append(ctx, buf, data, crcs)
}

func (*laxWriter) Pause(context.Context) error { return nil }

func dialLax(d shard.Dialer) shard.Dialer { return lax{d} }

func TestAWrongResultIsTracedToItsSource(t *testing.T) {
	inBubble(t, options{dialer: dialLax}, func(h *harness) {
		h.put("key", 20<<10)
		b := h.blob("key")
		h.mem(b, 0).Drop(h.ref(b, 0))
		h.write(b, 1, make([]byte, 12<<10))
		if _, reported, err := h.rebuildOnce(b); !h.has(b, 0) || !slices.Equal(reported, []uint8{1}) {
			t.Errorf("reported %v: %v", reported, err)
		}
	})
}

func TestRebuildsEndAlthoughWritersKeepBuffersOfASmallRegion(t *testing.T) {
	region, err := unix.Mmap(-1, 0, 8<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = unix.Munmap(region) }()
	inBubble(t, options{region: region, pool: 8 << 20, dialer: dialLax}, func(h *harness) {
		for i := range 6 {
			key := fmt.Sprint("key", i)
			h.put(key, fourSpans)
			h.mem(h.blob(key), 0).Drop(h.ref(h.blob(key), 0))
			h.report(key, 0)
		}
		h.slowly()
		h.run()
		h.within(10*time.Second, "all are repaired", h.repaired)
	})
}
