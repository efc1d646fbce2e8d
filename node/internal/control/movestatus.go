package control

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/dustin/go-humanize/english"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
	"objstore/repair"
)

// work is everything that keeps the cluster from being idle.
type work struct {
	running  int           // moves that are under way or about to start
	stalled  bool          // none of them advances
	full     bool          // they are stalled, and a target refuses shards for lack of space
	paused   int           // moves that wait for a resume
	replicas int           // metadata replicas that are leaving draining drives
	newPGs   int           // placement groups that the controller is about to add
	due      []ident.Drive // down, and will go out by themselves
	returned []ident.Drive // out, but working, so they get data again soon
}

// observeMoves asks the nodes for their drives, and the metadata groups for their progress.
func (s *Service) observeMoves(ctx context.Context, v *cluster.View) (c *condition.Cluster, progress repair.MoveProgress, err error) {
	var asked sync.WaitGroup
	asked.Go(func() { progress, err = s.deps.Progress(ctx) })
	c = s.observe(ctx, v)
	asked.Wait()
	return c, progress, cmp.Or(err, ctx.Err()) // after the deadline, every drive seems to be down
}

func (s *Service) assessMoves(v *cluster.View, survey condition.Survey) condition.Assessment {
	return condition.Assess(v, survey, s.deps.RebuildAfter, time.Now())
}

// Rebalance implements server.Scaler. Without the newest map it fails, so it never reports an outdated idle.
func (s *Service) Rebalance(ctx context.Context) (admin.Rebalance, error) {
	v, err := s.view(ctx)
	if err != nil {
		return admin.Rebalance{}, err
	}
	c, progress, err := s.observeMoves(ctx, v)
	if err != nil {
		return admin.Rebalance{}, oerr.Wrap(opLayout, err)
	}
	a, perSlot := s.assessMoves(v, c.Survey()), c.Survey().SlotBytes(v)
	r := admin.Rebalance{Paused: v.Paused(), Cancelled: cancelled(v), Profiles: profileUse(v, perSlot, progress)}
	if emptied := emptiedProfiles(v, progress); len(emptied) > 0 { // their holds end by themselves
		a.Holds = s.assessMoves(condition.AfterRetiring(v, emptied...), c.Survey()).Holds
	}
	for _, h := range a.Holds {
		r.Holds = append(r.Holds, c.HoldMessage(h))
	}
	var w work
	w.addMoves(&r, a, startedMoves(v, perSlot), progress)
	w.addDrives(&r, a)
	if r.Reencoding = reencoding(v, c, progress); r.Reencoding != nil {
		r.Holds = append(r.Holds, r.Reencoding.Holds...)
	}
	for _, n := range members(v) {
		if n.Maintenance {
			r.Maintenance = append(r.Maintenance, n.Name)
		}
	}
	r.State, r.Summary, r.NextAction = w.judge(v, c, &r)
	return r, nil
}

func (w *work) addMoves(r *admin.Rebalance, a condition.Assessment, started []placement.Move, progress repair.MoveProgress) {
	v, queued := a.Input.View, a.Plan.Moves
	w.running = len(queued)
	if !a.Input.Drain { // the controller plans only rebuilds, but the rest is still to do
		in := a.Input
		in.Drain, in.Balance = true, !cancelled(v)
		queued = placement.Plan(in).Moves
		held := len(queued) - w.running
		if v.Paused() {
			w.paused = max(held, 0)
		} else if held > 0 {
			r.Holds = append(r.Holds, "only rebuilds run while a disaster recovery is open; end the recovery first")
		}
	}
	if a.Input.Balance && len(queued) == 0 {
		if pgs, err := placement.NewPGs(a.Input, v.Profile); err == nil {
			w.newPGs = len(pgs)
		}
	}
	for i := range started {
		if v.Paused() && started[i].Reason != cluster.MoveRebuild {
			w.paused++
		} else {
			w.running++
		}
		if progress.Counted {
			started[i].Bytes = uint64(max(progress.TotalBytes-progress.DoneBytes, 0)) / uint64(len(started))
		} else {
			started[i].Bytes -= min(started[i].Bytes, uint64(max(progress.DoneBytes, 0))/uint64(len(started)))
		}
	}
	r.Moves = countByReason(started, queued)
	for _, m := range r.Moves {
		r.RemainingBytes += m.Bytes
	}
	if len(started) == 0 {
		return
	}
	r.MovedBytes = uint64(max(progress.DoneBytes, 0))
	w.running -= a.Plan.Stuck
	if w.running == 0 { // stuck moves have a hold
		return
	}
	r.Holds = append(r.Holds, progress.Waiting...)
	w.stalled = len(progress.Waiting) > 0 && progress.BytesPerSecond == 0 && len(a.Plan.Moves) == 0
	w.full = w.stalled && progress.TargetFull()
	if r.BytesPerSecond = float64(progress.BytesPerSecond); r.BytesPerSecond > 0 && a.Plan.Stuck == 0 {
		r.ETASeconds = float64(r.RemainingBytes) / r.BytesPerSecond
	}
}

func (w *work) addDrives(r *admin.Rebalance, a condition.Assessment) {
	v, loads := a.Input.View, a.Input.View.Loads()
	waiting := map[ident.Drive]condition.Waiting{}
	for _, d := range a.Waiting {
		waiting[d.Drive] = d
	}
	var withReplicas, unjudged []ident.Drive
	for _, d := range presentDrives(v) {
		slots := loads[d.ID].Slots + loads[d.ID].Outgoing
		if d.Mode == cluster.ModeStandby {
			r.Standby = append(r.Standby, driveRef(v, d))
		}
		if d.Mode == cluster.ModeDrain {
			replicas := v.ReplicasOn([]ident.Drive{d.ID})
			r.Draining = append(r.Draining, admin.DrainingDrive{DriveRef: driveRef(v, d), Slots: slots, Replicas: replicas, Drained: slots+replicas == 0})
			w.replicas += replicas
			if replicas > 0 {
				withReplicas = append(withReplicas, d.ID)
			}
		}
		if _, works := a.Input.Working[d.ID]; works {
			if d.Out && (d.Mode == cluster.ModeIn || slots > 0) {
				w.returned = append(w.returned, d.ID)
			}
			continue
		}
		down := admin.DownDrive{DriveRef: driveRef(v, d), Slots: slots, Out: d.Out}
		down.Held = slices.ContainsFunc(a.Holds, func(h condition.Hold) bool { return h.Rebuild && slices.Contains(h.Drives, d.ID) })
		if d.DownSince != 0 {
			down.Since = time.UnixMilli(d.DownSince).UTC()
		}
		// An empty drive matters too if it would get data when it answers.
		if wait, ok := waiting[d.ID]; ok && (slots > 0 || (d.TakesData() && !cancelled(v))) {
			if !wait.Held {
				down.RebuildAt, w.due = wait.Due.UTC(), append(w.due, d.ID)
			} else if slots == 0 { // the others have a hold
				unjudged = append(unjudged, d.ID)
			}
		}
		r.Down = append(r.Down, down)
	}
	if len(unjudged) > 0 {
		r.Holds = append(r.Holds, fmt.Sprintf("no data can move to %s while down; start what is down, or remove it", condition.NameDrives(v, unjudged)))
	}
	if len(withReplicas) > 0 {
		if err := v.CheckMetadataDrain(withReplicas); err != nil {
			w.replicas = 0
			r.Holds = append(r.Holds, fmt.Sprintf("metadata replicas cannot leave %s: %s", condition.NameDrives(v, withReplicas), oerr.Message(err)))
		}
	}
}

// judge returns the state, its summary and the next action.
func (w *work) judge(v *cluster.View, c *condition.Cluster, r *admin.Rebalance) (state admin.RebalanceState, summary, next string) {
	undrained := slices.ContainsFunc(r.Draining, func(d admin.DrainingDrive) bool { return !d.Drained })
	switch {
	case w.running > 0 && !w.stalled:
		return admin.RebalanceMoving, describeMoves(r), actionWatch
	case w.paused > 0 && w.running == 0:
		return admin.RebalancePaused, count(w.paused, "move") + " will continue after a resume.", actionResume
	case w.replicas > 0 && !w.stalled:
		return admin.RebalanceMoving, fmt.Sprintf("%s left on draining drives.", count(w.replicas, "metadata replica")), actionWatch
	case w.newPGs > 0 && !w.stalled:
		return admin.RebalanceMoving, fmt.Sprintf("adding %s.", count(w.newPGs, "placement group")), actionWatch
	case len(w.due) > 0:
		next = "Start what is down, or let the rebuild start by itself."
		if drain := c.DrainCommand(w.due); drain != "" {
			next += " To rebuild now, run: " + drain
		}
		return admin.RebalanceWaiting, fmt.Sprintf("%s %s down.", condition.NameDrives(v, w.due), english.PluralWord(len(w.due), "is", "are")), next
	case len(w.returned) > 0:
		return admin.RebalanceWaiting, fmt.Sprintf("%s returned, and must keep working for a moment to be used again.", condition.NameDrives(v, w.returned)), actionWatch
	case w.full: // the planner sees room, but a single shard can be larger than the mean slot
		return admin.RebalanceBlocked, "a drive has no room for the shards that move to it.",
			"Add a drive or a node, or delete objects. The work then goes on by itself."
	case w.stalled:
		return admin.RebalanceWaiting, "the moves do not advance at the moment.", "If this lasts, check the reasons below and objstore admin info."
	case r.Reencoding != nil: // its end may also end the holds of moves
		return judgeRetirements(v, r.Reencoding)
	case len(r.Holds) > 0:
		return admin.RebalanceBlocked, "some data cannot move.", "Fix the cause below. The work then goes on by itself."
	case undrained && v.Paused():
		return admin.RebalancePaused, "a drain will continue after a resume.", actionResume
	case undrained:
		return admin.RebalanceBlocked, "a drain is unfinished, but nothing can move.", "Check objstore admin info, or run: objstore admin rebalance cancel"
	}
	return admin.RebalanceIdle, "no data needs to move.", idleAction(v, c, r)
}

// describeMoves returns text such as "12 slots to rebuild, 3 slots to drain."
func describeMoves(r *admin.Rebalance) string {
	parts := make([]string, len(r.Moves))
	for i, m := range r.Moves {
		parts[i] = fmt.Sprintf("%s to %s", count(m.Started+m.Queued, "slot"), m.Reason)
	}
	return strings.Join(parts, ", ") + "."
}

// retireCommand returns what takes an empty drive, or its node, out of the cluster. It returns "" if that would be refused.
func retireCommand(v *cluster.View, c *condition.Cluster, d *cluster.Drive) string {
	drives, remove := condition.DrivesOf(v, d.Node), "objstore admin node remove "+v.Nodes[d.Node].Name
	if slices.ContainsFunc(drives, func(id ident.Drive) bool { return !leaves(v.Drives[id]) }) {
		drives, remove = []ident.Drive{d.ID}, fmt.Sprint("objstore admin drive remove ", uint32(d.ID))
	}
	if !condition.NeedsDrain(v, drives) {
		return c.RemoveCommand(d.ID)
	}
	if drain := c.DrainCommand(drives); drain != "" {
		return drain + ", and then: " + remove
	}
	return ""
}

func leaves(d *cluster.Drive) bool { return d.Mode == cluster.ModeDrain || d.Out }

func idleAction(v *cluster.View, c *condition.Cluster, r *admin.Rebalance) string {
	for _, d := range presentDrives(v) {
		if !leaves(d) {
			continue
		}
		switch command := retireCommand(v, c, d); {
		case command == "":
		case d.Mode == cluster.ModeDrain:
			return "Run: " + command
		default:
			return fmt.Sprintf("The data of drive %s was rebuilt. If the drive will not return, run: %s", driveName(v, d.ID), command)
		}
	}
	switch {
	case r.Paused || r.Cancelled:
		return "To allow all moves again, run: objstore admin rebalance resume"
	case len(r.Maintenance) > 0:
		return "When the work is done, run: objstore admin node maintenance --all off"
	case len(r.Standby) > 0:
		return "To use the standby drives, run: objstore admin node activate " + r.Standby[0].Node
	}
	return actionNone
}
