package firststart

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/dnscache"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const standingTimeout = 3 * time.Second

// Standing is what a member tells a node that is not a member yet, or may no longer be one (wire.MethodStanding).
type Standing struct {
	Removed   bool   // the node in the request was removed
	Sealed    bool   // the member seals the secrets on its drives
	Internode string // the address that the member advertises
}

// StandingHandler returns the handler of wire.MethodStanding.
func StandingHandler(answer func(ident.Node) Standing) wire.Handler {
	return func(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
		if len(req) != 4 {
			return nil, oerr.Errorf("node.standing", oerr.InvalidArgument, "request of %d bytes, expected 4", len(req))
		}
		s, flags := answer(ident.Node(binary.LittleEndian.Uint32(req))), byte(0)
		if s.Removed {
			flags = 1
		}
		if s.Sealed {
			flags |= 2
		}
		return append([]byte{flags}, s.Internode...), nil
	}
}

// AskStanding asks the member at addr about a node. conf is for pki.ProtoJoin, and must verify the member.
func AskStanding(ctx context.Context, names *dnscache.Cache, addr string, conf *tls.Config, node ident.Node) (Standing, error) {
	ctx, cancel := context.WithTimeout(ctx, standingTimeout)
	defer cancel()
	reply, err := wire.CallOnce(ctx, names, addr, conf, pki.ProtoJoin, wire.MethodStanding, binary.LittleEndian.AppendUint32(nil, uint32(node)))
	if err != nil {
		return Standing{}, err
	}
	if len(reply) == 0 || len(reply) > 1+cluster.MaxAddrLen {
		return Standing{}, oerr.Errorf("node.standing", oerr.InvalidArgument, "reply of %d bytes, expected 1 to %d", len(reply), 1+cluster.MaxAddrLen)
	}
	return Standing{Removed: reply[0]&1 != 0, Sealed: reply[0]&2 != 0, Internode: string(reply[1:])}, nil
}

// checkMember refuses a join that would write a sealed member's secrets in plaintext, which only a key rotation can undo.
//
// It also refuses to join through a member that answers at the --join address but not at the one it advertises.
// A node that was started alone has guessed that address, and nothing has used it yet. If the member does not say,
// the join goes ahead. A failed DNS lookup postpones it, because the checks were not made.
func checkMember(ctx context.Context, cfg Config, token pki.Token) error {
	member := cfg.Member
	s, unknown := AskStanding(ctx, cfg.Names, member, pki.JoinConfig(token), 0)
	if dnscache.Unresolved(unknown) {
		return unknown
	}
	if s.Sealed && cfg.NodeKey == nil {
		return &refusedError{error: fmt.Errorf("--join: the member at %s seals the cluster's secrets, and this node would write them in plaintext: "+
			"copy that member's node key file here, and set OBJ_NODE_KEY_FILE; the token stays valid", member)}
	}
	if unknown != nil || s.Internode == member {
		return nil //nolint:nilerr // the join request reports a member that does not answer
	}
	cfg.Names.Prepare(ctx, s.Internode)
	var err error
	for range 3 {
		if _, err = AskStanding(ctx, cfg.Names, s.Internode, pki.JoinConfig(token), 0); err == nil || ctx.Err() != nil {
			return context.Cause(ctx)
		}
	}
	if dnscache.Inconclusive(err) {
		return err
	}
	return &refusedError{error: fmt.Errorf("--join: the member at %s advertises the address %q, which this node cannot reach (%s); "+
		"restart that member with --internode and --gossip on an address that all nodes can reach", member, s.Internode, oerr.StripOps(oerr.Message(err)))}
}
