package fabricwatch

import (
	"context"
	"encoding/json"
	"sync"
	"time"

	"objstore/admin"
	"objstore/internal/base/parallel"
	"objstore/internal/fabric"
	"objstore/internal/fabric/load"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/network/transport"
	"objstore/shard/speed"
)

const (
	questionTimeout = 10 * time.Second // for another node's answer, or that there is none yet
	moveSize        = 4 << 20          // bytes of one shard of the tests, by RDMA whatever OBJ_RDMA_MIN_SIZE says
	transportRDMA   = "rdma"
)

// Check implements server.FabricChecker: the node that is named answers, whichever was asked.
func (w *Watcher) Check(ctx context.Context, to uint32, q fabric.Question) (fabric.Answer, error) {
	const op = "admin.pfc-check"
	if nd := w.deps.View().Nodes[ident.Node(to)]; nd == nil || nd.Removed {
		return fabric.Answer{}, oerr.Errorf(op, oerr.InvalidArgument, "no node %d in this cluster (objstore admin info lists them)", to)
	}
	ctx, cancel := context.WithTimeout(ctx, questionTimeout)
	defer cancel()
	if ident.Node(to) == w.deps.Self {
		return w.questions.Ask(ctx, q)
	}
	raw, err := json.Marshal(q)
	if err != nil {
		return fabric.Answer{}, oerr.E(op, oerr.Internal, err)
	}
	var a fabric.Answer
	reply, err := w.deps.Transport.Client().Call(ctx, ident.Node(to), wire.MethodFabric, raw)
	if err == nil {
		err = json.Unmarshal(reply, &a)
	}
	return a, err
}

// handleFabric answers a question that another node's admin port was asked.
func (w *Watcher) handleFabric(ctx context.Context, _ wire.Peer, raw []byte) ([]byte, error) {
	var q fabric.Question
	if err := json.Unmarshal(raw, &q); err != nil {
		return nil, oerr.E("node.fabric", oerr.InvalidArgument, err)
	}
	a, err := w.questions.Ask(ctx, q)
	if err != nil {
		return nil, err
	}
	return json.Marshal(a)
}

// system is this machine as pfc-check reads it, with what only this process knows.
func (w *Watcher) system() fabric.System {
	sys := fabric.Live()
	sys.Node, sys.Fallbacks = w.facts, w.deps.RDMA.FallbackCounts
	sys.Settings = fabric.SettingsOf(w.deps.Settings)
	return sys
}

func (w *Watcher) facts() *fabric.NodeFacts {
	f := &fabric.NodeFacts{ID: uint32(w.deps.Self), Internode: w.deps.Host, Rails: []string{}}
	w.deps.RDMA.AddFacts(f)
	return f
}

// lateVerbs loads the RDMA library when the first question needs it: a node with RDMA off goes without.
type lateVerbs struct {
	once sync.Once
	lib  *load.Loader
}

func (v *lateVerbs) loader() *load.Loader {
	v.once.Do(func() { v.lib = load.New() })
	return v.lib
}

// ActiveMTU implements fabric.Verbs.
func (v *lateVerbs) ActiveMTU(device string, port int) (int, error) {
	return v.loader().ActiveMTU(device, port)
}

// Open implements fabric.Load.
func (v *lateVerbs) Open(ctx context.Context, spec fabric.LoadSpec) (fabric.LoadEnd, error) {
	return v.loader().Open(ctx, spec)
}

// shardMover implements fabric.Shards with the connections that carry real shards, from memory to memory.
type shardMover struct {
	self      ident.Node
	transport *transport.Transport
}

// Move implements fabric.Shards.
func (m shardMover) Move(ctx context.Context, to []uint32, d time.Duration) []fabric.LoadResult {
	out := make([]fabric.LoadResult, len(to))
	streams := max(1, speed.Streams/len(to)) // so that the buffers of all fit
	parallel.For(len(to), len(to), func(i int) { out[i] = m.move(ctx, to[i], d, streams) })
	return out
}

// move writes shards to one node until the time is over. A measurement is shorter than a long phase: then it is repeated.
func (m shardMover) move(ctx context.Context, to uint32, d time.Duration, streams int) fabric.LoadResult {
	begun := time.Now()
	r := fabric.LoadResult{Carried: map[string]uint64{}}
	for first := true; first || d-time.Since(begun) >= speed.MinDuration; first = false {
		left := min(max(d-time.Since(begun), speed.MinDuration), speed.MaxDuration)
		res, err := m.transport.Measure(ctx, admin.SpeedRequest{From: uint32(m.self), To: to, Op: string(speed.Write), Transport: transportRDMA, Size: moveSize, Duration: left}, streams)
		r.Bytes += res.Bytes
		for name, n := range res.Carried {
			r.Carried[name] += n
		}
		if err != nil {
			r.Err = oerr.Message(err)
			break
		}
	}
	r.Time = time.Since(begun)
	return r
}
