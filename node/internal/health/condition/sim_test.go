package condition_test

import (
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/admin"
	"objstore/blob"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/erasure"
	"objstore/internal/base/medianclock"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
	"objstore/node/internal/control"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/health/outlier"
	"objstore/repair"
	"objstore/shard"
)

const capacity = 1 << 40

// sim is the real cluster map and the real control plane of node n1. It plays the layer below: the
// other nodes' reports, gossip, and the metadata groups' answers.
type sim struct {
	backlogs backlogs

	control.Members
	t        *testing.T
	state    *cluster.State
	log      []cluster.Command     // that made state
	silent   map[ident.Node]string // what gossip says of each node that does not answer
	missing  map[ident.Drive]bool
	drives   map[ident.Drive]func(*admin.DriveInfo)
	reports  map[ident.Node]func(*condition.Report)
	rows     []metadata.RepairRow // of group 1, in order
	mute     ident.Group          // it does not answer, although it has a quorum
	unlisted bool                 // the groups count their repair rows, but do not list them
	lost     []ident.Node         // given up by a recovery
	usage    metadata.Usage       // of each bucket
}

type layout struct {
	level, nodes, drives, racks int
	absent                      int // nodes that are expected, and have not joined
	k, m                        uint8
}

func standard(nodes int) layout {
	return layout{level: format.Newest, nodes: nodes, drives: 1, k: 2, m: 2}
}

func newSim(t *testing.T, l layout) *sim {
	s := &sim{t: t, state: cluster.NewState(), silent: map[ident.Node]string{}, missing: map[ident.Drive]bool{},
		drives: map[ident.Drive]func(*admin.DriveInfo){}, reports: map[ident.Node]func(*condition.Report){}}
	s.apply(cluster.Command{Op: cluster.OpInit, ClusterID: ident.ID{1}, Format: cluster.FormatVersion, Expect: l.nodes + l.absent,
		AccessKey: "root-access", Secret: "root-secret-value", CACert: []byte("cert"), CAKey: []byte("key"), GossipKey: make([]byte, 32)})
	if l.level > format.Oldest {
		s.apply(cluster.Command{Op: cluster.OpRaiseFormat, Format: uint32(l.level)})
	}
	for i := range l.nodes {
		rack := ""
		if l.racks > 0 {
			rack = fmt.Sprint("r", i%l.racks)
		}
		s.join(rack, l.drives)
	}
	if l.k == 0 {
		return s
	}
	s.apply(cluster.Command{Op: cluster.OpForm, Profile: erasure.Profile{K: l.k, M: l.m}, PGCount: 16, GroupCount: 2})
	s.setReplicas(0, s.View().Groups[1].Replicas)
	if l.racks > 0 { // formation ignores racks
		s.startMoves()
		s.finishMoves()
	}
	return s
}

// node returns a control plane that has cached nothing.
func (s *sim) node(self ident.Node) *control.Service {
	clock := medianclock.New(self, medianclock.System)
	clock.SetSize(1)
	worker := repair.New(repair.Config{}, repair.Deps{Source: s, Dialer: s, Alive: s.Alive, Pool: new(shard.Pool),
		DriveHealth: new(blob.HealthTable), Clock: clock, Cursors: repair.NewFileCursors(func() []string { return nil })})
	return control.New(control.Deps{Backlogs: s.backlogs, Self: self, Scheme: "http://", TokenTTL: time.Hour, RebuildAfter: time.Hour, Source: s, Caller: s,
		Router: s, Members: s, Dialer: s, Repair: worker,
		Clock: medianclock.New(self, medianclock.System), Keyring: func() pki.Keyring { return pki.Keyring{} }, Slow: func() []outlier.Slow { return nil },
		Metrics: prometheus.NewRegistry(), Log: slog.New(slog.DiscardHandler),
		Progress: func(context.Context) (repair.MoveProgress, error) { return repair.MoveProgress{}, nil }})
}

func (s *sim) join(rack string, drives int) {
	n := len(s.View().Nodes) + 1
	token, address := fmt.Sprintf("%064x", n), func(port int) string { return fmt.Sprintf("10.0.0.%d:%d", n, port) }
	s.apply(cluster.Command{Op: cluster.OpAddToken, Token: token, Expires: 1 << 50})
	node := s.apply(cluster.Command{Op: cluster.OpAddNode, Token: token, Node: &cluster.Node{Name: fmt.Sprint("n", n),
		S3: address(9000), Admin: address(9001), Internode: address(9002), Gossip: address(9003)}}).Node
	if rack != "" {
		s.apply(cluster.Command{Op: cluster.OpSetRack, Node: &cluster.Node{ID: node, Rack: rack}})
	}
	for i := range drives {
		s.apply(cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: node, UUID: ident.New(), Path: fmt.Sprint("/mnt/d", i), Capacity: capacity}})
	}
}

func (s *sim) try(cmd cluster.Command) cluster.CommandResult {
	cmd.RequestID = ident.New()
	s.log = append(s.log, cmd)
	return s.state.Apply(&cmd)
}

func (s *sim) apply(cmd cluster.Command) cluster.CommandResult {
	s.t.Helper()
	res := s.try(cmd)
	if err := res.Err(); err != nil {
		s.t.Fatal(err)
	}
	return res
}

func (s *sim) setReplicas(g ident.Group, replicas []cluster.Replica) {
	s.apply(cluster.Command{Op: cluster.OpSetReplicas, Group: g, Replicas: replicas})
}

// voteOn puts the voters of every group on the drives.
func (s *sim) voteOn(drives ...ident.Drive) {
	var replicas []cluster.Replica
	for _, id := range drives {
		replicas = append(replicas, replicaOn(s.View().Drives[id]))
	}
	for g := range s.View().Groups {
		s.setReplicas(g, replicas)
	}
}

func (s *sim) kill(nodes ...ident.Node) {
	for _, id := range nodes {
		s.silent[id] = admin.StateDead
	}
}

func (s *sim) fence(ids ...ident.Drive) {
	for _, id := range ids {
		s.apply(cluster.Command{Op: cluster.OpDriveState, Drive: &cluster.Drive{ID: id, Incarnation: 1, State: cluster.DriveFenced}})
	}
}

// retire marks the replica of a group on a drive as lost. The map still lists it.
func (s *sim) retire(g ident.Group, id ident.Drive) {
	d := s.View().Drives[id]
	s.apply(cluster.Command{Op: cluster.OpRetireReplicas, Drive: &cluster.Drive{ID: id, Incarnation: d.Incarnation},
		Retire: []cluster.RetiredReplica{{Group: g, ID: replicaOn(d).ID}}})
}

func (s *sim) fill(ids ...ident.Drive) {
	for _, id := range ids {
		s.drives[id] = func(d *admin.DriveInfo) { d.State, d.FreeBytes = "full", 0 }
	}
}

func (s *sim) set(name, value string) {
	s.apply(cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{name: value}})
}

// startMoves has the real controller make passes, a day apart, so that none of its delays applies.
func (s *sim) startMoves() {
	now := time.Now().Add(-100 * time.Hour)
	controller := control.NewRebalancer(s.node(1), func() time.Time { return now })
	for range 4 {
		if err := controller.Pass(s.t.Context()); err != nil && s.quorum(0) {
			s.t.Fatal(err)
		}
		now = now.Add(24 * time.Hour)
	}
}

func (s *sim) finishMoves() {
	var finished []cluster.FinishedMove
	for _, p := range s.View().PGs {
		for _, m := range p.Moves {
			finished = append(finished, cluster.FinishedMove{PG: p.ID, Slot: m.Slot, Epoch: m.Epoch})
		}
	}
	for g := range s.View().Groups {
		if g != 0 && len(finished) > 0 {
			s.apply(cluster.Command{Op: cluster.OpFinishMoves, Group: g, Finished: finished})
		}
	}
}

// report returns what a node says of its drives.
func (s *sim) report(node ident.Node) (r condition.Report) {
	v := s.View()
	for _, id := range condition.DrivesOf(v, node) {
		const used = 1 << 30
		d := admin.DriveInfo{ID: uint32(id), Incarnation: uint32(v.Drives[id].Incarnation), State: "active",
			CapacityBytes: capacity, FreeBytes: capacity - used, ReserveBytes: capacity / 20, ShardBytes: used}
		if edit := s.drives[id]; edit != nil {
			edit(&d)
		}
		if !s.missing[id] {
			r.Drives = append(r.Drives, d)
		}
	}
	if edit := s.reports[node]; edit != nil {
		edit(&r)
	}
	return r
}

// leader returns a voter that runs if a majority does, or else 0. It does not use the package under test.
func (s *sim) leader(g ident.Group) (leader ident.Node) {
	voters, running := 0, 0
	for _, r := range s.View().Groups[g].Replicas {
		if r.Learner {
			continue
		}
		voters++
		report := s.report(r.Node)
		open := slices.ContainsFunc(report.Drives, func(d admin.DriveInfo) bool { return d.ID == uint32(r.Drive) && d.MetadataFault == "" })
		stopped := slices.ContainsFunc(report.Groups, func(o admin.GroupInfo) bool { return o.ID == uint32(g) && o.Drive == uint32(r.Drive) })
		if s.silent[r.Node] == "" && open && !stopped && !r.Retired {
			running, leader = running+1, r.Node
		}
	}
	if 2*running <= voters {
		return 0
	}
	return leader
}

func (s *sim) quorum(g ident.Group) bool { return s.leader(g) != 0 }

var errNoAnswer = oerr.Errorf("test", oerr.Unavailable, "node 9: connection refused")

func (s *sim) View() *cluster.View {
	v := s.state.View()
	if !v.Recovering() {
		return v
	}
	recovered := *v // only objstore recover can write this row
	recovered.Recovery = &cluster.Recovery{Lost: s.lost, Exclusion: cluster.Exclusion{LastNode: ident.Node(len(v.Nodes)),
		Survivors: slices.DeleteFunc(slices.Collect(maps.Keys(v.Nodes)), func(id ident.Node) bool { return slices.Contains(s.lost, id) })}}
	return &recovered
}

func (s *sim) Sync(context.Context) (*cluster.View, error) {
	if !s.quorum(0) {
		return nil, errNoAnswer
	}
	return s.View(), nil
}

func (s *sim) Exec(ctx context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	if _, err := s.Sync(ctx); err != nil {
		return cluster.CommandResult{}, err
	}
	if cmd.Op == cluster.OpAddPGs { // a small table keeps the tests fast
		return cluster.CommandResult{}, nil
	}
	cmd.Now = time.Now().UnixMilli()
	res := s.try(*cmd)
	return res, res.Err()
}

func (s *sim) Liveness(id ident.Node) (alive, known bool) {
	return s.silent[id] != admin.StateDead, s.silent[id] != admin.StateUnknown
}

func (s *sim) Alive(id ident.Node) bool { return s.silent[id] != admin.StateDead }

func (s *sim) Call(_ context.Context, node ident.Node, _ wire.Method, _ []byte) ([]byte, error) {
	if s.silent[node] != "" {
		return nil, errNoAnswer
	}
	r := s.report(node)
	for id, g := range s.View().Groups {
		if s.leader(id) == node {
			led := admin.GroupInfo{ID: uint32(id), Leader: uint32(node), Term: 1}
			for _, m := range g.Replicas {
				led.Members = append(led.Members, admin.MemberInfo{Node: uint32(m.Node), Drive: uint32(m.Drive), Learner: m.Learner})
			}
			r.Groups = append(r.Groups, led)
		}
	}
	return json.Marshal(r)
}

func (s *sim) Send(ident.Node, wire.Method, []byte) bool { return false }

func (s *sim) GroupQuery(_ context.Context, g ident.Group, q *metadata.Query) (*metadata.Answer, error) {
	if !s.quorum(g) || g == s.mute || (s.unlisted && q.Op == metadata.QueryRepair) {
		return nil, errNoAnswer
	}
	a := &metadata.Answer{}
	for _, b := range s.View().Buckets {
		if b.Spans[0].Group == g {
			a.Buckets = append(a.Buckets, metadata.BucketStatus{Bucket: b.ID, Usage: s.usage})
		}
	}
	if g != 1 || (q.Op != metadata.QueryRepair && q.Op != metadata.QueryRepairCount) {
		return a, nil
	}
	for _, row := range s.rows {
		if row.Lost {
			a.Lost++
		} else {
			a.Pending++
		}
	}
	from, _ := strconv.Atoi(q.After) // "" is the start
	if q.After == metadata.LostRepairsCursor {
		from = int(a.Pending)
	}
	to := min(len(s.rows), from+q.Max)
	a.Repairs, a.Truncated = s.rows[from:to], to < len(s.rows)
	if a.Truncated {
		a.Next = strconv.Itoa(to)
	}
	return a, nil
}

// Query finds an object in placement group 0. Like the repair rows, it is in group 1.
func (s *sim) Query(ctx context.Context, _ string, q *metadata.Query) (*metadata.Answer, error) {
	a, err := s.GroupQuery(ctx, 1, q)
	if err == nil {
		p := s.View().PGs[0].Profile
		a.Version = &metadata.Version{Parts: []metadata.Part{{Blob: &metadata.Blob{K: p.K, M: p.M, Digests: make([]uint64, p.N())}}}}
	}
	return a, err
}

func (s *sim) QueryByID(ctx context.Context, _ ident.ID, q *metadata.Query) (*metadata.Answer, error) {
	return s.GroupQuery(ctx, 1, q)
}

func (s *sim) CommandByID(context.Context, ident.ID, *metadata.Command) (metadata.Result, error) {
	return metadata.Result{}, errNoAnswer
}

// store is the shard store of a node. Its drives list nothing, and cannot judge a shard.
type store struct {
	shard.Endpoint
	s    *sim
	node ident.Node
}

func (s *sim) Endpoint(node ident.Node, _ uint64) (shard.Endpoint, string) {
	return store{s: s, node: node}, "tcp"
}

func (e store) List(_ context.Context, id ident.Drive, _ ident.ID, _ uint8, _ int) ([]shard.Info, error) {
	open := func(d admin.DriveInfo) bool { return d.ID == uint32(id) && !d.Unreadable }
	if e.s.silent[e.node] != "" || !slices.ContainsFunc(e.s.report(e.node).Drives, open) {
		return nil, errNoAnswer
	}
	return nil, nil
}

func (store) Stat(context.Context, shard.Ref, bool) (shard.Info, error) {
	return shard.Info{}, errNoAnswer
}

func (s *sim) createBucket(name string) {
	id := ident.New()
	s.apply(cluster.Command{Op: cluster.OpCreateBucket, Bucket: name, BucketID: id, Owner: cluster.RootID})
	s.apply(cluster.Command{Op: cluster.OpBucketState, Bucket: name, BucketID: id, State: uint8(cluster.BucketActive)})
}

// damage queues the repair of a blob of placement group 0 that lacks the shards of these slots.
func (s *sim) damage(slots ...int) {
	p := s.View().PGs[0].Profile
	spare := int(p.M) - len(slots)
	row := metadata.RepairRow{Priority: uint8(max(spare, 0)), Lost: spare < 0, Version: ident.New(), Index: uint8(slices.Min(slots)),
		Blob: metadata.Blob{K: p.K, M: p.M}}
	for _, slot := range slots {
		row.Blob.Missing |= 1 << slot
	}
	s.rows = append(s.rows, row)
	rank := func(r metadata.RepairRow) int {
		if r.Lost {
			return 1 << 8
		}
		return int(r.Priority)
	}
	slices.SortStableFunc(s.rows, func(a, b metadata.RepairRow) int { return rank(a) - rank(b) })
}

// info stops the clock, so that no time limit of the node depends on the machine's speed.
func (s *sim) info() (info admin.Info) {
	s.t.Helper()
	synctest.Test(s.t, func(t *testing.T) {
		var err error
		if info, err = s.node(1).Info(t.Context()); err != nil {
			t.Fatal(err)
		}
	})
	return info
}

func replicaOn(d *cluster.Drive) cluster.Replica {
	return cluster.Replica{ID: host.ReplicaID(d.ID, d.Incarnation), Node: d.Node, Drive: d.ID}
}
