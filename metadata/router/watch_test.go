package router

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
)

// electionTime is how long the tests' groups take to replace a leader that has gone.
const electionTime = 1730 * time.Millisecond

// network is the other nodes of a cluster as node 1 sees them. All groups have the same leader.
type network struct {
	mu     sync.Mutex
	leader ident.Node
	silent map[ident.Node]bool       // drops all packets
	killed map[ident.Node]bool       // refuses connections
	names  map[ident.Node]ident.Node // the leader that a node names, if not the real one
	delay  time.Duration             // of the leader's answers
	calls  map[ident.Node]int
	tries  []commandTry
}

type commandTry struct {
	id    ident.ID
	first uint64
}

func newNetwork(leader ident.Node) *network {
	return &network{leader: leader, silent: map[ident.Node]bool{}, killed: map[ident.Node]bool{},
		names: map[ident.Node]ident.Node{}, calls: map[ident.Node]int{}}
}

func (n *network) change(f func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	f()
}

func (n *network) elect(leader ident.Node) {
	time.AfterFunc(electionTime, func() { n.change(func() { n.leader = leader }) })
}

func (n *network) Send(ident.Node, wire.Method, []byte) bool { return true }

func (n *network) Call(ctx context.Context, node ident.Node, m wire.Method, req []byte) ([]byte, error) {
	n.mu.Lock()
	n.calls[node]++
	n.recordLocked(m, req)
	leader := n.leader
	silent := n.silent[node]
	killed := n.killed[node]
	names := n.names[node]
	delay := n.delay
	n.mu.Unlock()
	switch {
	case killed:
		return nil, oerr.Errorf("test", oerr.Unavailable, "connection refused")
	case silent:
		delay = time.Hour
	case names != 0:
		return notLeader(names), nil
	case node != leader:
		return notLeader(leader), nil
	}
	select {
	case <-ctx.Done():
		return nil, oerr.E("test", oerr.KindOf(ctx.Err()), ctx.Err())
	case <-time.After(delay):
	}
	index := binary.LittleEndian.AppendUint64([]byte{statusDone}, 9)
	switch m {
	case wire.MethodPropose:
		return done(9, metadata.Result{}), nil
	case wire.MethodQueryAt, wire.MethodQueryLeased:
		return (&metadata.Answer{}).Append(index), nil
	case wire.MethodClusterExec:
		return append(index, "{}"...), nil
	case wire.MethodClusterSync:
		return index, nil
	}
	return []byte{statusRefused, byte(oerr.NoSuchBucket)}, nil
}

func (n *network) recordLocked(m wire.Method, req []byte) {
	if m == wire.MethodPropose {
		if cmd, err := metadata.DecodeCommand(slices.Clone(req[4:])); err == nil {
			n.tries = append(n.tries, commandTry{cmd.RequestID, cmd.FirstIndex})
		}
	}
	if cmd := new(cluster.Command); m == wire.MethodClusterExec && json.Unmarshal(req, cmd) == nil {
		n.tries = append(n.tries, commandTry{cmd.RequestID, cmd.FirstIndex})
	}
}

// localReplica is node 1's replica of every group.
type localReplica struct {
	host.API
	n *network
}

func (r localReplica) Status() []host.GroupStatus { return nil }

func (r localReplica) Leader(ident.Group) (leader ident.Node) {
	r.n.change(func() {
		if leader = r.n.names[1]; leader == 0 {
			leader = r.n.leader
		}
	})
	return leader
}

func (r localReplica) ReadIndex(_ context.Context, g ident.Group) (uint64, error) {
	if r.Leader(g) != 1 {
		return 0, oerr.Errorf("test", oerr.NotLeader, "a follower")
	}
	return 9, nil
}

func (r localReplica) Propose(ctx context.Context, g ident.Group, _ []byte) (host.Applied, error) {
	index, err := r.ReadIndex(ctx, g)
	if g == 0 {
		return host.Applied{Index: index, Data: []byte("{}")}, err
	}
	return host.Applied{Index: index, Data: (&metadata.Result{}).Append(nil)}, err
}

// gateway returns one kind of call from node 1. Groups 0 and 7 have their voters on nodes 2 to 4.
func (n *network) gateway(kind string, replica bool) func(context.Context) error {
	replicas := func(ident.Group) []host.API {
		if replica {
			return []host.API{localReplica{n: n}}
		}
		return nil
	}
	v := viewWith(ident.New(), 1)
	v.Index = 5000
	v.Groups[0] = v.Groups[7]
	v.Nodes = map[ident.Node]*cluster.Node{}
	for id := range ident.Node(30) {
		v.Nodes[id+1] = &cluster.Node{ID: id + 1}
	}
	g := NewGroup0(Group0Deps{Self: 1, Caller: n, Replicas: replicas}, v)
	r := New(Deps{Self: 1, Source: g, Caller: n, Replicas: replicas})
	return func(ctx context.Context) (err error) {
		switch kind {
		case "command":
			_, err = r.Command(ctx, "b", deleteCmd())
		case "query":
			_, err = r.Query(ctx, "b", &metadata.Query{Op: metadata.QueryGet, Key: "k"})
		case "exec":
			_, err = g.Exec(ctx, &cluster.Command{Op: cluster.OpSetSetting})
		case "sync":
			_, err = g.Sync(ctx)
		}
		return err
	}
}

// eachCall runs f for each kind of call, with and without a local replica, after node 2 has answered one.
func eachCall(t *testing.T, f func(t *testing.T, n *network, replica bool, within func(time.Duration))) {
	for _, kind := range []string{"command", "query", "exec", "sync"} {
		for _, replica := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s, local replica %t", kind, replica), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					n := newNetwork(2)
					call := n.gateway(kind, replica)
					within := func(limit time.Duration) {
						t.Helper()
						began := time.Now()
						if err := call(t.Context()); err != nil || time.Since(began) > limit {
							t.Errorf("the call took %s, expected at most %s: %v", time.Since(began), limit, err)
						}
					}
					within(0)
					n.tries, n.calls = nil, map[ident.Node]int{}
					f(t, n, replica, within)
				})
			})
		}
	}
}

func TestAWaitingCallFollowsTheNewLeader(t *testing.T) {
	for name, fault := range map[string]func(*network){
		"cut off":                       func(n *network) { n.silent[2] = true },
		"killed":                        func(n *network) { n.killed[2] = true },
		"another member is silent, too": func(n *network) { n.silent[2], n.silent[3] = true, true },
		"other members name the old one": func(n *network) {
			n.silent[2] = true
			n.names[1] = 2
			n.names[3] = 2
		},
	} {
		t.Run(name, func(t *testing.T) {
			eachCall(t, func(t *testing.T, n *network, _ bool, within func(time.Duration)) {
				fault(n)
				n.elect(4)
				within(electionTime + watchInterval)
				for i, try := range n.tries {
					if try.id != n.tries[0].id || (try.first != 0) != (i > 0) {
						t.Errorf("try %d is %v after %v: it could be applied twice", i, try, n.tries[0])
					}
				}
				within(0)
			})
		})
	}
}

func TestAWaitingCallFindsALeaderThatTheViewDoesNotList(t *testing.T) {
	eachCall(t, func(_ *testing.T, n *network, _ bool, within func(time.Duration)) {
		n.silent[2] = true
		n.elect(20)
		within(electionTime + watchInterval)
	})
}

func TestAWaitingCommandFindsThatItsOwnNodeLeads(t *testing.T) {
	for _, kind := range []string{"command", "exec"} {
		synctest.Test(t, func(t *testing.T) {
			n := newNetwork(2)
			n.silent[2] = true
			n.elect(1)
			began := time.Now()
			if err := n.gateway(kind, true)(t.Context()); err != nil || time.Since(began) > electionTime+watchInterval {
				t.Errorf("%s took %s: %v", kind, time.Since(began), err)
			}
		})
	}
}

func TestAnIdleGatewayDoesNotWaitForALeaderThatWasReplaced(t *testing.T) {
	eachCall(t, func(_ *testing.T, n *network, replica bool, within func(time.Duration)) {
		n.silent[2], n.leader = true, 4
		if replica {
			within(0)
		}
		within(watchInterval)
	})
}

func TestACallStaysWithASlowLeaderWhateverOthersSay(t *testing.T) {
	eachCall(t, func(t *testing.T, n *network, _ bool, within func(time.Duration)) {
		n.delay = 2 * time.Second
		n.names[3] = 4
		n.names[4] = 3
		within(n.delay)
		if n.calls[2] != 1 {
			t.Errorf("%d calls to the leader, expected 1", n.calls[2])
		}
	})
}

func TestWaitingCallsShareTheirProbes(t *testing.T) {
	eachCall(t, func(t *testing.T, n *network, _ bool, within func(time.Duration)) {
		n.silent[2] = true
		n.elect(4)
		var wg sync.WaitGroup
		for range 200 {
			wg.Go(func() { within(electionTime + watchInterval) })
		}
		wg.Wait()
		if most := int(electionTime/watchInterval) + 1; n.calls[3] > most || len(n.calls) > maxProbed {
			t.Errorf("calls by node: %v, expected at most %d to a follower", n.calls, most)
		}
	})
}

func TestACommandThatWasTakenFromASilentLeaderIsNeverCalledRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(2)
		n.silent[2], n.leader = true, 4
		full := &caller{f: func(ctx context.Context, node ident.Node, m wire.Method, _ int) ([]byte, error) {
			if node == 4 && m == wire.MethodPropose {
				return nil, oerr.Errorf("test", oerr.DriveFull, "no room")
			}
			return n.Call(ctx, node, wire.MethodQuery, nil)
		}}
		r := newRouter(&source{view: viewWith(ident.New(), 1)}, full)
		if _, err := r.Command(t.Context(), "b", deleteCmd()); !oerr.Is(err, oerr.OutcomeUnknown) {
			t.Errorf("got %v, expected outcome unknown", err)
		}
	})
}

func TestALeaderThatWasWaitedForInVainIsSilentForAMoment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(2)
		r := newRouter(&source{view: viewWith(ident.New(), 1)}, n)
		n.silent[2] = true
		n.elect(4)
		if _, err := r.Command(t.Context(), "b", deleteCmd()); err != nil || !r.Silent(2) || r.Silent(4) {
			t.Errorf("node 2 silent: %t, node 4 silent: %t, %v", r.Silent(2), r.Silent(4), err)
		}
		<-time.After(silentFor)
		if r.Silent(2) {
			t.Error("the hint does not expire")
		}
	})
}
