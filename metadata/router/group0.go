package router

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"slices"
	"sync"
	"sync/atomic"

	"objstore/cluster"
	"objstore/internal/base/fair"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

// Group0 is a node's window on the configuration group: the newest view it has applied, and calls to the leader.
// It implements cluster.Source.
type Group0 struct {
	deps    Group0Deps
	view    atomic.Pointer[cluster.View]
	leaders leaders
	changes *fair.Pool // see admit
	mu      struct {
		sync.Mutex
		changed chan struct{} // closed and replaced with each view
	}
}

// Group0Deps are what Group0 stands on.
type Group0Deps struct {
	Self     ident.Node
	Replicas Replicas // a node may have several of group 0
	Caller   wire.Caller
	OnFollow func() // as in Deps
}

// NewGroup0 returns a source that shows view until Publish is called.
func NewGroup0(deps Group0Deps, view *cluster.View) *Group0 {
	g := &Group0{deps: deps, changes: fair.New(changeBytes)}
	g.leaders = leaders{replicas: deps.Replicas, members: g.candidates, probe: g.probe, onFollow: deps.OnFollow}
	g.view.Store(view)
	g.mu.changed = make(chan struct{})
	return g
}

// Publish shows a view if it is newer than the one that is shown, and says whether it is. It is the OnView of the state
// machine of every replica here: they apply the same entries, each at its own time.
func (g *Group0) Publish(v *cluster.View) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if v.Index <= g.view.Load().Index {
		return false
	}
	g.view.Store(v)
	close(g.mu.changed)
	g.mu.changed = make(chan struct{})
	return true
}

// View implements cluster.Source.
func (g *Group0) View() *cluster.View { return g.view.Load() }

// wait returns when the view reflects index. That a replica here has applied it is not enough: the view of it comes a
// moment later, and what the old one does not have would be taken for absent.
func (g *Group0) wait(ctx context.Context, index uint64) error {
	for {
		g.mu.Lock()
		changed := g.mu.changed
		g.mu.Unlock()
		if g.view.Load().Index >= index {
			return nil
		}
		select {
		case <-ctx.Done():
			return oerr.E("cluster.sync", oerr.Unavailable, ctx.Err())
		case <-changed:
		}
	}
}

// Sync implements cluster.Source.
func (g *Group0) Sync(ctx context.Context) (*cluster.View, error) {
	ctx, cancel := context.WithTimeout(ctx, retryWindow)
	defer cancel()
	reply, _, err := g.call(ctx, wire.MethodClusterSync, func(bool) []byte { return nil })
	if err != nil {
		return nil, err
	}
	if len(reply) != 8 {
		return nil, oerr.Errorf("cluster.sync", oerr.Internal, "reply of %d bytes, expected 8", len(reply))
	}
	if err := g.wait(ctx, binary.LittleEndian.Uint64(reply)); err != nil {
		return nil, err
	}
	return g.View(), nil
}

// Exec implements cluster.Source. A refusal comes back as an error of its oerr.Kind.
func (g *Group0) Exec(ctx context.Context, cmd *cluster.Command) (cluster.CommandResult, error) {
	done, err := g.admit(ctx, cmd)
	if err != nil {
		return cluster.CommandResult{}, err
	}
	defer done()
	ctx, cancel := context.WithTimeout(ctx, retryWindow)
	defer cancel()
	if cmd.RequestID.IsZero() {
		cmd.RequestID = ident.New()
	}
	req, err := json.Marshal(cmd)
	if err != nil {
		return cluster.CommandResult{}, oerr.E("cluster.exec", oerr.InvalidArgument, err)
	}
	again := *cmd // the same, once a try may have been proposed: the dedup window has to cover that
	again.FirstIndex = max(g.View().Index, 1)
	reply, asked, err := g.call(ctx, wire.MethodClusterExec, func(asked bool) []byte {
		if asked && cmd.FirstIndex == 0 {
			cmd = &again
			req, _ = json.Marshal(cmd) // it was possible before
		}
		return req
	})
	if err != nil {
		if asked && retriable(err) {
			err = oerr.E("cluster.exec", oerr.OutcomeUnknown, err)
		}
		return cluster.CommandResult{}, err
	}
	if len(reply) < 8 {
		return cluster.CommandResult{}, oerr.Errorf("cluster.exec", oerr.Internal, "reply of %d bytes, expected at least 8", len(reply))
	}
	var res cluster.CommandResult
	if err := json.Unmarshal(reply[8:], &res); err != nil {
		return cluster.CommandResult{}, oerr.E("cluster.exec", oerr.Internal, err)
	}
	res.Index = binary.LittleEndian.Uint64(reply)
	if err := g.wait(ctx, res.Index); err != nil {
		return cluster.CommandResult{}, oerr.E("cluster.exec", oerr.OutcomeUnknown, err)
	}
	if res.Code != 0 {
		return res, oerr.E("cluster.exec", oerr.Kind(res.Code-1), errors.New(res.Detail))
	}
	return res, nil
}

// call tries the leader of group 0, then everybody, until ctx ends. req makes the request and is told whether an earlier
// one may have been executed.
func (g *Group0) call(ctx context.Context, m wire.Method, req func(asked bool) []byte) (reply []byte, asked bool, err error) {
	maybe := false // an earlier try may have been executed
	o := g.leaders.route(ctx, 0, retryWindow, func(ctx context.Context, node ident.Node) (bool, ident.Node, bool, error) {
		status, rest, leader, err := g.try(ctx, node, m, req(maybe))
		if err != nil {
			maybe = maybe || !oerr.Is(err, oerr.NotLeader)
			return !retriable(err), 0, maybe, err
		}
		reply = rest
		return status == statusDone, leader, status == statusDone, nil
	})
	if !o.done {
		return nil, o.asked, oerr.Errorf("cluster.call", oerr.Unavailable, "no leader of the configuration group (group 0) answered: a majority of its voters must be running and reachable at the addresses in objstore admin info; last attempt: %w", o.err)
	}
	return reply, o.asked, o.err
}

// probe asks a node whether it leads group 0.
func (g *Group0) probe(ctx context.Context, _ ident.Group, node ident.Node) (leads bool, named ident.Node) {
	status, _, named, err := g.try(ctx, node, wire.MethodClusterSync, nil)
	return err == nil && status == statusDone, named
}

// candidates lists the nodes to try: this node, the voters, then the others, because the view may be old.
func (g *Group0) candidates(ident.Group) []ident.Node {
	v := g.View()
	var voters, others []ident.Node
	for id, n := range v.Nodes {
		votes := func(r cluster.Replica) bool { return r.Node == id && !r.Learner }
		switch {
		case n.Removed || id == g.deps.Self:
		case v.Groups[0] != nil && slices.ContainsFunc(v.Groups[0].Replicas, votes):
			voters = append(voters, id)
		default:
			others = append(others, id)
		}
	}
	slices.Sort(voters)
	slices.Sort(others)
	return slices.Concat([]ident.Node{g.deps.Self}, voters, others)
}

func (g *Group0) try(ctx context.Context, node ident.Node, m wire.Method, req []byte) (byte, []byte, ident.Node, error) {
	var raw []byte
	var err error
	switch {
	case node != g.deps.Self:
		raw, err = g.deps.Caller.Call(ctx, node, m, req)
	case m == wire.MethodClusterExec:
		raw, err = g.handleExec(ctx, wire.Peer{Node: node, Role: wire.RoleNode}, req)
	default:
		raw, err = g.handleSync(ctx, wire.Peer{Node: node, Role: wire.RoleNode}, req)
	}
	if err != nil {
		return 0, nil, 0, err
	}
	return parseStatus(raw)
}

// Serve registers the calls that other nodes make.
func (g *Group0) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodClusterExec, wire.RoleNode, g.handleExec)
	handle(wire.MethodClusterSync, wire.RoleNode, g.handleSync)
}

func (g *Group0) handleExec(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	replicas := g.deps.Replicas(0)
	if err := g.View().CheckEntry(req); err != nil { // once committed, an unknown entry stops every replica
		if leaderAmong(replicas, 0) != g.deps.Self { // this view may be behind the cluster's format level
			return notLeaderReply(replicas, 0), nil
		}
		return nil, err
	}
	a, err := propose(ctx, replicas, 0, append([]byte(nil), req...))
	if oerr.Is(err, oerr.NotLeader) {
		return notLeaderReply(replicas, 0), nil
	}
	if err != nil {
		return nil, err
	}
	return append(binary.LittleEndian.AppendUint64([]byte{statusDone}, a.Index), a.Data...), nil
}

func (g *Group0) handleSync(ctx context.Context, _ wire.Peer, _ []byte) ([]byte, error) {
	replicas := g.deps.Replicas(0)
	index, err := readIndex(ctx, replicas, 0)
	if oerr.Is(err, oerr.NotLeader) {
		return notLeaderReply(replicas, 0), nil
	}
	if err != nil {
		return nil, err
	}
	return binary.LittleEndian.AppendUint64([]byte{statusDone}, index), nil
}
