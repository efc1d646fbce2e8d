package host_test

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"slices"
	"strconv"
	"testing"

	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testenv"
	"objstore/metadata"
	"objstore/metadata/host"
)

// The same simulation with what the product runs on it: group 0 with the real cluster machine, a metadata group with the
// real metadata machine, placement groups from the real Plan, and drives that hold shards in memory. Gateways, repair and
// the bucket protocol are played here step by step by the rules of PROTOCOLS B, D and E, because their real
// implementations have goroutines and clocks; what they may rely on is real.
//
// The files: objectsim_call_test.go carries commands to leaders; objectsim_client_test.go, objectsim_upload_test.go and
// objectsim_bucket_test.go are what clients and gateways do; objectsim_drive_test.go is the drives, objectsim_repair_test.go
// what works on them in the background; objectsim_check_test.go has the invariants; objectsim_move_test.go adds moves,
// objectsim_version_test.go versions, objectsim_reencode_test.go the retirement of profiles, and objectsim_writeid_test.go
// write IDs. Worlds with moves also rise from format level 5 to 6 (objectsim_level_test.go).

const (
	metaGroup = ident.Group(1)
	simPGs    = 8
	simDrives = 2 // on each node; the first has the node's metadata, only the others are wiped
	simKeys   = 3 // in each bucket and schedule
	perWorld  = 25
	rareFrom  = 5000 // schedules from which on even the rarest kind of event has happened
)

func envInt(name string, def uint64) uint64 {
	if v, err := strconv.ParseUint(os.Getenv(name), 10, 64); err == nil {
		return v
	}
	return def
}

// TestObjectsSurviveSimulatedSchedules runs OBJECT_SIM_SCHEDULES schedules in worlds of 25; world i has seed
// OBJECT_SIM_SEED + i.
//
//test:sim OBJECT
//test:race-full-soak
func TestObjectsSurviveSimulatedSchedules(t *testing.T) {
	testenv.RequireE2E(t)
	schedules := envInt("OBJECT_SIM_SCHEDULES", 2000)
	seed := envInt("OBJECT_SIM_SEED", 1)
	defer debug.SetGCPercent(debug.SetGCPercent(400)) // worlds are small and short-lived
	var total host.SimStats
	var did objectStats
	for done := uint64(0); done < schedules; done += perWorld {
		l, err := runObjects(seed, perWorld)
		if err != nil {
			t.Fatalf("E2E=1 OBJECT_SIM_SEED=%d OBJECT_SIM_SCHEDULES=%d: %v", seed, perWorld, err)
		}
		total.Add(l.w.Stats())
		did.add(&l.did)
		seed++
	}
	t.Logf("%d schedules from seed %d: %+v\n%s", schedules, envInt("OBJECT_SIM_SEED", 1), total, did.String())
	if schedules < rareFrom {
		return
	}
	for i, n := range did {
		if n == 0 {
			t.Errorf("never happened: %s", statNames[i])
		}
	}
	if total.Snapshots == 0 || total.Crashes == 0 || total.Truncations == 0 || total.Members == 0 {
		t.Errorf("some kind of event never happened: %+v", total)
	}
}

// stat counts one kind of event.
type stat int

const (
	didPut stat = iota
	didInline
	didEarlyAck
	didLate
	didDelete
	didConflict
	didGet
	didGetEncrypted
	didPage
	didPart
	didComplete
	didRecomplete
	didAbort
	didRetry
	didDedup
	didUnknown
	didNoQuorum
	didAbandon
	didFenced
	didLive
	didOrphan
	didGarbage
	didReport
	didRebuild
	didLanded
	didLost
	didWipe
	didStale
	didBucket
	didNotEmpty
	didDrop
	stats
)

var statNames = [stats]string{"put", "inline put", "early ack", "late shard", "delete", "precondition failed", "get",
	"encrypted get", "page", "part", "complete", "complete again", "abort", "retry", "answer from the dedup window",
	"unknown outcome", "no quorum", "abandon", "commit of an abandoned blob refused", "abandon found it live", "orphan removed",
	"garbage removed", "shard reported", "shard rebuilt", "landed", "lost", "drive wiped", "stale epoch", "bucket made",
	"bucket not empty", "bucket dropped"}

type objectStats [stats]int

func (s *objectStats) add(o *objectStats) {
	for i := range s {
		s[i] += o[i]
	}
}

func (s *objectStats) String() string {
	out := ""
	for i, n := range s {
		out += fmt.Sprintf("%s %d, ", statNames[i], n)
	}
	return out
}

// objects is the load: everything outside the replicas.
type objects struct {
	w        *host.SimWorld
	rng      *rand.Rand
	ids      uint64
	clock    int64 // counts invocations and responses
	round    int   // schedule
	gateways []*gateway
	disks    []*disk // by number - 1
	newest   *cluster.View
	profile  erasure.Profile // the default if zero
	moves    *moveSim        // nil at format level 1
	levels   *levelSim       // nil if the level stays
	writes   *writeSim       // nil without write IDs

	calls   []*call
	reads   int
	mail    []func() // commands on their way, to arrive at any time
	puts    []*put
	late    []*lateShard
	jobs    []*rebuildJob
	tasks   []func() // to be done at any time
	uploads []*upload
	buckets []*bucketFlow

	heal healing
	hist history
	seen facts
	did  objectStats
}

// newObjects returns a world with n gateways and their drives; 3 to 5 if n is 0.
func newObjects(seed uint64, n int) (l *objects, closed func()) {
	l = &objects{hist: newHistory(), seen: newFacts()}
	l.w, closed = host.NewSimWorld(seed, l)
	l.rng = l.w.Rand()
	if n == 0 {
		n = 3 + l.rng.IntN(3)
	}
	for i := range n {
		l.gateways = append(l.gateways, &gateway{id: ident.Node(i + 1), inflight: map[ident.ID]bool{}, index: map[ident.Group]uint64{}})
	}
	for i := range n * simDrives {
		l.disks = append(l.disks, &disk{id: ident.Drive(i + 1), node: ident.Node(i%n + 1), inc: 1, shards: map[shardAt]*simShard{}})
	}
	return l, closed
}

func runObjects(seed uint64, schedules int) (*objects, error) {
	l, closed := newObjects(seed, 0)
	defer closed()
	if err := l.form(len(l.gateways)); err != nil {
		return l, fmt.Errorf("forming: %w", err)
	}
	for l.round = range schedules {
		l.heal = healing{passes: l.rng.IntN(3) == 0, held: l.rng.IntN(3) == 0}
		if err := l.w.Schedule(); err != nil {
			return l, fmt.Errorf("schedule %d: %w", l.round, err)
		}
	}
	return l, nil
}

// form makes group 0 and, by its commands, nodes, drives, placement groups and the metadata group.
func (l *objects) form(n int) error {
	members := make([]host.Member, n)
	for i := range members {
		members[i] = host.Member{Replica: host.ReplicaOn(ident.Node(i + 1)), Node: ident.Node(i + 1), Learner: i >= 3}
	}
	if err := errors.Join(l.w.AddNodes(n), l.w.Found(0, members), l.w.Settle(30)); err != nil {
		return err
	}
	if err := l.admit(n); err != nil {
		return err
	}
	if err := l.execAll(&cluster.Command{Op: cluster.OpForm, Profile: l.profile, PGCount: simPGs, GroupCount: 1}); err != nil {
		return err
	}
	return l.startServing()
}

// admit records the cluster, its nodes and their drives in group 0.
func (l *objects) admit(n int) error {
	cmds := []*cluster.Command{{Op: cluster.OpInit, ClusterID: l.id(), Format: cluster.FormatVersion, Expect: n, AccessKey: "root-access",
		Secret: "root-secret-value", CACert: []byte("ca"), CAKey: []byte("key"), GossipKey: make([]byte, 32)}}
	for i := range n {
		add := &cluster.Command{Op: cluster.OpAddNode, Node: &cluster.Node{Name: fmt.Sprint("n", i), S3: fmt.Sprintf("10.0.0.%d:9000", i),
			Admin: fmt.Sprintf("10.0.0.%d:9001", i), Internode: fmt.Sprintf("10.0.0.%d:9002", i), Gossip: fmt.Sprintf("10.0.0.%d:7946", i)}}
		if i > 0 {
			add.Token = fmt.Sprintf("%064x", i)
			cmds = append(cmds, &cluster.Command{Op: cluster.OpAddToken, Token: add.Token, Expires: 1 << 50})
		}
		cmds = append(cmds, add)
	}
	for _, d := range l.disks {
		cmds = append(cmds, &cluster.Command{Op: cluster.OpAddDrive, Drive: &cluster.Drive{Node: d.node, UUID: l.id(), Path: fmt.Sprintf("/d%d", d.id),
			Capacity: 1<<40 + uint64(l.rng.IntN(1<<40))}})
	}
	return l.execAll(cmds...)
}

func (l *objects) execAll(cmds ...*cluster.Command) error {
	lead := l.w.Leader(0)
	if lead == 0 {
		return errors.New("group 0 has no leader")
	}
	for _, c := range cmds {
		c.RequestID = l.id()
		data, err := c.Encode()
		if err != nil {
			return err
		}
		l.w.Propose(lead, 0, data, func(a host.Applied, err error) {
			if res, derr := cluster.DecodeResult(a.Data); err != nil || derr != nil || res.Code != 0 {
				l.w.Failf("%s: %+v, %v", c, res, errors.Join(err, derr))
			}
		})
		l.w.Quiet()
	}
	return nil
}

// startServing makes the metadata group and the first bucket of a cluster that has just formed.
func (l *objects) startServing() error {
	if err := l.w.Settle(10); err != nil {
		return err
	}
	if l.newest == nil || !l.newest.Formed || len(l.newest.Drives) != len(l.disks) {
		return fmt.Errorf("not formed: %+v", l.newest)
	}
	var founders []host.Member
	for _, r := range l.newest.Groups[metaGroup].Founders {
		founders = append(founders, host.Member{Replica: host.ReplicaOn(r.Node), Node: r.Node})
	}
	slices.SortFunc(founders, func(a, b host.Member) int { return int(a.Node) - int(b.Node) })
	if err := errors.Join(l.w.Found(metaGroup, founders), l.w.Settle(30)); err != nil {
		return err
	}
	for _, gw := range l.gateways {
		l.restart(gw)
	}
	l.buckets = []*bucketFlow{{name: "steady"}}
	for range 60 {
		if l.w.Settle(1); l.buckets[0].usable() {
			return nil
		}
		l.moveOn(l.buckets[0])
		l.work(20)
	}
	return errors.New("the first bucket was not made")
}

// Machine makes a node's state machine of a group.
func (l *objects) Machine(n ident.Node, g ident.Group) host.StateMachine {
	if g != 0 && l.writes != nil {
		return l.worded(n, &writeMachine{metadata.NewMachine(), l})
	}
	if g != 0 {
		return l.worded(n, metadata.NewMachine())
	}
	gw := l.gateways[n-1]
	gw.view, gw.applied, gw.lagging = nil, nil, false
	gw.machine = cluster.NewMachine(cluster.MachineConfig{
		OnView: func(v *cluster.View) { l.sawView(gw, v) },
		Read:   func(f func(host.Reader) error) error { return l.w.View(n, 0, f) },
	})
	return l.worded(n, gw.machine)
}

func (l *objects) sawView(gw *gateway, v *cluster.View) {
	l.sawLevel(gw, v)
	if gw.applied = v; !gw.lagging || gw.view == nil {
		gw.see(v)
	}
	if l.newest == nil || v.Index > l.newest.Index {
		if l.moves != nil && l.newest != nil && l.newest.Formed && v.Epoch > l.newest.Epoch {
			l.moves.previous = l.newest
		}
		l.newest = v
	}
	if gw.id > 5 { // the check reads all placement groups: too slow for every node of a large cluster
		return
	}
	if err := l.seen.view(v); err != nil {
		l.w.Failf("invariant 10: node %d: %v", gw.id, err)
	}
}

// Crashed begins the node's process anew: what it was doing is forgotten, what its drives had not synced is gone.
func (l *objects) Crashed(n ident.Node) {
	gw := l.gateways[n-1]
	if err := l.w.View(n, 0, func(r host.Reader) error { _, err := gw.machine.Load(r); return err }); err != nil {
		l.w.Failf("node %d: load the view: %v", n, err)
	}
	for _, p := range slices.Clone(l.puts) {
		if p.gw == gw && l.chance(40) {
			p.step(true) // it had come to its commit
		} else if p.gw == gw {
			p.die()
		}
	}
	l.puts = slices.DeleteFunc(l.puts, func(p *put) bool { return p.gw == gw })
	for _, s := range l.late {
		if s.p.gw == gw {
			l.cancelStream(s.p, s.index)
		}
	}
	l.late = slices.DeleteFunc(l.late, func(s *lateShard) bool { return s.p.gw == gw })
	l.calls = slices.DeleteFunc(l.calls, func(c *call) bool {
		if c.gw != gw {
			return false
		}
		if c.put != nil {
			c.put.die()
			c.leave()
		}
		if c.lost != nil {
			c.lost()
		}
		c.over = true
		return true
	})
	l.jobs = slices.DeleteFunc(l.jobs, func(j *rebuildJob) bool { return j.gw == gw })
	for _, d := range l.disks {
		if d.node == n {
			d.crash()
		}
	}
	l.hist.crashed(n)
	if l.chance(50) { // what it had begun is looked for at once, while commits of it may still be on their way
		for _, gw := range l.gateways {
			l.tasks = append(l.tasks, func() { l.collectOrphans(gw) })
		}
	}
	l.restart(gw)
}

func (l *objects) id() (id ident.ID) {
	l.ids++
	binary.BigEndian.PutUint64(id[8:], l.ids)
	binary.BigEndian.PutUint64(id[:], l.rng.Uint64()|1)
	return id
}

func (l *objects) chance(percent int) bool { return l.rng.IntN(100) < percent }

func (l *objects) now() int64 { l.clock++; return l.clock }

func pick[T any](l *objects, from []T) (x T, ok bool) {
	if len(from) == 0 {
		return x, false
	}
	return from[l.rng.IntN(len(from))], true
}

// Client begins something and goes on with what is under way.
func (l *objects) Client(isolated ident.Node) {
	gw := l.gateways[l.rng.IntN(len(l.gateways))]
	if isolated != 0 {
		gw = l.gateways[isolated-1]
	}
	for range 1 + l.rng.IntN(2) {
		l.begin(gw)
	}
	if l.chance(30) {
		l.background()
	}
	l.work(6 + l.rng.IntN(14))
	if l.moves != nil {
		l.stir()
	}
	if l.writes != nil {
		l.stirWrites(gw)
	}
}

// begin begins one operation of a client.
func (l *objects) begin(gw *gateway) {
	if gw.view == nil || !gw.view.Formed || !gw.registered {
		return
	}
	b := l.pickBucket(gw)
	if b == nil {
		return
	}
	round := l.round
	if round > 0 && l.chance(30) { // one that is there already
		round--
	}
	key := fmt.Sprintf("%02d-k%d", round, l.rng.IntN(simKeys))
	if l.versioning(b.id) != nil {
		l.beginVersionStep(gw, b, key)
	}
	switch n := l.rng.IntN(100); {
	case n < 55 && l.writes != nil && l.chance(70):
		l.beginWrite(gw, b, key)
	case n < 45:
		l.beginPut(gw, b, key)
	case n < 55:
		l.beginDelete(gw, b, key)
	case n < 70:
		l.beginGet(gw, b, key)
	case n < 78:
		l.beginList(gw, b)
	default:
		l.beginUploadStep(gw, b, key)
	}
}

// background begins something that is no client's.
func (l *objects) background() {
	switch n := l.rng.IntN(100); {
	case n < 18:
		l.verify()
	case n < 38:
		l.repair()
	case n < 55:
		l.collectGarbage()
	case n < 75:
		l.collectOrphans(l.gateways[l.rng.IntN(len(l.gateways))])
	case n < 85:
		l.harm()
	case n < 93:
		l.moveBucket()
	default:
		l.raiseMinEpoch()
	}
}

// work does up to n steps of what is under way.
func (l *objects) work(n int) {
	for range n {
		switch l.rng.IntN(6) {
		case 0:
			if l.chance(25) {
				l.deliver()
			}
		case 1, 2:
			l.tryCall()
		case 3:
			if p, ok := pick(l, l.puts); ok {
				p.step(false)
			}
		case 4:
			l.landOne()
		default:
			if len(l.tasks) > 0 {
				i := l.rng.IntN(len(l.tasks))
				f := l.tasks[i]
				l.tasks = slices.Delete(l.tasks, i, i+1)
				f()
			} else if j, ok := pick(l, l.jobs); ok {
				l.runJob(j)
			}
		}
	}
}

func kindOf(code uint8) oerr.Kind { return oerr.Kind(code - 1) }
