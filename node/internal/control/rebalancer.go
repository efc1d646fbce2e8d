package control

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"time"

	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/retry"
	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
	"objstore/node/internal/health/outlier"
)

// The delays shrink with a short OBJ_REBUILD_AFTER.
const (
	checkInterval  = 250 * time.Millisecond // between two looks at the map
	surveyInterval = 5 * time.Second        // between two passes while the map does not change
	noteDelay      = 10 * time.Second       // a shorter outage is not recorded
	confirmDelay   = time.Minute            // that a leader must see an outage itself, whatever the map records
	returnDelay    = 30 * time.Second       // that a drive must work before it is in again
	settleDelay    = 10 * time.Second       // after a drive appears, so that drives that join together share one plan

	slowDelay        = time.Minute // that a drive must be set aside before rebuilds bypass it; never shorter
	passTimeout      = 30 * time.Second
	planShare        = 10  // planning takes one part in so many of the time
	drivesPerCommand = 512 // keeps a command within cluster.MaxCommandSize
	pgsPerCommand    = 512 // likewise
)

// Rebalancer marks drives as out and in, adds placement groups and starts moves. Every node runs one, and it works only on
// the leader of group 0. A former leader does no harm, because a plan is refused once the map has changed.
type Rebalancer struct {
	node    *Service
	now     func() time.Time
	seen    map[ident.Drive]sighting
	aside   map[ident.Drive]time.Time // since when this leader has seen each slow drive set aside
	holds   []string                  // the messages that were last logged
	planned time.Duration             // how long the last plan took
}

// sighting is a drive's condition, and since when this leader has seen it.
type sighting struct {
	incarnation ident.Incarnation
	works       bool
	since       time.Time
}

// NewRebalancer returns a rebalancer on the given clock. Run starts it.
func NewRebalancer(s *Service, now func() time.Time) *Rebalancer {
	return &Rebalancer{node: s, now: now}
}

// delay returns d, or half of OBJ_REBUILD_AFTER if that is shorter.
func (r *Rebalancer) delay(d time.Duration) time.Duration {
	if r.node.deps.RebuildAfter == 0 {
		return d
	}
	return min(d, r.node.deps.RebuildAfter/2)
}

// Run makes passes until ctx ends.
func (r *Rebalancer) Run(ctx context.Context) {
	var last time.Time
	var index uint64
	for retry.Pause(ctx, max(cadence.Align(checkInterval), planShare*r.planned)) {
		v := r.node.deps.Source.View()
		if !r.node.deps.Replicas.LeadsConfig() {
			r.seen = nil
			r.aside = nil
			r.holds = nil
			r.planned = 0
			continue
		}
		interval := r.delay(surveyInterval)
		if v.Index != index {
			interval = min(interval, time.Second)
		}
		if !v.Formed || time.Since(last) < interval {
			continue
		}
		if err := r.Pass(ctx); err != nil && ctx.Err() == nil {
			level := slog.LevelWarn
			if retry.Transient(err) || outdated(err) {
				level = slog.LevelDebug
			}
			r.node.deps.Log.Log(ctx, level, "cannot update the placement of data; retrying", "error", err)
		}
		last, index = time.Now(), v.Index
	}
}

// Pass surveys the drives and proposes what is due. It is called from one goroutine.
func (r *Rebalancer) Pass(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, passTimeout)
	defer cancel()
	v, err := r.node.deps.Source.Sync(ctx)
	if err != nil {
		r.seen = nil // a node that is cut off learns nothing about the others
		return err
	}
	observed := r.node.observe(ctx, v)
	survey := observed.Survey()
	now := r.now()
	r.note(v, survey, now)
	r.node.recordPaths(ctx, v, observed)
	r.recordRackGoals(ctx, v)
	if err := r.recordHealth(ctx, v, survey, observed.Resized(), now); err != nil {
		return err
	}
	if err := r.node.addParity(ctx, r.node.deps.Source.View(), survey); err != nil { // it must not delay a rebuild
		r.node.deps.Log.Warn("cannot give new objects parity; retrying", "error", err)
	}
	v = r.node.deps.Source.View()
	began := time.Now()
	a := condition.Assess(v, survey, r.node.deps.RebuildAfter, now)
	r.logHolds(a.Holds)
	a.Input.Slow = r.slowDrives(v, now)
	unsettled := a.Input.Balance && !r.settled(v, now)
	if len(a.Input.Slow) > 0 || (unsettled && len(a.Plan.Moves) > 0) {
		a.Input.Balance = a.Input.Balance && !unsettled
		a.Plan = placement.Plan(a.Input)
	}
	r.planned = time.Since(began)
	if len(a.Plan.Moves) > 0 {
		return r.start(ctx, v, a.Plan.Moves)
	}
	if lacksDomains(a) {
		// Only if that ends the hold: a retirement may also lower the number of metadata replicas.
		empty := condition.Dispensable(v, r.node.emptyProfiles(ctx, v))
		if len(empty) > 0 && !lacksDomains(r.node.assessMoves(condition.AfterRetiring(v, empty...), survey)) {
			return r.node.retireEmpty(ctx, v, empty)
		}
	}
	if !a.Input.Balance || !r.settled(v, now) || v.Recovering() {
		return nil
	}
	pgs, err := placement.NewPGs(a.Input, v.Profile)
	if err != nil || len(pgs) == 0 {
		return nil //nolint:nilerr // the profile does not fit the working drives; the present placement groups keep serving
	}
	r.node.deps.Log.Info("adding placement groups, because the cluster has grown", "count", len(pgs))
	return r.node.addPGs(ctx, pgs)
}

func lacksDomains(a condition.Assessment) bool {
	return slices.ContainsFunc(a.Holds, func(h condition.Hold) bool { return h.Kind == condition.HoldDomains })
}

func (r *Rebalancer) note(v *cluster.View, survey condition.Survey, now time.Time) {
	seen := make(map[ident.Drive]sighting, len(v.Drives))
	for id, d := range v.Drives {
		s, ok := r.seen[id]
		if !ok || s.works != survey.Works(d) || s.incarnation != d.Incarnation {
			s = sighting{d.Incarnation, survey.Works(d), now}
		}
		seen[id] = s
	}
	r.seen = seen
}

// slowDrives returns the drives that have been set aside for slowDelay, alone or with their node.
func (r *Rebalancer) slowDrives(v *cluster.View, now time.Time) map[ident.Drive]bool {
	list := r.node.deps.Slow()
	aside, slow := map[ident.Drive]time.Time{}, map[ident.Drive]bool{}
	for id, d := range v.Drives {
		if !outlier.Covers(list, d.Node, id) {
			continue
		}
		aside[id] = cmp.Or(r.aside[id], now)
		if now.Sub(aside[id]) >= slowDelay {
			slow[id] = true
		}
	}
	r.aside = aside
	return slow
}

// recordRackGoals leaves a failure to the next pass, because it must not delay a rebuild.
func (r *Rebalancer) recordRackGoals(ctx context.Context, v *cluster.View) {
	goals := placement.RackGoals(v)
	if len(goals) == 0 {
		return
	}
	if err := r.node.exec(ctx, &cluster.Command{Op: cluster.OpSetSetting, Settings: goals}); err != nil {
		r.node.deps.Log.Warn("cannot record how many racks the cluster survives; retrying", "error", err)
	}
}

// settled reports whether no drive has appeared or stopped lately.
func (r *Rebalancer) settled(v *cluster.View, now time.Time) bool {
	for id := range v.Drives {
		if s, ok := r.seen[id]; !ok || now.Sub(s.since) < r.delay(settleDelay) {
			return false
		}
	}
	return true
}

// recordHealth stores outages in the map, so that a new leader does not begin the wait again. It also stores the new
// sizes of resized drives.
func (r *Rebalancer) recordHealth(ctx context.Context, v *cluster.View, survey condition.Survey, resized map[ident.Drive]uint64, now time.Time) error {
	due := map[ident.Drive]bool{}
	list, _ := condition.Waits(v, survey, r.node.deps.RebuildAfter, now)
	for _, w := range list {
		due[w.Drive] = !w.Held && !w.Due.After(now)
	}
	var changed []cluster.Drive
	for _, id := range slices.Sorted(maps.Keys(v.Drives)) {
		d := v.Drives[id]
		next := r.judge(d, due[id], now)
		next.Capacity = resized[id]
		if d.State != cluster.DriveRemoved && (next.DownSince != d.DownSince || next.Out != d.Out || next.Capacity != 0) {
			changed = append(changed, next)
		}
	}
	for drives := range slices.Chunk(changed, drivesPerCommand) {
		if err := r.node.exec(ctx, &cluster.Command{Op: cluster.OpDriveHealth, Drives: drives}); err != nil {
			return err
		}
		for _, next := range drives {
			switch d := v.Drives[next.ID]; {
			case next.Out && !d.Out:
				r.node.deps.Log.Warn("a drive is out; its data will be rebuilt on other drives", "drive", d.ID, "node", v.Nodes[d.Node].Name)
			case d.Out && !next.Out:
				r.node.deps.Log.Info("a drive that was out works again", "drive", d.ID, "node", v.Nodes[d.Node].Name)
			case next.Capacity != 0:
				r.node.deps.Log.Info("a drive was resized", "drive", d.ID, "old_bytes", d.Capacity, "new_bytes", next.Capacity)
				r.seen[d.ID] = sighting{d.Incarnation, true, now} // drives that are resized together share one plan
			}
		}
	}
	return nil
}

// judge returns the health that the map should record for a drive. due means that its wait is over and nothing holds it.
func (r *Rebalancer) judge(d *cluster.Drive, due bool, now time.Time) cluster.Drive {
	next := cluster.Drive{ID: d.ID, Incarnation: d.Incarnation, DownSince: d.DownSince, Out: d.Out}
	s := r.seen[d.ID]
	lasted, fenced := now.Sub(s.since), d.State == cluster.DriveFenced
	if s.works {
		if !d.Out || lasted >= r.delay(returnDelay) {
			next.DownSince, next.Out = 0, false
		}
		return next
	}
	if (d.DownSince == 0 || d.DownSince > now.UnixMilli()) && (fenced || lasted >= r.delay(noteDelay)) {
		next.DownSince = now.Add(-lasted).UnixMilli()
	}
	next.Out = d.Out || (due && (fenced || lasted >= r.delay(confirmDelay)))
	return next
}

func (r *Rebalancer) logHolds(holds []condition.Hold) {
	messages := make([]string, len(holds))
	for i, h := range holds {
		messages[i] = h.Message
		if !slices.Contains(r.holds, h.Message) {
			r.node.deps.Log.Warn("data cannot move", "reason", h.Message)
		}
	}
	r.holds = messages
}

// start proposes a plan. Each command raises the map epoch by one; any other change refuses the rest.
func (r *Rebalancer) start(ctx context.Context, v *cluster.View, plan []placement.Move) error {
	epoch := v.Epoch
	for moves := range slices.Chunk(plan, cluster.MaxMovesPerCommand) {
		cmd := &cluster.Command{Op: cluster.OpStartMoves, Epoch: epoch}
		reasons := map[string]int{}
		for _, m := range moves {
			cmd.Moves = append(cmd.Moves, m.SlotMove)
			reasons[m.Reason.String()]++
		}
		if err := r.node.exec(ctx, cmd); err != nil {
			return err
		}
		epoch++
		r.node.deps.Log.Info("started to move data", "slots", reasons, "epoch", epoch)
	}
	return nil
}

// addPGs appends placement groups to the table, in as many commands as that takes.
func (s *Service) addPGs(ctx context.Context, pgs []cluster.PG) error {
	for chunk := range slices.Chunk(pgs, pgsPerCommand) {
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpAddPGs, PGs: chunk}); err != nil {
			return err
		}
	}
	return nil
}

// outdated reports whether a command was refused because the map changed after it was planned.
func outdated(err error) bool {
	return oerr.Is(err, oerr.StaleEpoch) || oerr.Is(err, oerr.PreconditionFailed)
}
