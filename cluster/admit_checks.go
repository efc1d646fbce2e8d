package cluster

import (
	"context"
	"slices"

	"objstore/cluster/pki"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata/host"
)

// checkJoinLevels refuses a joiner that does not support the cluster's format level.
func checkJoinLevels(v *View, req *pki.JoinRequest) error {
	const op = "cluster.join"
	levels := req.Levels
	switch {
	case v.Format > levels.Newest:
		return oerr.Errorf(op, oerr.InvalidArgument, "the cluster is at format level %d, but node %.64q supports only up to level %d: upgrade objstore on that node",
			v.Format, req.Name, levels.Newest)
	case v.Format < levels.Oldest:
		return oerr.Errorf(op, oerr.InvalidArgument, "the cluster is at format level %d, but node %.64q needs at least level %d: upgrade the cluster and run objstore admin upgrade finalize",
			v.Format, req.Name, levels.Oldest)
	}
	return nil
}

// checkJoinRoom refuses a node that group 0 has no room for. node is its number, or 0 before it has one.
func checkJoinRoom(v *View, req *pki.JoinRequest, node ident.Node) error {
	older := 0
	for _, n := range v.Nodes {
		if !n.Removed && (node == 0 || n.ID < node) {
			older++
		}
	}
	if older >= host.MaxMembers { // every node is a member of group 0
		return oerr.Errorf("cluster.join", oerr.InvalidArgument, "node %.64q cannot join: a cluster has at most %d nodes", req.Name, host.MaxMembers)
	}
	return nil
}

// removeAbandoned removes the members that stand in a joiner's way, store nothing and are not running. Typically their
// join was interrupted and their folders were emptied. The caller has checked the joiner's token.
//
// A member is in the way if it has the joiner's name or address. Before formation, it is also in the way if it never
// started and the joiner would exceed the expected number of nodes: formation would otherwise place data on it.
func (a Admitter) removeAbandoned(ctx context.Context, v *View, req *pki.JoinRequest) error {
	members := v.Members()
	var abandoned []ident.Node
	for _, id := range members {
		n := v.Nodes[id]
		if (n.Name != req.Name && n.Internode != req.Internode) || !a.stopped(v, n, req) {
			continue // add_node refuses a running member's name or address
		}
		if storesData(v, id) {
			return oerr.Errorf("cluster.join", oerr.InvalidArgument,
				"node %d (%s at %s) has this name or address, and is down: start it with its data folders, or if they are lost, join with a token from objstore cluster token --replace %s",
				id, n.Name, n.Internode, n.Name)
		}
		abandoned = append(abandoned, id)
	}
	for _, id := range members {
		surplus := !v.Formed && len(members)-len(abandoned) >= v.Expect
		if surplus && !slices.Contains(abandoned, id) && !hasReplica(v.Groups[0], id) && a.stopped(v, v.Nodes[id], req) {
			abandoned = append(abandoned, id)
		}
	}
	for _, id := range abandoned {
		if err := a.remove(ctx, id); err != nil {
			return err
		}
	}
	return nil
}

// stopped reports whether a member's process is not running. If the joiner has the member's address, it is the joiner
// that listens there. That proves nothing about a member with a group 0 replica, which may merely have been moved.
func (a Admitter) stopped(v *View, n *Node, req *pki.JoinRequest) bool {
	switch {
	case n.ID == a.Credentials.Node:
		return false
	case n.Internode == req.Internode && (n.Name == req.Name || !hasReplica(v.Groups[0], n.ID)):
		return true
	}
	return a.Running != nil && !a.Running(n)
}

// storesData reports whether a formed cluster has shards, metadata or a vote in group 0 on a node.
func storesData(v *View, node ident.Node) bool {
	if !v.Formed {
		return false
	}
	for _, g := range v.Groups {
		if slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Node == node && (g.ID != 0 || !r.Learner) }) {
			return true
		}
	}
	for id := range v.Loads() { // it includes the sources of moves
		if d := v.Drives[id]; d.Node == node && d.State != DriveRemoved {
			return true
		}
	}
	return false
}

func hasReplica(g *Group, node ident.Node) bool {
	return slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Node == node })
}
