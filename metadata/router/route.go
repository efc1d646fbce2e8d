package router

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"objstore/cluster"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	// retryWindow is how long a call is retried across an election before it becomes Unavailable (PROTOCOLS G).
	retryWindow = 10 * time.Second
	// staleRetries is how often a refusal for a stale span generation is followed by a refresh and another try.
	staleRetries = 3
)

// Deps are what a router stands on.
type Deps struct {
	Self     ident.Node
	Source   cluster.Source
	Replicas Replicas
	Caller   wire.Caller
	Window   time.Duration // how long a call is retried across an election; 0 is retryWindow
	OnFollow func()        // told when a waiting call is taken to a new leader; must not block; may be nil
}

// Router implements API. It is safe for concurrent use. Its goroutines end with the calls that they serve.
type Router struct {
	deps    Deps
	leaders leaders
}

// New returns a router.
func New(deps Deps) *Router {
	if deps.Window == 0 {
		deps.Window = retryWindow
	}
	r := &Router{deps: deps}
	r.leaders = leaders{replicas: deps.Replicas, members: r.members, probe: r.probe, onFollow: deps.OnFollow}
	return r
}

// applied returns an index that g has applied for certain, 1 if none is known.
func (r *Router) applied(g ident.Group) uint64 {
	index := r.leaders.hint(g).index
	if index == 0 { // nothing was asked of the group yet
		for _, h := range r.deps.Replicas(g) {
			for _, s := range h.Status() {
				if s.Group == g {
					index = max(index, s.Applied)
				}
			}
		}
	}
	return max(index, 1)
}

// route tries f at the leader of g until it is done, the context ends or the retry window has passed. asked tells
// whether any try may have been executed.
func (r *Router) route(ctx context.Context, g ident.Group, f attempt) (asked bool, err error) {
	o := r.leaders.route(ctx, g, r.deps.Window, f)
	if !o.done {
		return o.asked, oerr.E("router.route", oerr.Unavailable, fmt.Errorf("metadata group %d: %w", g, o.err))
	}
	return o.asked, o.err
}

// probe asks a node whether it leads g. The question is a lookup in no bucket, which a leader
// refuses after its ReadIndex.
func (r *Router) probe(ctx context.Context, g ident.Group, node ident.Node) (leads bool, named ident.Node) {
	if node == r.deps.Self {
		replicas := r.deps.Replicas(g)
		_, err := readIndex(ctx, replicas, g)
		return err == nil, leaderAmong(replicas, g)
	}
	q := metadata.Query{Op: metadata.QueryGet, Key: "probe"}
	raw, err := r.deps.Caller.Call(ctx, node, wire.MethodQueryAt, q.Append(binary.LittleEndian.AppendUint32(nil, uint32(g))))
	if err != nil {
		return false, 0
	}
	status, _, named, err := parseStatus(raw)
	return err == nil && status != statusNotLeader, named
}

// members lists the nodes with a replica of g, this node first.
func (r *Router) members(g ident.Group) []ident.Node {
	v := r.deps.Source.View()
	grp := v.Groups[g]
	if grp == nil {
		return nil
	}
	out := make([]ident.Node, 0, len(grp.Replicas))
	for _, rep := range grp.Replicas {
		if rep.Node == r.deps.Self {
			out = append([]ident.Node{rep.Node}, out...)
		} else {
			out = append(out, rep.Node)
		}
	}
	return out
}

// parseStatus splits a reply and handles "not the leader".
func parseStatus(reply []byte) (status byte, rest []byte, leader ident.Node, err error) {
	if len(reply) == 0 {
		return 0, nil, 0, oerr.Errorf("router.call", oerr.Internal, "empty reply, expected a status byte")
	}
	status, rest = reply[0], reply[1:]
	if status == statusNotLeader {
		if len(rest) != 4 {
			return 0, nil, 0, oerr.Errorf("router.call", oerr.Internal, "not-leader reply of %d bytes, expected 4", len(rest))
		}
		leader = ident.Node(binary.LittleEndian.Uint32(rest))
	}
	return status, rest, leader, nil
}

// retriable says whether an error means "this replica could not, another may".
func retriable(err error) bool {
	switch oerr.KindOf(err) {
	case oerr.Unavailable, oerr.NotLeader, oerr.OutcomeUnknown, oerr.DeadlineExceeded, oerr.Busy, oerr.Closed:
		return true
	}
	return false
}

// command proposes an encoded command, at most once in effect: every try has the same request id.
func (r *Router) command(ctx context.Context, g ident.Group, cmd *metadata.Command) (metadata.Result, error) {
	if err := cmd.Validate(); err != nil {
		return metadata.Result{}, oerr.Wrap("router.command", err)
	}
	first := r.applied(g)
	cmd.FirstIndex = 0
	cmd.CodeOnly = r.deps.Source.View().Format >= format.ErrorCodes
	data := cmd.Append(nil)
	var reply []byte
	var index uint64
	try := func(ctx context.Context, node ident.Node) (done bool, leader ident.Node, asked bool, err error) {
		if node == r.deps.Self {
			replicas := r.deps.Replicas(g)
			a, err := propose(ctx, replicas, g, append([]byte(nil), data...))
			switch {
			case err == nil:
				reply, index = a.Data, a.Index
				return true, 0, true, nil
			case oerr.Is(err, oerr.NotLeader):
				return false, leaderAmong(replicas, g), false, err
			}
			return !retriable(err), 0, !oerr.Is(err, oerr.DriveFull), err
		}
		raw, err := r.deps.Caller.Call(ctx, node, wire.MethodPropose,
			append(binary.LittleEndian.AppendUint32(make([]byte, 0, 4+len(data)), uint32(g)), data...))
		if err != nil {
			return !retriable(err), 0, !oerr.Is(err, oerr.DriveFull) && !wire.Unsent(err), err
		}
		status, rest, leader, err := parseStatus(raw)
		switch {
		case err != nil:
			return true, 0, true, err
		case status == statusNotLeader:
			return false, leader, false, nil
		case len(rest) < 8:
			return true, 0, true, oerr.Errorf("router.command", oerr.Internal, "reply of %d bytes, expected at least 8", len(rest))
		}
		index, reply = binary.LittleEndian.Uint64(rest), rest[8:]
		return true, 0, true, nil
	}
	maybe := false // an earlier try may have been proposed
	asked, err := r.route(ctx, g, func(ctx context.Context, node ident.Node) (bool, ident.Node, bool, error) {
		if maybe && cmd.FirstIndex == 0 { // from now on the dedup window has to cover the first try
			cmd.FirstIndex = first
			data = cmd.Append(nil)
		}
		done, leader, a, err := try(ctx, node)
		maybe = maybe || a
		return done, leader, a, err
	})
	if err != nil {
		if asked && (retriable(err) || oerr.Is(err, oerr.DriveFull)) { // full now, but an earlier try may have been proposed
			return metadata.Result{}, oerr.E("router.command", oerr.OutcomeUnknown, err)
		}
		return metadata.Result{}, err
	}
	res, err := metadata.DecodeResult(reply)
	if err != nil {
		return metadata.Result{}, oerr.Wrap("router.command", err)
	}
	res.Index = index
	r.leaders.heard(g, index)
	if res.Code != 0 {
		kind := oerr.Kind(res.Code - 1)
		return *res, oerr.E("router.command", kind, errors.New(cmp.Or(res.Detail, kind.Earlier()))) // a retry may get no text
	}
	return *res, nil
}

// query asks g's leader. With mayLease, its leader lease may answer.
func (r *Router) query(ctx context.Context, g ident.Group, q *metadata.Query, mayLease bool) (*metadata.Answer, error) {
	if err := q.Validate(); err != nil {
		return nil, oerr.Wrap("router.query", err)
	}
	method := wire.MethodQueryAt
	if mayLease {
		method = wire.MethodQueryLeased
	}
	var answer *metadata.Answer
	var data []byte
	_, err := r.route(ctx, g, func(ctx context.Context, node ident.Node) (bool, ident.Node, bool, error) {
		if node == r.deps.Self {
			replicas := r.deps.Replicas(g)
			var refused error
			index, err := ask(ctx, replicas, g, mayLease, func(rd host.Reader) error {
				answer, refused = metadata.Ask(rd, q)
				return nil
			})
			switch {
			case err == nil:
				r.leaders.heard(g, index)
				return true, 0, false, refused
			case oerr.Is(err, oerr.NotLeader):
				return false, leaderAmong(replicas, g), false, err
			}
			return !retriable(err), 0, false, err
		}
		if data == nil {
			data = q.Append(binary.LittleEndian.AppendUint32(nil, uint32(g)))
		}
		raw, err := r.deps.Caller.Call(ctx, node, method, data)
		if wire.UnknownMethod(err) { // The client's request is not at fault.
			err = oerr.Errorf("router.query", oerr.Unavailable, "node %d does not answer queries: check objstore admin upgrade status", node)
		}
		if err != nil {
			return !retriable(err), 0, false, err
		}
		status, rest, leader, err := parseStatus(raw)
		switch {
		case err != nil:
			return true, 0, false, err
		case status == statusNotLeader:
			return false, leader, false, nil
		case status == statusRefused && len(rest) > 0:
			return true, 0, false, oerr.E("router.query", oerr.Kind(rest[0]), errors.New(string(rest[1:])))
		case len(rest) < 8:
			return true, 0, false, oerr.Errorf("router.query", oerr.Internal, "reply of %d bytes, expected at least 8", len(rest))
		}
		r.leaders.heard(g, binary.LittleEndian.Uint64(rest))
		answer, err = metadata.DecodeAnswer(rest[8:])
		return true, 0, false, err
	})
	if err != nil {
		return nil, err
	}
	return answer, nil
}
