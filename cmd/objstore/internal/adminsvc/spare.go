package adminsvc

import (
	"context"
	"maps"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/metadata"
	"objstore/metadata/host"
)

const (
	spareTimeout = 15 * time.Second // for all that is still to be rebuilt to be looked at
	sparePage    = 1000             // rows of one answer
)

// held says what a drive has, by its node's own word of now.
type held struct {
	metadata bool                 // its replicas
	stopped  map[ident.Group]bool // but for these
	shards   bool                 // and each shard that it ought to have, but for those with a repair row
}

// holdings asks every node. A drive of a node that does not answer has nothing that anybody could rebuild from.
func (s *Service) holdings(ctx context.Context, v *cluster.View) map[ident.Drive]held {
	out := map[ident.Drive]held{}
	states, _ := s.allStatus(ctx, v) // who did not answer is not in there
	for id, st := range states {
		for _, o := range st.Drives {
			d := v.Drives[ident.Drive(o.ID)]
			if d == nil || d.Node != id || d.State == cluster.DriveRemoved || uint32(d.Incarnation) != o.Incarnation {
				continue // of a folder that was replaced, or is to be served from the next start on
			}
			stopped := map[ident.Group]bool{}
			for _, g := range st.Groups {
				if g.Stopped != "" && g.Drive == o.ID {
					stopped[ident.Group(g.ID)] = true
				}
			}
			out[d.ID] = held{metadata: o.MetadataFault == "", stopped: stopped, shards: !d.Failed() && o.State == cluster.DriveActive.String() && !o.Refilling}
		}
	}
	return out
}

// canSpare refuses to give drives of one node up while others cannot make up for them: what they do not have would be gone.
func (s *Service) canSpare(ctx context.Context, v *cluster.View, what string, lost map[ident.Drive]bool) error {
	lost = maps.Clone(lost)
	maps.DeleteFunc(lost, func(id ident.Drive, _ bool) bool { return v.GivenUp(v.Drives[id]) })
	if len(lost) == 0 {
		return nil // a drive that a recovery gave up never returns, so waiting cannot save anything
	}
	has := s.holdings(ctx, v)
	if err := canSpare(v, what, lost, has); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, spareTimeout)
	defer cancel()
	errs := make([]error, len(v.Groups))
	var wg sync.WaitGroup
	for i, g := range sortedKeys(v.Groups) {
		if g != 0 {
			wg.Go(func() { errs[i] = s.sparesRebuilds(ctx, v, g, what, lost, has) })
		}
	}
	wg.Wait()
	for _, err := range errs {
		if err != nil {
			return err
		}
	}
	return nil
}

// sparesRebuilds looks at the blobs of a group that lack shards, those with the least left first, as far as they may be in danger: what was
// written while the lost drives were away lacks theirs alone, and may be a great many.
func (s *Service) sparesRebuilds(ctx context.Context, v *cluster.View, g ident.Group, what string, lost map[ident.Drive]bool, has map[ident.Drive]held) error {
	const op = "node.replace"
	most := mostAway(v, lost, has)
	for after := ""; ; {
		a, err := s.deps.Router.GroupQuery(ctx, g, &metadata.Query{Op: metadata.QueryRepair, After: after, Max: sparePage})
		if err != nil {
			return oerr.Errorf(op, oerr.Unavailable, "%s cannot be replaced yet: could not read the repair queue of metadata group %d: %w", what, g, err)
		}
		for i := range a.Repairs {
			if row := &a.Repairs[i]; row.Lost || int(row.Priority) >= most { // more is left of it, and of all that come after, than is away
				return nil
			}
			if b := &a.Repairs[i].Blob; endangered(v, b, lost, has) {
				return oerr.Errorf(op, oerr.Unavailable, "%s cannot be replaced yet: objects under repair still need it (for example, blob %s in placement group %d); "+
					"wait for the pending repair count in objstore admin info to fall",
					what, b.ID, b.PG)
			}
		}
		if !a.Truncated {
			return nil
		}
		after = a.Next
	}
}

// slotState says whether a slot's shards are sure to be there without the lost drives (kept), or only with them (given).
// While a slot moves, a shard may be on any of its holders, so all of them count.
func slotState(p *cluster.PG, slot int, lost map[ident.Drive]bool, has map[ident.Drive]held) (kept, given bool) {
	kept = true
	for _, id := range p.Holders(uint8(slot)) {
		given = given || lost[id]
		kept = kept && !lost[id] && has[id].shards
	}
	return kept, given
}

// mostAway is the largest number of slots of one placement group that are lost or cannot be rebuilt from.
func mostAway(v *cluster.View, lost map[ident.Drive]bool, has map[ident.Drive]held) int {
	most := 0
	for i := range v.PGs {
		away := 0
		for slot := range v.PGs[i].Drives {
			if kept, _ := slotState(&v.PGs[i], slot, lost, has); !kept {
				away++
			}
		}
		most = max(most, away)
	}
	return most
}

// endangered reports a blob that can be rebuilt now or once the lost drives are back, and cannot be without them.
func endangered(v *cluster.View, b *metadata.Blob, lost map[ident.Drive]bool, has map[ident.Drive]held) bool {
	if int(b.PG) >= len(v.PGs) {
		return false
	}
	p, left, given := &v.PGs[b.PG], 0, 0
	for i := range p.Drives {
		switch kept, givenUp := slotState(p, i, lost, has); {
		case b.Missing&(1<<i) != 0:
		case givenUp:
			given++
		case kept:
			left++
		}
	}
	k := int(p.Profile.K)
	return left < k && left+given >= k
}

func canSpare(v *cluster.View, what string, lost map[ident.Drive]bool, has map[ident.Drive]held) error {
	const op = "node.replace"
	for i := range v.PGs {
		p, up, concerned := &v.PGs[i], 0, false
		for slot := range p.Drives {
			kept, given := slotState(p, slot, lost, has)
			concerned = concerned || given
			if kept {
				up++
			}
		}
		if concerned && up < int(p.Profile.K) {
			return oerr.Errorf(op, oerr.Unavailable, "%s cannot be replaced: placement group %d has only %s available on other drives, and a rebuild needs %d",
				what, p.ID, english.Plural(up, "shard", ""), p.Profile.K)
		}
	}
	for _, g := range sortedKeys(v.Groups) {
		voters, left := 0, 0
		for _, r := range v.Groups[g].Replicas {
			if r.Learner {
				continue
			}
			voters++
			if o := v.Drives[r.Drive]; !lost[r.Drive] && o != nil && has[r.Drive].metadata && !has[r.Drive].stopped[g] && !r.Retired && host.ReplicaIncarnation(r.ID) == o.Incarnation {
				left++
			}
		}
		if voters == 2 && left == 1 {
			return oerr.Errorf(op, oerr.Unavailable, "%s cannot be replaced yet: metadata group %d has 2 voters, and 1 would be left; "+
				"first restart the surviving node with --forsake and without the lost drive (objstore server --help)", what, g)
		}
		if voters != left && left <= voters/2 {
			return oerr.Errorf(op, oerr.Unavailable, "%s cannot be replaced: metadata group %d has %s, and %d would be left, which is not a majority", what, g, english.Plural(voters, "voter", ""), left)
		}
	}
	return nil
}

// CanReplace refuses to give up a node that still answers, or whose drives the other nodes cannot rebuild.
func (s *Service) CanReplace(ctx context.Context, v *cluster.View, id ident.Node) error {
	const op = "node.replace"
	old := v.Nodes[id]
	if old == nil || old.Removed {
		return oerr.Errorf(op, oerr.InvalidArgument, "node %d cannot be replaced: it is not a cluster member", id)
	}
	if id == s.deps.Self || s.answers(ctx, id) {
		return oerr.Errorf(op, oerr.InvalidArgument, "node %s still answers: it can only be replaced when it is down", old.Name)
	}
	lost := map[ident.Drive]bool{}
	for _, d := range v.Drives {
		if d.Node == id && d.State != cluster.DriveRemoved {
			lost[d.ID] = true
		}
	}
	return s.canSpare(ctx, v, "node "+old.Name, lost)
}
