package condition

import (
	"errors"
	"fmt"
	"slices"

	"objstore/admin"
	"objstore/internal/ident"
)

// maxVoterLag is how many entries a voter may lack and still count. Under load a voter is a few batches behind. One that has
// just restarted can be minutes behind, and its group could commit nothing until it has caught up.
const maxVoterLag = 1024

// MayStop returns nil if the nodes can stop together without failing a request through the others, and can start again.
// Otherwise it returns the reason, which names no node, so it may be shown to anybody.
// The input must have the repair queues.
//
// A rolling restart asks right after the previous node has returned. That node answers before it is of any use: its peers
// still avoid it, its replicas are behind, and it lacks the shards written meanwhile. So a node counts only if the others
// reach it, a voter only if it has caught up, and repairs must have ended.
//
// A failed pfc-check also blocks the next start, but is no reason to refuse: its remedies, such as a change of firmware or
// turning RDMA off, need a restart. Status reports it.
//
// The answer is no lock. Two nodes that may each stop need not be able to stop together.
func (c *Cluster) MayStop(nodes ...ident.Node) error {
	if slices.ContainsFunc(nodes, func(id ident.Node) bool { return len(c.in.Reports[id].BadFiles) > 0 }) {
		return errors.New("a key or certificate file would make the next start fail; objstore admin info names it")
	}
	if !c.v.Formed {
		if c.v.Expect == 0 {
			return errors.New("this node has not loaded the cluster configuration")
		}
		return nil // nothing is served yet
	}
	drives := DrivesOf(c.v, nodes...)
	after := c.Without(drives)
	if outage := after.Outage(); outage != nil {
		return errors.New("afterwards, " + outage.Text)
	}
	after = after.Without(c.unsettled(nodes))
	if after.Outage() != nil {
		return errors.New("another node is still starting, or not all nodes reach it")
	}
	if err := after.checkVoters(); err != nil {
		return err
	}
	return c.checkRepairsForStop(drives, after)
}

// unsettled returns the drives that their nodes have not verified yet, and those of the nodes that a remaining node cannot reach.
func (c *Cluster) unsettled(stopping []ident.Node) []ident.Drive {
	var unreached []ident.Node
	for from, report := range c.in.Reports {
		for _, l := range report.Broken {
			if l.Port == PortInternode && !slices.Contains(stopping, from) {
				unreached = append(unreached, l.Peer) // a relay may be among the nodes that stop
			}
		}
	}
	drives := DrivesOf(c.v, unreached...)
	for id, d := range c.drives {
		if d.Unverified {
			drives = append(drives, id)
		}
	}
	return drives
}

// checkVoters requires a majority of voters that work and have caught up, in every group.
func (c *Cluster) checkVoters() error {
	for _, g := range sortedKeys(c.groups) {
		info := c.groups[g]
		if info.Leader == 0 {
			return fmt.Errorf("no leader is known for metadata group %d", g)
		}
		voters := c.voters(g)
		current := countFunc(voters, func(m admin.MemberInfo) bool {
			caughtUp := m.Node == info.Leader || (m.Match > 0 && m.Match+maxVoterLag >= info.Applied)
			return caughtUp && c.states[ident.Drive(m.Drive)].Metadata && !c.replicaLost(g, m)
		})
		if current <= len(voters)/2 {
			return fmt.Errorf("a replica of metadata group %d is still catching up", g)
		}
	}
	return nil
}

// checkRepairsForStop waits for repairs and rebuilds, because each stop slows them and takes another shard from their objects.
// Under load some shard is always late, so a short queue passes if its objects keep a spare shard.
//
// Nodes with a faulty drive do not wait, since the repairs may need their restart. They only must not have a shard that an
// object needs.
func (c *Cluster) checkRepairsForStop(drives []ident.Drive, after *Cluster) error {
	loss := &Loss{drives: drives, after: after}
	for p := range c.usedPGs() {
		loss.away = max(loss.away, after.lacking(p, trusted))
	}
	urgent := false
	for _, q := range c.in.Queues {
		urgent = urgent || q.Pending > int64(len(q.Head)) || (q.Pending > 0 && int(q.Head[0].Priority) <= loss.away)
	}
	faulty := slices.ContainsFunc(drives, func(id ident.Drive) bool {
		return !c.drives[id].Unplaced && !c.states[id].Writable && c.drives[id].State != stateFull
	})
	switch repairs := c.repairs(); {
	case !repairs.Known:
		return errors.New("a metadata group did not report its repair count")
	case faulty:
	case urgent:
		return fmt.Errorf("repair is pending for %s", count(repairs.Pending, "shard"))
	case unfinishedMoves(c.v).Rebuilding > 0 || len(c.drivesWhere(isRefilling)) > 0:
		return errors.New("a rebuild is unfinished")
	}
	for _, q := range c.in.Queues {
		if done, err := loss.CheckRepairs(q.Head); err != nil || (!done && q.More) {
			return errors.New("objects that lack shards may be unreadable afterwards")
		}
	}
	return nil
}

func isRefilling(_ ident.Drive, d admin.DriveInfo) bool { return d.Refilling }
