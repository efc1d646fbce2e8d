package condition

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"objstore/admin"
	"objstore/blob/rebuildtime"
	"objstore/cluster"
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

// planRebuilds finds when each drive that is down will be rebuilt, and what holds up the moves.
func (a *advisor) planRebuilds() {
	survey := a.Survey()
	leaving := slices.ContainsFunc(sortedKeys(a.drives), func(id ident.Drive) bool {
		_, works := survey[id]
		return !a.drives[id].Unplaced && (!works || a.v.Drives[id].Mode == cluster.ModeDrain)
	})
	if !leaving && len(a.info.Moves.ByReason) == 0 { // planning reads the whole table
		return
	}
	v := AfterRetiring(a.v, Dispensable(a.v, a.in.Empty)...)
	now := Assess(v, survey, a.in.RebuildAfter, a.in.Now)
	// A rebuild that is still waiting is planned as if it were due, so that none is promised that has nowhere to go.
	future := *v
	future.Drives = maps.Clone(a.v.Drives)
	a.holds, a.due = now.Holds, map[ident.Drive]time.Time{}
	for _, w := range now.Waiting {
		if !w.Held {
			out := *a.v.Drives[w.Drive]
			out.Out, a.due[w.Drive] = true, w.Due
			future.Drives[w.Drive] = &out
		}
	}
	if len(a.due) > 0 {
		a.holds = Assess(&future, survey, a.in.RebuildAfter, a.in.Now).Holds
	}
}

// fullRedundancy estimates when the repairs and rebuilds end. It returns nil if none advances.
func (a *advisor) fullRedundancy() *admin.Estimate {
	if a.info.Repair.Pending == 0 && a.info.Moves.Rebuilding == 0 {
		return nil
	}
	var reports []rebuildtime.Report
	for _, r := range a.in.Reports {
		reports = append(reports, r.Rebuilds)
	}
	seconds, partial := rebuildtime.Estimate(a.v, reports, a.info.Repair.Pending, int64(a.Survey().SlotBytes(a.v)))
	if seconds == 0 {
		return nil
	}
	// These shards have neither a repair row nor a move yet.
	loads := a.v.Loads()
	unqueued := slices.ContainsFunc(a.info.Drives, func(d admin.DriveInfo) bool {
		return (d.LacksShards() || d.Out) && loads[ident.Drive(d.ID)].Slots > 0
	})
	return &admin.Estimate{ETASeconds: seconds, AtLeast: partial || unqueued || !a.info.Repair.Known}
}

// holdSteps returns the ways to end a hold.
func (c *Cluster) holdSteps(h Hold) (steps []step) {
	if h.Kind == HoldMaintenance {
		if c.movable() {
			steps = offer("To end it", "objstore admin node maintenance "+c.word(c.v.Drives[h.Drives[0]].Node)+" off")
		}
		return steps
	}
	if h.Fix != "" {
		steps = []step{{Text: sentence(h.Fix)}}
	}
	if p := widestProfile(c.v); h.Kind == HoldDomains && p != c.v.Profile && c.v.Retirement(p) == nil {
		steps = append(steps, offer(fmt.Sprintf("Or re-encode the data of profile %s, which has more shards than %s", p, c.v.Profile), c.retireCommand(p))...)
	}
	if h.Rebuild && h.Kind != HoldSpace {
		steps = append(steps, offer("If what is down is permanently lost, rebuild it on the other drives", c.DrainCommand(h.Drives))...)
	}
	return steps
}

// HoldMessage returns the cause of a hold and its fixes.
func (c *Cluster) HoldMessage(h Hold) string {
	if advice := (finding{Steps: c.holdSteps(h)}).Advice(); advice != "" {
		return h.Cause + ". " + advice
	}
	return h.Cause
}

// rebuildSteps says when the data of drives that are down is rebuilt elsewhere, or why it is not.
func (a *advisor) rebuildSteps(drives []ident.Drive) (steps []step) {
	if a.Quorum(0).Reads() { // without it, nothing is rebuilt
		steps = a.rebuildOutlook(drives)
	}
	for i := range steps {
		steps[i].Rebuild = true
	}
	return steps
}

func (a *advisor) rebuildOutlook(drives []ident.Drive) []step {
	placed := slices.DeleteFunc(slices.Clone(drives), func(id ident.Drive) bool { return a.drives[id].Unplaced })
	for _, h := range a.holds {
		if h.Rebuild && slices.ContainsFunc(placed, func(id ident.Drive) bool { return slices.Contains(h.Drives, id) }) {
			return append([]step{{Text: sentence(h.Cause)}}, a.holdSteps(h)...)
		}
	}
	var due time.Time
	for _, id := range placed {
		if a.drives[id].Out {
			return offer("The automatic rebuild is running", a.progressCommand())
		}
		if at := a.due[id]; !at.IsZero() && (due.IsZero() || at.Before(due)) {
			due = at
		}
	}
	switch wait := due.Sub(a.in.Now).Round(time.Second); {
	case !due.IsZero() && wait <= 0:
		return []step{say("The automatic rebuild is about to start.")}
	case !due.IsZero():
		return []step{say("The automatic rebuild starts in %s.", wait)}
	case len(placed) == 0 && slices.ContainsFunc(drives, func(id ident.Drive) bool { return a.drives[id].Out }):
		return append([]step{say("The shards are rebuilt, but the metadata replicas move only to a spare node.")},
			offer("If what is down is permanently lost, drain it, so that it can be removed", a.DrainCommand(drives))...)
	}
	return nil
}

func (c *Cluster) progressCommand() string {
	if !c.movable() {
		return ""
	}
	return "objstore admin rebalance status"
}

func (a *advisor) rebuildFaults() []finding {
	if a.info.Moves.Rebuilding == 0 {
		return nil
	}
	f := degraded(admin.KindRebuild, "objects", "the rebuild of "+count(a.info.Moves.Rebuilding, "placement group slot")+" is unfinished")
	at := slices.IndexFunc(a.holds, func(h Hold) bool { return h.Rebuild })
	switch {
	case at < 0:
		f.Steps = offer("Wait for the rebuild. To see its progress", a.progressCommand())
	case !slices.ContainsFunc(a.holds[at].Drives, func(id ident.Drive) bool { return !a.states[id].Writable }): // else their finding has it
		f.Steps = append([]step{{Text: sentence(a.holds[at].Cause)}}, a.holdSteps(a.holds[at])...)
	}
	return []finding{f}
}
