package adminsvc

import (
	"maps"
	"slices"
	"time"

	"objstore/admin"
	"objstore/cluster"
	"objstore/cmd/objstore/internal/rebalance"
	"objstore/internal/ident"
)

// unfinishedMoves counts the moves in the cluster map.
func unfinishedMoves(v *cluster.View) admin.UnfinishedMoves {
	moves := admin.UnfinishedMoves{Paused: v.Paused()}
	for i := range v.PGs {
		for _, m := range v.PGs[i].Moves {
			if moves.ByReason == nil {
				moves.ByReason = map[string]int{}
			}
			moves.ByReason[m.Reason.String()]++
			if v.Rebuilds(&m) {
				moves.Rebuilding++
			}
		}
	}
	return moves
}

// addRebuilds adds to info when each drive that is down will be rebuilt, and what holds up rebuilds and drains.
func addRebuilds(info *admin.Info, v *cluster.View, survey rebalance.Survey, after time.Duration) {
	leaving := slices.ContainsFunc(info.Drives, func(d admin.DriveInfo) bool {
		_, works := survey[ident.Drive(d.ID)]
		return !d.Unplaced && (!works || d.Mode == cluster.ModeDrain.String())
	})
	if !leaving { // planning reads the whole table
		return
	}
	now := rebalance.Assess(v, survey, after, info.Time)
	// A rebuild that is still waiting is planned as if it were due, so that none is promised that has nowhere to go.
	future := *v
	future.Drives = maps.Clone(v.Drives)
	holds, waiting := now.Holds, false
	for _, w := range now.Waiting {
		if w.Held {
			continue
		}
		info.Drives[slices.IndexFunc(info.Drives, func(d admin.DriveInfo) bool { return d.ID == uint32(w.Drive) })].RebuildAt = w.Due
		out := *v.Drives[w.Drive]
		out.Out, waiting = true, true
		future.Drives[w.Drive] = &out
	}
	if waiting {
		holds = rebalance.Assess(&future, survey, after, info.Time).Holds
	}
	for _, h := range holds {
		hold := admin.MoveHold{Kind: string(h.Kind), Rebuild: h.Rebuild, Message: h.Message}
		for _, id := range h.Drives {
			hold.Drives = append(hold.Drives, uint32(id))
		}
		info.Holds = append(info.Holds, hold)
	}
}

// redundancy counts the placement groups that depend on drives whose shards are not known to be there. A slot is available
// only if all its holders are.
func redundancy(v *cluster.View, drives []admin.DriveInfo) *admin.Redundancy {
	unavailable, writable := map[ident.Drive]bool{}, map[ident.Drive]bool{}
	for _, d := range drives {
		if d.LacksShards() {
			unavailable[ident.Drive(d.ID)] = true
		}
		writable[ident.Drive(d.ID)] = d.AcceptsShards()
	}
	r := &admin.Redundancy{UnavailableDrives: len(unavailable)}
	for i := range v.PGs {
		p, lacking, accepting := &v.PGs[i], 0, 0
		for slot, id := range p.Drives {
			if slices.ContainsFunc(p.Holders(uint8(slot)), func(h ident.Drive) bool { return unavailable[h] }) {
				lacking++
			}
			if writable[id] {
				accepting++
			}
		}
		if lacking > 0 || slices.ContainsFunc(p.Moves, func(m cluster.Move) bool { return v.Rebuilds(&m) }) {
			r.DegradedPGs++
		}
		if lacking > int(p.Profile.M) {
			r.UnreadablePGs++
		}
		if p.Profile == v.Profile && accepting < p.Profile.WriteQuorum() {
			r.UnwritablePGs++
		}
	}
	return r
}
