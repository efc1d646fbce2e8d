package membership

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strings"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/cmd/objstore/internal/folder"
	"objstore/cmd/objstore/internal/retry"
	"objstore/cmd/objstore/internal/secretfile"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/parse"
	"objstore/internal/wire"
)

const (
	joinTimeout = 30 * time.Second // of one attempt; attempts continue until the node is stopped
	joinBackoff = 10 * time.Second // the longest pause between two attempts
)

// join asks a member to admit this node, and formats the empty folders with the answer.
func join(ctx context.Context, o *Options, set *folder.Set) (*Identity, error) {
	if _, err := parse.Peer(o.Join); err != nil {
		return nil, fmt.Errorf("--join: %w", err)
	}
	token, err := secretfile.ReadToken(o.TokenFile)
	if err != nil {
		return nil, fmt.Errorf("--token-file: %w", err)
	}
	key, csr, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	self := o.Node
	req := pki.NewJoinRequest(token, csr)
	req.Name, req.S3, req.Admin, req.Internode, req.Gossip, req.StartID = self.Name, self.S3, self.Admin, self.Internode, self.Gossip, self.StartID
	for _, e := range set.Entries {
		req.Drives = append(req.Drives, pki.JoinDrive{UUID: ident.New(), Path: e.Dir, Capacity: folder.Capacity(e.Dir)})
	}
	reply, err := askToJoin(ctx, o, token, req, len(set.Entries))
	if err != nil {
		return nil, err
	}
	id := &Identity{Node: self, Seeds: folder.Seeds{}}
	id.Node.ID = reply.Node
	if id.Credentials, err = pki.NewCredentials(reply.ClusterID, reply.Node, reply.CACert, reply.Cert, key, reply.SealKey, reply.GossipKey); err != nil {
		return nil, err
	}
	for _, n := range reply.Nodes {
		id.Seeds[n.Node] = n.Internode
	}
	for i := range set.Entries {
		e := &set.Entries[i]
		e.Identity = cluster.Identity{Format: reply.Format, ClusterID: reply.ClusterID, Node: reply.Node, NodeName: self.Name, Drive: reply.Drives[i],
			DriveUUID: req.Drives[i].UUID, Incarnation: 1}
		if len(reply.Incarnations) > 0 {
			e.Incarnation = reply.Incarnations[i]
		}
	}
	set.Sort()
	return id, formatFolders(o, set, id)
}

func askToJoin(ctx context.Context, o *Options, token pki.Token, req *pki.JoinRequest, drives int) (*pki.JoinReply, error) {
	said, wait := "", time.Second
	for {
		tctx, cancel := context.WithTimeout(ctx, joinTimeout)
		raw, err := callJoin(tctx, withPort(o.Join), token, *req)
		cancel()
		if err == nil {
			return pki.DecodeJoinReply(raw, token, drives)
		}
		if isOtherService(err) {
			return nil, fmt.Errorf("--join: %s answers with another protocol; use the member's internode port (%s unless it has --internode)", o.Join, defaultInternodePort)
		}
		if !retry.Transient(err) || refusedByPeer(err) {
			cause := oerr.StripOps(oerr.Message(err))
			if oerr.Is(err, oerr.Exists) {
				cause += "; each node needs its own --name and --internode address"
			} else if oerr.Is(err, oerr.PermissionDenied) && strings.Contains(cause, "join token") {
				cause += "; each node needs its own token from objstore cluster token"
			}
			return nil, oerr.Errorf("node.join", oerr.KindOf(err), "join %s: %s", o.Join, cause)
		}
		if err.Error() != said {
			said = err.Error()
			o.Log.Warn("join failed; retrying until it succeeds", "member", o.Join, "error", err)
		}
		if !retry.Pause(ctx, wait) {
			return nil, context.Cause(ctx)
		}
		wait = min(2*wait, joinBackoff)
	}
}

// callJoin sends the request with this binary's format levels, or without them if the member is too old to know of levels.
func callJoin(ctx context.Context, member string, token pki.Token, req pki.JoinRequest) ([]byte, error) {
	send := func(method wire.Method, levels *pki.JoinLevels) ([]byte, error) {
		req.Levels = levels
		body, err := req.Encode()
		if err != nil {
			return nil, err
		}
		return wire.CallOnce(ctx, member, pki.JoinConfig(token), pki.ProtoJoin, method, body)
	}
	reply, err := send(wire.MethodJoinWithLevels, &pki.JoinLevels{Oldest: format.Oldest, Newest: format.Newest})
	if wire.UnknownMethod(err) {
		return send(wire.MethodJoin, nil)
	}
	return reply, err
}

// isOtherService reports whether a failed join reached a server that does not speak the internode protocol.
func isOtherService(err error) bool {
	var notTLS tls.RecordHeaderError
	var alert *net.OpError // crypto/tls does not export the type of a received alert
	return errors.As(err, &notTLS) || errors.As(err, &alert) && alert.Err.Error() == "tls: no application protocol"
}

// refusedByPeer reports whether the peer refused permanently, for example because it belongs to another cluster.
func refusedByPeer(err error) bool {
	for err != nil {
		var e *oerr.Error
		if !errors.As(err, &e) {
			return false
		}
		if e.Kind == oerr.PermissionDenied {
			return true
		}
		err = e.Err
	}
	return false
}
