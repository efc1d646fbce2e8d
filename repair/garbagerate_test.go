package repair

import (
	"context"
	"encoding/binary"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/object/objecttest"
	"objstore/shard"
)

// The assumed costs in a cluster whose clients saturate its drives and one metadata group.
const (
	busyGroupWait = 120 * time.Millisecond // 256 calls of 23 gateways, at 50,000 a second
	busyDriveWait = 40 * time.Millisecond  // two syncs, each behind 16 writes of 4 MiB
	rowReadTime   = 2 * time.Microsecond
	rowEndTime    = 5 * time.Microsecond
	unlinkTime    = 100 * time.Microsecond
)

// serialResource does one piece of work at a time.
type serialResource struct {
	mu   sync.Mutex
	free time.Time
}

// book queues work, and returns the time until it is done.
func (r *serialResource) book(work time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	wait := max(time.Until(r.free), 0) + work
	r.free = time.Now().Add(wait)
	return wait
}

// busyCluster models 24 nodes of 12 drives at 8+4 for a collector. Its garbage rows are numbered,
// and all are due.
type busyCluster struct {
	router.API
	wire.Caller
	t       *testing.T
	w       *Worker
	deletes []atomic.Int32 // by row
	ended   []atomic.Bool
	drives  [24 * 12]serialResource
	apply   serialResource
	// leased answers a node's question about one row. It may be nil.
	leased func(row int) (bool, error)
}

func newBusyCluster(t *testing.T, rows int) *busyCluster {
	c := &busyCluster{t: t, deletes: make([]atomic.Int32, rows), ended: make([]atomic.Bool, rows)}
	profile := erasure.Profile{K: 8, M: 4}
	source := objecttest.NewSource(profile, 24)
	source.Edit(func(v *cluster.View) {
		v.PGs = make([]cluster.PG, len(c.drives)/profile.N())
		for i := range c.drives {
			d := &cluster.Drive{ID: ident.Drive(i + 1), Node: ident.Node(i%24 + 1)}
			v.Drives[d.ID] = d
			pg := &v.PGs[i/profile.N()]
			pg.Drives = append(pg.Drives, d.ID)
		}
		v.Groups = map[ident.Group]*cluster.Group{}
		for g := range ident.Group(17) {
			v.Groups[g] = &cluster.Group{ID: g}
		}
	})
	c.w = newWorker(Config{}, Deps{Router: c, Source: source, Dialer: c, Peers: c, Pool: new(shard.Pool),
		Leads: func() []ident.Group { return []ident.Group{1} },
		Alive: func(ident.Node) bool { return true },
		Event: func(kind, detail string) { t.Error(kind, detail) }})
	return c
}

func rowNumber(id []byte) int { return int(binary.BigEndian.Uint32(id)) }

// round runs one round of the collector, and returns the number of rows that are left.
func (c *busyCluster) round() int {
	c.w.garbageRound(c.t.Context())
	c.w.collectors.wait()
	return len(c.ended) - int(c.w.Metrics.GarbageBlobs.Load())
}

func (c *busyCluster) GroupQuery(ctx context.Context, _ ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	size := q.Max
	a := &metadata.Answer{Garbage: make([]metadata.GarbageRow, 0, size)}
	row, _ := strconv.Atoi(q.After)
	for ; row < len(c.ended) && len(a.Garbage) < size; row++ {
		if !c.ended[row].Load() {
			b := metadata.Blob{K: 8, M: 4, PG: ident.PG(row % 24), Size: 1}
			binary.BigEndian.PutUint32(b.ID[:], uint32(row))
			a.Garbage = append(a.Garbage, metadata.GarbageRow{Blob: b, Created: 1})
		}
	}
	a.Truncated, a.Next = row < len(c.ended), strconv.Itoa(row)
	retry.Pause(ctx, busyGroupWait+time.Duration(len(a.Garbage))*rowReadTime)
	return a, nil
}

func (c *busyCluster) GroupCommand(ctx context.Context, _ ident.Group, cmd *metadata.Command) (metadata.Result, error) {
	for _, id := range cmd.Blobs {
		row := rowNumber(id[:])
		if n := c.deletes[row].Load(); n != 12 || c.ended[row].Swap(true) {
			c.t.Errorf("row %d ended after %d deletes, expected once after 12", row, n)
		}
	}
	retry.Pause(ctx, busyGroupWait+c.apply.book(time.Duration(len(cmd.Blobs))*rowEndTime))
	return metadata.Result{}, nil
}

func (c *busyCluster) Call(ctx context.Context, node ident.Node, _ wire.Method, req []byte) ([]byte, error) {
	const entryBytes = 20
	n := len(req) / entryBytes
	if n > readlease.MaxBlobs {
		c.t.Errorf("a question about %d blobs", n)
	}
	retry.Pause(ctx, 10*time.Millisecond)
	reply := make([]byte, (n+7)/8)
	for i := 0; i < n && node == gateway && c.leased != nil; i++ {
		leased, err := c.leased(rowNumber(req[i*entryBytes:]))
		if err != nil {
			return nil, err
		}
		if leased {
			reply[i/8] |= 1 << (i % 8)
		}
	}
	return reply, nil
}

type busyEndpoint struct {
	shard.Endpoint
	c *busyCluster
}

func (c *busyCluster) Endpoint(ident.Node, uint64) (shard.Endpoint, string) {
	return busyEndpoint{c: c}, "tcp"
}

func (e busyEndpoint) Delete(ctx context.Context, refs []shard.Ref) []error {
	drive := &e.c.drives[refs[0].Drive-1]
	retry.Pause(ctx, busyDriveWait+drive.book(time.Duration(len(refs))*unlinkTime))
	for i := range refs {
		e.c.deletes[rowNumber(refs[i].Blob[:])].Add(1)
	}
	return make([]error, len(refs))
}

//test:race-soak
func TestGarbageGoesFasterThanASaturatedGroupCommitsParts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rows, partsPerSecond = 96_000, 50_000
		began := time.Now()
		left := newBusyCluster(t, rows).round()
		rate := rows / time.Since(began).Seconds()
		t.Logf("%.0f blobs a second", rate)
		if left != 0 || rate < 1.25*partsPerSecond {
			t.Errorf("%d rows are left, and clients replace %d a second", left, partsPerSecond)
		}
	})
}

func TestEachConcurrentBatchWaitsForItsOwnReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const batches, unanswered = 3, readlease.MaxBlobs + 1
		c := newBusyCluster(t, batches*readlease.MaxBlobs)
		var silence error = oerr.E("test", oerr.Unavailable, nil)
		c.leased = func(row int) (bool, error) {
			if row == unanswered {
				return false, silence
			}
			return row%readlease.MaxBlobs == 0, nil
		}
		if left := c.round(); left < readlease.MaxBlobs || c.deletes[unanswered].Load() != 0 {
			t.Fatalf("%d rows are left, although a batch's readers are unknown", left)
		}
		if !c.w.deps.Cursors.Load("garbage/1").Ended.IsZero() {
			t.Error("the pass ended without one of its batches")
		}

		silence = nil
		pass(roundMax)
		left := c.round()
		if blobs, bytes := c.w.GarbageWaiting(); left != batches || blobs != batches || bytes != batches {
			t.Fatalf("%d rows are left, and %d of %d bytes reported, expected %d", left, blobs, bytes, batches)
		}

		c.leased = nil
		pass(roundMax)
		if left := c.round(); left != 0 {
			t.Errorf("%d rows are left without readers", left)
		}
	})
}

func TestOnlyLargeClustersCollectBatchesConcurrently(t *testing.T) {
	for _, c := range []struct{ nodes, drivesEach, want int }{
		{4, 1, 1}, {3, 12, 1}, {12, 12, 4}, {24, 12, 8}, {200, 12, 8}, {24, 48, 2}, {2, 100, 1},
	} {
		v := objecttest.NewSource(profile22, c.nodes).View()
		for i := range c.nodes * c.drivesEach {
			v.Drives[ident.Drive(i+1)] = &cluster.Drive{}
		}
		if got := concurrentBatches(v); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}

func TestARowThatAppearsDuringASlowStepKeepsItsGrace(t *testing.T) {
	inBubble(t, options{}, func(h *harness) {
		const rows = 10 // of a page each
		abandon := func(id ident.ID) {
			cmd := &metadata.Command{Op: metadata.OpAbandon, Key: "key", Blobs: []ident.ID{id}}
			if _, err := h.router.CommandByID(h.t.Context(), h.bucket(), cmd); err != nil {
				t.Error(err)
			}
		}
		for i := range byte(rows) {
			abandon(ident.ID{i + 1})
		}
		h.connect()
		h.router.QueryDelay.Store(int64(10 * time.Second))
		h.w.garbageRound(h.t.Context())
		pass(stampLag + 25*time.Second)
		abandon(ident.ID{rows + 1})
		h.w.collectors.wait()
		if n := h.garbage(); n != rows+1 {
			t.Errorf("%d of %d rows are left", n, rows+1)
		}
	})
}
