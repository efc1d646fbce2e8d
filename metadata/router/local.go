package router

import (
	"context"
	"encoding/binary"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/metadata"
	"objstore/metadata/host"
)

// Replicas finds the replicas of a group that run on this node: none, one, or several on different drives.
type Replicas func(g ident.Group) []host.API

// Reply statuses of MethodPropose and the queries; the rest of the reply depends on them (docs/formats/internode.md).
const (
	statusDone      = 0 // result or answer follows
	statusNotLeader = 1 // uint32 node that leads, 0 unknown
	statusRefused   = 2 // a query was refused: kind byte, text
)

// candidates skips ahead to the first host that knows a leader of g. Most of a node's drives have no replica of
// it, and each of them would format an error. The last host stays, so that there is an error to report.
func candidates(replicas []host.API, g ident.Group) []host.API {
	for len(replicas) > 1 && replicas[0].Leader(g) == 0 {
		replicas = replicas[1:]
	}
	return replicas
}

// propose runs a command at whichever local replica leads.
func propose(ctx context.Context, replicas []host.API, g ident.Group, data []byte) (host.Applied, error) {
	if len(replicas) == 0 {
		return host.Applied{}, oerr.Errorf("router.propose", oerr.NotLeader, "no replica of group %d on this node", g)
	}
	var err error
	for _, h := range candidates(replicas, g) {
		var a host.Applied
		if a, err = h.Propose(ctx, g, data); !oerr.Is(err, oerr.NotLeader) {
			return a, err
		}
	}
	return host.Applied{}, err
}

// ask runs f over the state of whichever local replica leads, after one ReadIndex. index is what was applied by then.
// With mayLease, a leader lease can take the place of the ReadIndex.
func ask(ctx context.Context, replicas []host.API, g ident.Group, mayLease bool, f func(host.Reader) error) (index uint64, err error) {
	if mayLease {
		if h, index := leaseHolder(replicas, g); h != nil {
			return index, h.View(g, f)
		}
	}
	if len(replicas) == 0 {
		return 0, oerr.Errorf("router.query", oerr.NotLeader, "no replica of group %d on this node", g)
	}
	for _, h := range candidates(replicas, g) {
		if index, err = h.ReadIndex(ctx, g); err == nil {
			return index, h.View(g, f)
		}
		if !oerr.Is(err, oerr.NotLeader) {
			return 0, err
		}
	}
	return 0, err
}

// readIndex is ask without a question.
func readIndex(ctx context.Context, replicas []host.API, g ident.Group) (index uint64, err error) {
	if len(replicas) == 0 {
		return 0, oerr.Errorf("router.read_index", oerr.NotLeader, "no replica of group %d on this node", g)
	}
	for _, h := range replicas {
		if index, err = h.ReadIndex(ctx, g); !oerr.Is(err, oerr.NotLeader) {
			return index, err
		}
	}
	return 0, err
}

// leaderAmong returns the leader that the local replicas know, 0 if none does.
func leaderAmong(replicas []host.API, g ident.Group) ident.Node {
	for _, h := range replicas {
		if n := h.Leader(g); n != 0 {
			return n
		}
	}
	return 0
}

// Serve registers the calls that other nodes' routers make.
func (r *Router) Serve(handle func(wire.Method, wire.Role, wire.Handler)) {
	handle(wire.MethodPropose, wire.RoleNode, r.handlePropose)
	for _, method := range []wire.Method{wire.MethodQuery, wire.MethodQueryAt, wire.MethodQueryLeased} {
		handle(method, wire.RoleNode, func(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
			return r.handleQuery(ctx, req, method)
		})
	}
}

func notLeaderReply(replicas []host.API, g ident.Group) []byte {
	return binary.LittleEndian.AppendUint32([]byte{statusNotLeader}, uint32(leaderAmong(replicas, g)))
}

func splitGroup(req []byte) (ident.Group, []byte, error) {
	if len(req) < 4 {
		return 0, nil, oerr.Errorf("router.serve", oerr.InvalidArgument, "request of %d bytes, expected at least 4", len(req))
	}
	return ident.Group(binary.LittleEndian.Uint32(req)), req[4:], nil
}

// handlePropose: uint32 group, command → status, then uint64 log index and result.
func (r *Router) handlePropose(ctx context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	g, body, err := splitGroup(req)
	if err != nil {
		return nil, err
	}
	if g == 0 {
		return nil, oerr.Errorf("router.serve", oerr.InvalidArgument, "group 0 takes cluster commands, not metadata commands")
	}
	if err := metadata.CheckSupported(body); err != nil {
		return nil, err
	}
	// The request buffer dies with this call, but an entry outlives it when the deadline cuts the wait short.
	data := append([]byte(nil), body...)
	replicas := r.deps.Replicas(g)
	a, err := propose(ctx, replicas, g, data)
	if oerr.Is(err, oerr.NotLeader) {
		return notLeaderReply(replicas, g), nil
	}
	if err != nil {
		return nil, err
	}
	reply := make([]byte, 0, 9+len(a.Data))
	reply = binary.LittleEndian.AppendUint64(append(reply, statusDone), a.Index)
	return append(reply, a.Data...), nil
}

// handleQuery: uint32 group, query → status, the uint64 log index except for MethodQuery, then the answer.
func (r *Router) handleQuery(ctx context.Context, req []byte, method wire.Method) ([]byte, error) {
	at := method != wire.MethodQuery
	g, body, err := splitGroup(req)
	if err != nil {
		return nil, err
	}
	q, err := metadata.DecodeQuery(body)
	if err != nil {
		return nil, err
	}
	replicas := r.deps.Replicas(g)
	var reply []byte
	var refused error
	head := append(make([]byte, 0, 256), statusDone)
	if at {
		head = append(head, make([]byte, 8)...)
	}
	index, err := ask(ctx, replicas, g, method == wire.MethodQueryLeased, func(rd host.Reader) error {
		reply, refused = metadata.AskEncoded(rd, q, head)
		return nil
	})
	switch {
	case oerr.Is(err, oerr.NotLeader):
		return notLeaderReply(replicas, g), nil
	case err != nil:
		return nil, err
	case refused != nil:
		// A refusal (no such span, …) is an answer, kept apart from "this replica could not answer".
		return append([]byte{statusRefused, byte(oerr.KindOf(refused))}, refused.Error()...), nil
	}
	if at {
		binary.LittleEndian.PutUint64(reply[1:], index)
	}
	return reply, nil
}
