package membership

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/parallel"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
	"objstore/node/internal/storage/folder"
)

// A node asks all its peers at its start whether it was shut out, and then one of them in each interval.
const (
	exclusionInterval = 10 * time.Second
	exclusionTimeout  = 5 * time.Second
	exclusionCalls    = 8 // at a time
)

// handleExcluded answers with the time of the recovery that shut a node out, or with nothing. It needs no client certificate,
// because that node's is refused.
func (m *Member) handleExcluded(_ context.Context, _ wire.Peer, req []byte) ([]byte, error) {
	if len(req) != 4 {
		return nil, oerr.Errorf("membership.excluded", oerr.InvalidArgument, "request of %d bytes, expected 4", len(req))
	}
	if v := m.view(); v.Excluded(ident.Node(binary.LittleEndian.Uint32(req))) {
		return binary.LittleEndian.AppendUint64(nil, uint64(v.Recovery.Began)), nil
	}
	return nil, nil
}

// WatchExclusion returns an error when it learns that a disaster recovery has shut this node out, and nil when ctx ends.
// It saves the news, so that the node never starts again, even together with other lost nodes.
func (m *Member) WatchExclusion(ctx context.Context, drives Drives) error {
	for peers := m.Peers(); ; {
		found := make(chan int64, len(peers))
		round, cancel := context.WithCancel(ctx)
		parallel.For(len(peers), exclusionCalls, func(i int) {
			if began, ok := m.askExcluded(round, peers[i]); ok {
				found <- began
				cancel()
			}
		})
		cancel()
		if len(found) > 0 {
			r := folder.Recovery{Began: <-found, Exclusion: cluster.Exclusion{LastNode: max(m.id.Node.ID, m.id.Recovery.LastNode)}}
			return errors.Join(drives.Share(ctx, folder.RecoveryFile, r), withRootKey(r.Refusal(m.id.Node.ID), m.id.dirs))
		}
		if !retry.Pause(ctx, exclusionInterval) {
			return nil
		}
		if peers = m.Peers(); len(peers) > 0 {
			peers = []ident.Node{peers[rand.IntN(len(peers))]}
		}
	}
}

// acceptMember refuses the word of a node that was removed or shut out. Lost nodes may have declared the survivors lost.
func (m *Member) acceptMember(id ident.Node) error {
	if !m.Allow(id) {
		return oerr.Errorf("membership.accept", oerr.PermissionDenied, "node %d is not a member", id)
	}
	return nil
}

// askExcluded asks whichever member listens at a peer's address.
func (m *Member) askExcluded(ctx context.Context, peer ident.Node) (began int64, excluded bool) {
	addr, ok := m.Resolve(peer)
	if !ok {
		return 0, false
	}
	conf := m.id.Credentials.MemberConfig(pki.ProtoJoin, m.acceptMember)
	ctx, cancel := context.WithTimeout(ctx, exclusionTimeout)
	defer cancel()
	reply, err := wire.CallOnce(ctx, m.id.Names, addr, conf, pki.ProtoJoin, wire.MethodExcluded, binary.LittleEndian.AppendUint32(nil, uint32(m.id.Node.ID)))
	if err != nil || len(reply) != 8 {
		return 0, false
	}
	return int64(binary.LittleEndian.Uint64(reply)), true
}
