package repair

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/blob"
	"objstore/blob/readlease"
	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// In a moveRig, every PG starts on drives 1 to 4, and drives 5 to 7 are empty. Node i has drive i.
const (
	rigPGs   = 4
	rigNodes = 7
)

// moveRig is a harness with a worker on every node and the real state machine of group 0. Node 1 leads all groups.
type moveRig struct {
	*harness
	config  Config
	change  func(*Deps) // of the workers that start from now on
	groups  []ident.Group
	cursors *FileCursors
	bodies  map[string][]byte
	load    [rigNodes + 1]atomic.Int64 // of clients, in thousandths
	fences  [rigNodes + 1]atomic.Uint64
	workers [rigNodes + 1]atomic.Pointer[rigWorker]
	onCall  atomic.Pointer[func(ident.Node, []moveShard)]
	onExec  atomic.Pointer[func(*cluster.Command) error]
	delayed atomic.Pointer[func(shard.Ref) bool] // takes over a delete

	mu    sync.Mutex
	state *cluster.State
}

type rigWorker struct {
	*Worker
	handlers map[wire.Method]wire.Handler
	stop     func()
}

type rigOptions struct {
	groups int // with 2, keys that start with "2" are in group 2
	rate   int64

	unindexed bool // the bucket gets no PG index until the test replaces the router's OnCommand
}

func inMoveRig(t *testing.T, o rigOptions, f func(r *moveRig)) {
	t.Helper()
	inBubble(t, options{spare: rigNodes - profile22.N()}, func(h *harness) {
		r := &moveRig{harness: h, state: cluster.NewState(), bodies: map[string][]byte{}, cursors: NewFileCursors(func() []string { return nil }),
			config: Config{Concurrency: 4, CommitAge: time.Hour, GarbageGrace: time.Hour, MoveRate: o.rate}}
		r.form(max(o.groups, 1))
		if o.unindexed {
			r.router.OnCommand(refuseIndexing)
		}
		for node := range ident.Node(rigNodes) {
			r.restart(node + 1)
		}
		defer func() {
			for node := range rigNodes {
				r.workers[node+1].Load().stop()
			}
		}()
		f(r)
	})
}

func (r *moveRig) form(groups int) {
	bucket := r.bucket()
	r.exec(cluster.Command{Op: cluster.OpInit, ClusterID: ident.New(), Format: cluster.FormatVersion, Expect: 1, AccessKey: "root-access", Secret: "root-secret-value",
		CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	r.exec(cluster.Command{Op: cluster.OpRaiseFormat, Format: format.Newest})
	for i := 1; i <= rigNodes; i++ {
		addr := fmt.Sprintf("127.0.0.%d:", i)
		join := cluster.Command{Op: cluster.OpAddNode, Node: &cluster.Node{Name: fmt.Sprint("n", i), S3: addr + "1", Admin: addr + "2",
			Internode: addr + "3", Gossip: addr + "4", StartID: r.start}}
		if i > 1 {
			join.Token = fmt.Sprintf("%064x", i)
			r.exec(cluster.Command{Op: cluster.OpAddToken, Token: join.Token, Expires: 1 << 50})
		}
		r.exec(join)
		r.exec(cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: ident.Node(i), UUID: ident.New(), Path: "/data", Capacity: 1 << 40}})
		if i == profile22.N() {
			r.exec(cluster.Command{Op: cluster.OpForm, Profile: profile22, PGCount: rigPGs, GroupCount: groups})
		}
	}
	r.exec(cluster.Command{Op: cluster.OpCreateBucket, Bucket: testBucket, BucketID: bucket, Owner: "root"})
	r.exec(cluster.Command{Op: cluster.OpBucketState, Bucket: testBucket, BucketID: bucket, State: uint8(cluster.BucketActive)})
	r.groups = groupsOf(r.View())
}

// restart gives a node a new worker. Only the cursors survive.
func (r *moveRig) restart(node ident.Node) {
	if old := r.workers[node].Load(); old != nil {
		old.stop()
	}
	cfg, deps := r.config, r.w.deps
	cfg.Self = node
	deps.Source = r
	deps.Peers = r
	deps.Dialer = r
	deps.DriveHealth = &blob.HealthTable{Slow: r.isSetAside}
	deps.Router = groupRouter{r.pages, len(r.groups)}
	if r.change != nil {
		r.change(&deps)
	}
	deps.Leads, deps.Cursors = func() []ident.Group { return nil }, memoryCursors()
	if node == 1 {
		deps.Leads, deps.Cursors = func() []ident.Group { return r.groups }, r.cursors
	}
	deps.FenceDeletes = func(d ident.Drive, epoch uint64) error {
		r.fences[d].Store(max(epoch, r.fences[d].Load()))
		return nil
	}
	deps.ClientLoad = func() float64 { return float64(r.load[node].Load()) / 1000 }
	r.fences[node].Store(0)
	w := &rigWorker{Worker: New(cfg, deps), handlers: map[wire.Method]wire.Handler{wire.MethodReadLeases: new(readlease.Table).Serve}}
	w.pacer.least = 0.1 // whatever this machine has
	w.ServeMoves(func(m wire.Method, _ wire.Role, h wire.Handler) { w.handlers[m] = h })
	w.handlers[wire.MethodRepairStatus] = w.ServeStatus
	if node == 1 {
		w.handlers[wire.MethodReadLeases] = r.e.ServeReadLeases
	}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { w.Run(ctx) })
	w.stop = func() {
		cancel()
		wg.Wait()
	}
	r.workers[node].Store(w)
}

// groupRouter divides the rows of the one real group among several.
type groupRouter struct {
	router.API
	groups int
}

func (g groupRouter) GroupQuery(ctx context.Context, group ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	a, err := g.API.GroupQuery(ctx, group, q)
	if err == nil && g.groups > 1 {
		a.Blobs = slices.DeleteFunc(a.Blobs, func(b metadata.BlobRef) bool { return strings.HasPrefix(b.Key, "2") != (group == 2) })
	}
	return a, err
}

func (r *moveRig) View() *cluster.View                             { return r.source.View() }
func (r *moveRig) Sync(ctx context.Context) (*cluster.View, error) { return r.View(), ctx.Err() }

func (r *moveRig) Exec(_ context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if f := r.onExec.Load(); f != nil {
		if err := (*f)(cmd); err != nil {
			return cluster.CommandResult{}, err
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	cmd.RequestID, cmd.Now = ident.New(), time.Now().UnixMilli()
	res := r.state.Apply(cmd)
	r.source.Set(r.state.View())
	return res, res.Err()
}

func (r *moveRig) exec(cmd cluster.Command) {
	r.t.Helper()
	if _, err := r.Exec(context.Background(), &cmd); err != nil {
		r.t.Errorf("%s: %v", cmd.Op, err)
	}
}

func (r *moveRig) Send(ident.Node, wire.Method, []byte) bool { return false }

func (r *moveRig) Call(ctx context.Context, node ident.Node, m wire.Method, req []byte) ([]byte, error) {
	w := r.workers[node].Load()
	if _, dead := r.dead.Load(node); dead || w == nil || ctx.Err() != nil {
		return nil, oerr.Errorf("test", oerr.Unavailable, "node %d is down", node)
	}
	if f := r.onCall.Load(); f != nil && m == wire.MethodMoveShards {
		_, shards, _ := decodeMoveRequest(req)
		(*f)(node, shards)
	}
	return w.handlers[m](ctx, wire.Peer{}, req)
}

// fencedMem adds the store's delete fence to a node in memory.
type fencedMem struct {
	*shardtest.Mem
	r *moveRig
}

func (r *moveRig) Endpoint(node ident.Node, _ uint64) (shard.Endpoint, string) {
	return fencedMem{r.nodes.Node(node), r}, "tcp"
}

func (m fencedMem) Delete(ctx context.Context, refs []shard.Ref) []error {
	errs := make([]error, len(refs))
	for i, ref := range refs {
		if f := m.r.delayed.Load(); f != nil && (*f)(ref) {
			errs[i] = oerr.Errorf("test", oerr.DeadlineExceeded, "the delete is delayed")
		} else if ref.Epoch < m.r.fences[ref.Drive].Load() {
			errs[i] = oerr.Errorf("test", oerr.StaleEpoch, "the delete is fenced")
		} else {
			errs[i] = m.Mem.Delete(ctx, refs[i:i+1])[0]
		}
	}
	return errs
}

func (r *moveRig) fill(prefix string, count, size int) {
	for i := range count {
		key := fmt.Sprint(prefix, i)
		r.bodies[key] = r.put(key, size)
	}
}

// slotsOn lists moves of all slots on a drive, in the given PGs or in all.
func (r *moveRig) slotsOn(from, to ident.Drive, reason cluster.MoveReason, pgs ...ident.PG) (moves []cluster.SlotMove) {
	for _, pg := range r.View().PGs {
		if slot := slices.Index(pg.Drives, from); slot >= 0 && (len(pgs) == 0 || slices.Contains(pgs, pg.ID)) {
			moves = append(moves, cluster.SlotMove{PG: pg.ID, Slot: uint8(slot), From: from, To: to, Reason: reason})
		}
	}
	return moves
}

// begin starts moves, and raises the span's minimum epoch as the controller does.
func (r *moveRig) begin(moves ...[]cluster.SlotMove) {
	r.exec(cluster.Command{Op: cluster.OpStartMoves, Epoch: r.View().Epoch, Moves: slices.Concat(moves...)})
	r.raise()
}

func (r *moveRig) drain(from, to ident.Drive) { r.begin(r.slotsOn(from, to, cluster.MoveDrain)) }

func (r *moveRig) setDown(node ident.Node, down bool) {
	r.nodes.Node(node).SetDown(down)
	r.dead.Delete(node)
	if down {
		r.dead.Store(node, true)
	}
}

func (r *moveRig) markOut(d ident.Drive) {
	r.exec(cluster.Command{Op: cluster.OpDriveHealth, Drives: []cluster.Drive{{ID: d, Incarnation: 1, Out: true, DownSince: 1}}})
}

func (r *moveRig) set(name, value string) {
	r.exec(cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{name: value}})
}

func (r *moveRig) moving() (n int) {
	eachMove(r.View(), func(moveID, *cluster.PG, *cluster.Move) { n++ })
	return n
}

func (r *moveRig) shardsOn(node ident.Node) int { return r.nodes.Node(node).Shards() }

// done waits for the end of all moves, and expects every object's shards on its drives.
func (r *moveRig) done() {
	r.t.Helper()
	r.within(10*time.Minute, "the moves end", func() bool { return r.moving() == 0 })
	for key := range r.bodies {
		r.whole(key)
	}
}

// clean is done, and also expects no other shards and no sweep.
func (r *moveRig) clean() {
	r.t.Helper()
	r.done()
	if have, want := r.nodes.Shards(), len(r.bodies)*profile22.N(); have != want {
		r.t.Errorf("%d shards on all drives, expected %d", have, want)
	}
	for id, d := range r.View().Drives {
		if d.Sweep != 0 {
			r.t.Errorf("drive %d is to be swept", id)
		}
	}
}

// once runs f before the first call of this kind to a node.
func (r *moveRig) once(node ident.Node, op shardtest.Op, f func(shard.Ref)) {
	var done atomic.Bool
	r.nodes.Node(node).SetFault(func(_ context.Context, c shardtest.Call) error {
		if c.Op == op && done.CompareAndSwap(false, true) {
			f(c.Ref)
		}
		return nil
	})
}

// onLeaseQuestion runs f before a node reports its read leases. An error replaces the answer.
func (r *moveRig) onLeaseQuestion(node ident.Node, f func() error) (undo func()) {
	old := r.workers[node].Load()
	w := *old
	w.handlers = maps.Clone(old.handlers)
	w.handlers[wire.MethodReadLeases] = func(ctx context.Context, p wire.Peer, req []byte) ([]byte, error) {
		if err := f(); err != nil {
			return nil, err
		}
		return old.handlers[wire.MethodReadLeases](ctx, p, req)
	}
	r.workers[node].Store(&w)
	return func() { r.workers[node].Store(old) }
}

// refOn names a key's shard on a drive of its PG.
func (r *moveRig) refOn(key string, d ident.Drive) shard.Ref {
	b := r.blob(key)
	return r.ref(b, slices.Index(r.View().PGs[b.PG].Drives, d))
}

func (r *moveRig) progress() MoveProgress {
	r.t.Helper()
	p, err := r.workers[3].Load().MoveProgress(context.Background())
	if err != nil {
		r.t.Fatal(err)
	}
	return p
}
