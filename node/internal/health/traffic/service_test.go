package traffic

import (
	"context"
	"fmt"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/edge/meter"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// network connects services in one process. Nodes without a handler hang, and gossip says that they are down.
type network struct {
	wire.Caller
	view     cluster.View
	handlers map[ident.Node]wire.Handler
	calls    atomic.Int64
}

type methodKey struct{}

func newNetwork(nodes int) *network {
	n := &network{view: cluster.View{Nodes: map[ident.Node]*cluster.Node{}}, handlers: map[ident.Node]wire.Handler{}}
	for id := range nodes {
		n.view.Nodes[ident.Node(id+1)] = &cluster.Node{Name: fmt.Sprint("n", id+1)}
	}
	return n
}

func (n *network) Call(ctx context.Context, node ident.Node, method wire.Method, req []byte) ([]byte, error) {
	n.calls.Add(1)
	if ctx.Err() == nil && n.handlers[node] != nil {
		return n.handlers[node](context.WithValue(ctx, methodKey{}, method), wire.Peer{}, req)
	}
	<-ctx.Done()
	return nil, ctx.Err()
}

// start runs a node. Each second it receives 1000 bytes by RDMA, sends 100, and moves 10.
func (n *network) start(id ident.Node) *Service {
	began := time.Now()
	tenths := func() uint64 { return uint64(time.Since(began) / (100 * time.Millisecond)) }
	s := New(Config{Self: id, View: func() *cluster.View { return &n.view }, Caller: n, Meter: new(meter.Meter),
		Alive:      func(id ident.Node) bool { return n.handlers[id] != nil },
		ClientRDMA: func() (uint64, uint64) { return 100 * tenths(), 10 * tenths() }, MovedBytes: func() int64 { return int64(tenths()) }})
	methods := map[wire.Method]wire.Handler{}
	s.Serve(func(m wire.Method, _ wire.Role, h wire.Handler) { methods[m] = h })
	n.handlers[id] = func(ctx context.Context, p wire.Peer, req []byte) ([]byte, error) {
		return methods[ctx.Value(methodKey{}).(wire.Method)](ctx, p, req)
	}
	return s
}

func traffic(t *testing.T, s *Service) admin.Traffic {
	t.Helper()
	got, err := s.Traffic(t.Context())
	if err != nil {
		t.Error(err)
	}
	return got
}

func TestASteadyLoadIsSteadyWhateverTheClocksSay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(4)
		var s *Service
		for i, skew := range []time.Duration{0, 300 * time.Millisecond, 1100 * time.Millisecond, 1900 * time.Millisecond} {
			s = n.start(ident.Node(i + 1))
			s.history.origin = s.history.origin.Add(-skew)
			go s.Run(t.Context())
		}
		pass(time.Minute)
		for range 40 {
			pass(1100 * time.Millisecond)
			samples := traffic(t, s).Samples
			if len(samples) < 29 {
				t.Fatalf("%d samples after a minute", len(samples))
			}
			for i, got := range samples[2:] { // the nodes started within the first two
				if want := (admin.TrafficSample{Time: got.Time, Nodes: 4, ReceivedBytes: 4000, SentBytes: 400, MovedBytes: 40}); got != want {
					t.Fatalf("sample %d of %d is %+v", i+2, len(samples), got)
				}
			}
		}
	})
}

func TestNodesThatCannotAnswerCostASecondAndGetAnError(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const nodes = 2*maxCalls + 10 // most of them hang
		n := newNetwork(nodes + 1)
		n.view.Nodes[nodes+1].Removed = true
		s := n.start(1)
		n.start(nodes)
		n.handlers[2] = func(context.Context, wire.Peer, []byte) ([]byte, error) { return []byte{1}, nil }
		n.handlers[3] = func(context.Context, wire.Peer, []byte) ([]byte, error) {
			return nil, oerr.Errorf("wire.call", oerr.Unavailable, "connection refused")
		}
		pass(step)
		began := time.Now()
		got := traffic(t, s)
		if took := time.Since(began); took != gatherTimeout || len(got.Nodes) != nodes || got.Samples[0].Nodes != 2 {
			t.Fatalf("took %v for %d nodes and samples %+v", took, len(got.Nodes), got.Samples)
		}
		for id, want := range map[int]string{1: "", 2: "malformed", 3: "connection refused", 4: "no answer within 1s", nodes - 1: "no answer within 1s", nodes: ""} {
			if node := got.Nodes[id-1]; node.Name != fmt.Sprint("n", id) || !strings.Contains(node.Error, want) || (want == "") != (node.Error == "") {
				t.Errorf("node %d is %+v, want the error %q", id, node, want)
			}
		}
	})
}

func TestCallersShareOneGatheringEvenIfTheFirstLeaves(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n := newNetwork(3) // the third hangs
		s := n.start(1)
		n.start(2)
		gone, cancel := context.WithCancel(t.Context())
		cancel()
		var callers sync.WaitGroup
		callers.Go(func() { _, _ = s.Traffic(gone) })
		synctest.Wait()
		results := make([]admin.Traffic, 20)
		for i := range results {
			callers.Go(func() { results[i] = traffic(t, s) })
			pass(10 * time.Millisecond)
		}
		callers.Wait()
		if calls := n.calls.Load(); calls != 2 || results[0].Nodes[1].Error != "" || !reflect.DeepEqual(results[0], results[19]) {
			t.Errorf("%d calls gave %+v and %+v", calls, results[0], results[19])
		}
		traffic(t, s)
		if n.calls.Load() != 4 {
			t.Errorf("a second later there were %d calls, want 4", n.calls.Load())
		}
	})
}
