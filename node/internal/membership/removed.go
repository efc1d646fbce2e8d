package membership

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/node/internal/membership/firststart"
	"objstore/node/internal/storage/folder"
)

const (
	removalCheck = 3 * time.Second // between checks, and the limit of each call
	removalPeers = 3               // asked in one check
)

// removalNote is the content of folder.RemovedFile.
type removalNote struct {
	Cluster ident.ID   `json:"cluster_id"`
	Node    ident.Node `json:"node"`
}

func (id *Identity) removalNote() removalNote { return removalNote{id.Credentials.Cluster, id.Node.ID} }

func (id *Identity) removedError() error {
	reason := fmt.Sprintf("node %s (number %d) was removed from the cluster, and its data folders are no longer used; "+
		"to add this machine again, empty them and join with a new token (objstore cluster token)", id.Node.Name, id.Node.ID)
	return withRootKey(&folder.ExpelledError{Reason: reason}, id.dirs)
}

// withRootKey adds a warning to the advice to empty the folders, if one of them has the root key.
func withRootKey(advice error, dirs []string) error {
	for _, dir := range dirs {
		if advice != nil && folder.Has(dir, folder.RootCredentialFile) {
			return fmt.Errorf("%w; first copy %s to a safe place: it may be the only copy of the cluster's root key",
				advice, filepath.Join(dir, folder.RootCredentialFile))
		}
	}
	return advice
}

// checkNotRemoved refuses a node that has learned of its removal in an earlier run.
func (id *Identity) checkNotRemoved() error {
	for _, dir := range id.dirs {
		var note removalNote
		if folder.ReadState(dir, folder.RemovedFile, &note) == nil && note == id.removalNote() {
			return id.removedError()
		}
	}
	return nil
}

func removedIn(v *cluster.View, id ident.Node) bool {
	return v.Nodes[id] != nil && v.Nodes[id].Removed
}

// StopIfRemoved calls stop when the cluster has removed this node, and then marks the data folders. It ends with ctx.
//
// The members refuse a removed node's connections, so it may never apply its own removal. While it cannot read group 0,
// it therefore asks them on the join protocol, which is open to it.
func (m *Member) StopIfRemoved(ctx context.Context, source cluster.Source, stop func(error)) {
	for turn := 0; !m.removed(ctx, source, turn); turn += removalPeers {
		if !retry.Pause(ctx, cadence.Align(removalCheck)) {
			return
		}
	}
	stop(m.id.removedError()) // first, because a drive may hang
	var errs []error
	for _, dir := range m.id.dirs {
		errs = append(errs, folder.WriteState(dir, folder.RemovedFile, m.id.removalNote()))
	}
	if err := errors.Join(errs...); err != nil {
		m.log.Warn("could not record the removal in every data folder", "error", err)
	}
}

func (m *Member) removed(ctx context.Context, source cluster.Source, turn int) bool {
	self := m.id.Node.ID
	if removedIn(m.view(), self) {
		return true
	}
	if m.Registered() {
		call, cancel := context.WithTimeout(ctx, removalCheck)
		defer cancel()
		if v, err := source.Sync(call); err == nil {
			return removedIn(v, self)
		}
	}
	peers := m.Peers()
	for i := range min(len(peers), removalPeers) {
		addr, ok := m.Resolve(peers[(turn+i)%len(peers)])
		if !ok {
			continue
		}
		conf := m.id.Credentials.MemberConfig(pki.ProtoJoin, m.acceptMember)
		if standing, err := firststart.AskStanding(ctx, m.id.Names, addr, conf, self); err == nil && standing.Removed {
			return true
		}
	}
	return false
}

func (m *Member) standing(id ident.Node) firststart.Standing {
	return firststart.Standing{Internode: m.id.Node.Internode, Removed: removedIn(m.view(), id), Sealed: m.id.Credentials.Sealed()}
}
