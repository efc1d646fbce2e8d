package control

import (
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/internal/base/parallel"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/wire"
)

const (
	askTimeout   = 5 * time.Second  // for all members to report their versions
	raiseTimeout = 15 * time.Second // for all members to rewrite their folders' identities
)

// lostNodeAdvice is the way forward for a cluster that does not serve, and therefore cannot replace a node.
const lostNodeAdvice = "If a node is lost for good, stop the others and run objstore recover --lost NODE (docs/operations/upgrade.md)"

// UpgradeStatus implements server.Upgrader. It needs no quorum.
func (s *Service) UpgradeStatus(ctx context.Context) (admin.Upgrade, error) {
	v := s.deps.Source.View()
	if v.ClusterID.IsZero() {
		return admin.Upgrade{}, oerr.Errorf("upgrade.status", oerr.Unavailable, "this node has not read the cluster's configuration yet")
	}
	return s.upgradeStatus(ctx, v), nil
}

func (s *Service) upgradeStatus(ctx context.Context, v *cluster.View) admin.Upgrade {
	nodes := callAll(ctx, v, askTimeout, s.askVersion)
	u := admin.Upgrade{Format: v.Format, Target: format.Newest, Nodes: nodes}
	for _, n := range nodes {
		u.Target = max(u.Target, n.NewestFormat)
	}
	return u
}

// FinalizeUpgrade implements server.Upgrader. It raises the cluster's format level (docs/compatibility.md):
//
//  1. Every member must answer and support the level, and its data folders must be writable.
//  2. Every member raises the format of its data folders, so that an older binary refuses them.
//  3. Group 0 raises the level, unless a node has joined since step 1.
//
// Each step can be repeated, so an interrupted finalize is simply run again.
func (s *Service) FinalizeUpgrade(ctx context.Context) (admin.Upgrade, error) {
	const op = "upgrade.finalize"
	v, err := s.deps.Source.Sync(ctx)
	if err != nil && s.deps.Source.View().NeedsFinalize() {
		return admin.Upgrade{}, oerr.Errorf(op, oerr.KindOf(err), "%s. Start every node. %s", oerr.Message(err), lostNodeAdvice)
	} else if err != nil {
		return admin.Upgrade{}, oerr.Wrap(op, err)
	}
	u := s.upgradeStatus(ctx, v)
	if u.Format >= u.Target {
		return u, nil
	}
	if blockers := u.Blockers(); len(blockers) > 0 {
		_, advice := u.Assess()
		return admin.Upgrade{}, oerr.Errorf(op, oerr.PreconditionFailed,
			"cannot finalize format level %d: %s. %s", u.Target, strings.Join(blockers, "; "), advice)
	}
	u.Nodes = callAll(ctx, v, askTimeout, func(ctx context.Context, id ident.Node) (versionReport, error) {
		return decodeVersion(s.deps.Caller.Call(ctx, id, wire.MethodVersion, []byte(checkFolders)))
	})
	if blockers := u.Blockers(); len(blockers) > 0 {
		return admin.Upgrade{}, oerr.Errorf(op, oerr.PreconditionFailed,
			"cannot finalize format level %d: %s. This attempt has changed nothing", u.Target, strings.Join(blockers, "; "))
	}
	u.Nodes = callAll(ctx, v, raiseTimeout, func(ctx context.Context, id ident.Node) (versionReport, error) {
		return decodeVersion(s.deps.Caller.Call(ctx, id, wire.MethodRaiseFolders, encodeLevel(u.Target)))
	})
	if blockers := u.Blockers(); len(blockers) > 0 { // for example a node that was rolled back since the check
		return admin.Upgrade{}, incomplete(oerr.PreconditionFailed, strings.Join(blockers, "; "))
	}
	if blockers := unraised(u); len(blockers) > 0 {
		return admin.Upgrade{}, incomplete(oerr.PreconditionFailed, strings.Join(blockers, "; "))
	}
	raise := &cluster.Command{Op: cluster.OpRaiseFormat, Format: u.Target, LastNode: slices.Max(slices.Collect(maps.Keys(v.Nodes)))}
	if _, err := cluster.Exec(ctx, s.deps.Source, raise); err != nil {
		return admin.Upgrade{}, incomplete(oerr.KindOf(err), oerr.Message(err))
	}
	u.Format = u.Target
	return u, nil
}

// unraised returns one clause for each node that raised none of its folders, so that an older binary could still open them.
func unraised(u admin.Upgrade) []string {
	var blockers []string
	for _, n := range u.Nodes {
		if n.FolderFormat < u.Target {
			blockers = append(blockers, "node "+n.Name+" has no usable data folder: restart it with a working drive, or give it up with objstore recover --lost")
		}
	}
	return blockers
}

func incomplete(kind oerr.Kind, cause string) error {
	return oerr.Errorf("upgrade.finalize", kind,
		"finalizing is incomplete: %s. Some nodes can no longer be rolled back. Fix the cause and run objstore admin upgrade finalize again", cause)
}

// callAll calls every member at once and returns their reports in the order of their numbers.
func callAll(ctx context.Context, v *cluster.View, timeout time.Duration, call func(context.Context, ident.Node) (versionReport, error)) []admin.NodeVersion {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var nodes []admin.NodeVersion
	for _, id := range v.Members() {
		nodes = append(nodes, admin.NodeVersion{ID: uint32(id), Name: v.Nodes[id].Name})
	}
	parallel.For(len(nodes), len(nodes), func(i int) {
		n := &nodes[i]
		r, err := call(ctx, ident.Node(n.ID))
		if err != nil {
			n.Error = ident.CallCause(oerr.Message(err))
		}
		n.Version = r.Version
		n.TooOld = r.tooOld
		n.OldestFormat = r.Oldest
		n.NewestFormat = r.Newest
		n.FolderFormat = r.Folders
	})
	return nodes
}
