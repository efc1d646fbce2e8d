package condition

import (
	"errors"
	"fmt"
	"slices"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
)

const opReplace = "node.replace"

// RecoverHint ends the refusals that only a disaster recovery can overcome.
const RecoverHint = "if a majority of the metadata replicas is destroyed for good, see objstore recover --help"

// Loss is a step that gives up drives for good, such as a replacement.
type Loss struct {
	what   string // such as "node n3"
	drives []ident.Drive
	after  *Cluster
	away   int // the most slots of one placement group that are lost or cannot be rebuilt from
}

// ErrStillReached means that a node gave no answer, but passed the latest probe of another node.
var ErrStillReached = errors.New("still reached")

// ReplaceNode refuses to give up a node that still answers any member, or whose drives the other
// nodes cannot rebuild. The caller must also pass the repair queues to CheckRepairs.
func (c *Cluster) ReplaceNode(id ident.Node) (*Loss, error) {
	old := c.v.Nodes[id]
	if old == nil || old.Removed {
		return nil, oerr.Errorf(opReplace, oerr.InvalidArgument, "node %d cannot be replaced: it is not a cluster member", id)
	}
	if c.answered(id) || id == c.in.Self {
		return nil, oerr.Errorf(opReplace, oerr.InvalidArgument, "node %s still answers: it can only be replaced when it is down", old.Name)
	}
	if witnesses := c.witnesses(id); len(witnesses) > 0 { // their probes are some seconds old
		return nil, oerr.Errorf(opReplace, oerr.Unavailable, "node %s is %w by %s: it can only be replaced when it is down",
			old.Name, ErrStillReached, enumerate("node", c.names(witnesses)))
	}
	return c.lose("node "+old.Name, DrivesOf(c.v, id))
}

// ReplaceDrive refuses to give up a drive that the others cannot rebuild. The caller must also pass
// the repair queues to CheckRepairs.
func (c *Cluster) ReplaceDrive(id ident.Drive) (*Loss, error) {
	return c.lose(fmt.Sprint("drive ", uint32(id)), []ident.Drive{id})
}

func (c *Cluster) lose(what string, drives []ident.Drive) (*Loss, error) {
	// A drive that a recovery gave up never returns, so waiting cannot save anything.
	drives = slices.DeleteFunc(slices.Clone(drives), func(id ident.Drive) bool { return c.v.GivenUp(c.v.Drives[id]) })
	l := &Loss{what: what, drives: drives, after: c.Without(drives)}
	if len(drives) == 0 {
		return l, nil
	}
	if err := l.checkQuorums(c); err != nil {
		return nil, err
	}
	for p := range c.usedPGs() {
		away := l.after.lacking(p, trusted)
		l.away = max(l.away, away)
		if away > int(p.Profile.M) && concerns(p, drives) {
			return nil, neededf("%s cannot be replaced: placement group %d has only %s available on other drives, and a rebuild needs %d",
				what, p.ID, count(len(p.Drives)-away, "shard"), p.Profile.K)
		}
	}
	return l, nil
}

func (l *Loss) checkQuorums(before *Cluster) error {
	for _, g := range sortedKeys(before.groups) {
		switch votes := l.after.Quorum(g); {
		case votes.Reads():
		case votes.Voters == 2 && votes.Working == 1:
			return oerr.Errorf(opReplace, oerr.Unavailable, "%s cannot be replaced yet: metadata group %d has 2 voters, and 1 would be left; "+
				"first restart the surviving node with --forsake and without the lost drive (objstore server --help)", l.what, g)
		default:
			hint := "; first bring back the other voters, or wait until they are recreated"
			if !before.Quorum(g).Reads() {
				hint = "; " + RecoverHint
			}
			return oerr.Errorf(opReplace, oerr.Unavailable, "%s cannot be replaced: metadata group %d has %s, and %d would be left, which is not a majority%s",
				l.what, g, count(votes.Voters, "voter"), votes.Working, hint)
		}
	}
	return nil
}

// holds reports whether one of the drives may have shards of a slot.
func holds(p *cluster.PG, slot int, drives []ident.Drive) bool {
	return slices.ContainsFunc(p.Holders(uint8(slot)), func(id ident.Drive) bool { return slices.Contains(drives, id) })
}

func concerns(p *cluster.PG, drives []ident.Drive) bool {
	for slot := range p.Drives {
		if holds(p, slot, drives) {
			return true
		}
	}
	return false
}

// Empty reports whether the step gives up nothing that could return, so no repair can depend on it.
func (l *Loss) Empty() bool { return len(l.drives) == 0 }

// CheckRepairs refuses if an object that lacks shards needs the lost drives. Pass the rows of a
// group in their order, which has those with the least left first, until done: what was written
// while the drives were away lacks only their shards, and may be a great deal.
func (l *Loss) CheckRepairs(rows []metadata.RepairRow) (done bool, err error) {
	for i := range rows {
		row := &rows[i]
		if row.Lost || int(row.Priority) >= l.away { // more is left of it, and of all later ones, than is away
			return true, nil
		}
		if l.endangers(&row.Blob) {
			return true, neededf("%s cannot be replaced yet: objects under repair still need it (for example, blob %s in placement group %d); "+
				"wait for the pending repair count in objstore admin info to fall", l.what, row.Blob.ID, row.Blob.PG)
		}
	}
	return false, nil
}

// Unchecked returns the refusal for a repair queue that could not be read.
func (l *Loss) Unchecked(g ident.Group, cause error) error {
	return oerr.Errorf(opReplace, oerr.Unavailable, "%s cannot be replaced yet: could not read the repair queue of metadata group %d: %w", l.what, g, cause)
}

// endangers reports whether a blob may need the lost drives: the trusted ones have too few of its
// shards, but enough may exist. Those include the shards on drives that are fenced or may return.
func (l *Loss) endangers(b *metadata.Blob) bool {
	v := l.after.v
	if int(b.PG) >= len(v.PGs) {
		return false
	}
	exists := func(id ident.Drive) bool {
		return v.Drives[id].State != cluster.DriveRemoved && !v.GivenUp(v.Drives[id])
	}
	p := &v.PGs[b.PG]
	kept := 0
	given := 0
	doubtful := 0
	for slot := range p.Drives {
		switch {
		case b.Missing&(1<<slot) != 0:
		case holds(p, slot, l.drives):
			given++
		case l.after.has(p, slot, trusted):
			kept++
		case slices.ContainsFunc(p.Holders(uint8(slot)), exists):
			doubtful++
		}
	}
	return given > 0 && kept < int(p.Profile.K) && kept+given+doubtful >= int(p.Profile.K)
}

// advisable reports whether the handler would accept a loss, as far as the heads of the queues
// show. Advice is more careful than the handler: it gives up nothing while a drive might still
// bring back an object, or before the report of a recovery has looked for misplaced shards.
func (c *Cluster) advisable(l *Loss, refusal error) bool {
	if refusal != nil || !c.Quorum(0).Reads() || c.awaitsReport() {
		return false
	}
	if l.Empty() {
		return true
	}
	if !c.nothingToSave() {
		return false
	}
	for _, q := range c.in.Queues {
		if done, err := l.CheckRepairs(q.Head); err != nil || (!done && q.More) {
			return false
		}
	}
	return true
}

// nothingToSave reports whether every object is known to be readable.
func (c *Cluster) nothingToSave() bool {
	r, u := c.repairs(), c.in.Unreadable
	return r.Known && r.Lost == 0 && (u == nil || (u.Complete && u.Objects == 0)) && c.redundancy().UnreadablePGs == 0
}

// survivor returns the node on which --forsake overcomes the loss of the drives, or 0. That needs
// groups of two voters, which have no quorum now, so their repair queues are unknown, and a node that
// has restarted cannot verify its drives.
func (c *Cluster) survivor(drives []ident.Drive) (node ident.Node) {
	after := c.Without(drives)
	for g := range c.groups {
		if votes := after.Quorum(g); votes.Voters != 2 || votes.Working != 1 {
			return 0
		}
		for _, m := range c.voters(g) {
			if after.states[ident.Drive(m.Drive)].Metadata {
				node = ident.Node(m.Node)
			}
		}
	}
	for p := range c.usedPGs() {
		if after.lacking(p, inService) > int(p.Profile.M) {
			return 0
		}
	}
	if c.repairs().Lost > 0 || c.unreadable() > 0 {
		return 0
	}
	return node
}
