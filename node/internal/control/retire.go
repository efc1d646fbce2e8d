package control

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
	"objstore/repair"
)

// RetirementPlan implements server.Scaler.
func (s *Service) RetirementPlan(ctx context.Context, profile string) (admin.RetirementPlan, error) {
	p, err := parseProfile(profile)
	if err != nil {
		return admin.RetirementPlan{}, err
	}
	v, err := s.view(ctx)
	if err != nil {
		return admin.RetirementPlan{}, err
	}
	return s.planRetirement(ctx, v, p)
}

func (s *Service) planRetirement(ctx context.Context, v *cluster.View, p erasure.Profile) (admin.RetirementPlan, error) {
	if err := condition.CheckRetire(v, p); err != nil {
		return admin.RetirementPlan{}, err
	}
	c, progress, err := s.observeMoves(ctx, v)
	if err != nil {
		return admin.RetirementPlan{}, oerr.Wrap(opLayout, err)
	}
	data := bytesOf(progress, p)
	withParity := func(p erasure.Profile) uint64 { return data * uint64(p.N()) / uint64(p.K) }
	plan := admin.RetirementPlan{Profile: p.String(), Target: v.Profile.String(), Bytes: data, Known: progress.Counted,
		NeededBytes: withParity(v.Profile), ReleasedBytes: withParity(p),
		Survives: cluster.DescribeLayout(condition.AfterRetiring(v, p))}
	survey := c.Survey()
	for id, space := range survey {
		if v.Drives[id].TakesData() {
			plan.FreeBytes += space.Free
		}
	}
	if condition.Weaker(v, v.Profile, p) {
		plan.Warnings = append(plan.Warnings, fmt.Sprintf("protection drops, because profile %s survives fewer failures than %s.", v.Profile, p))
	}
	after, lacking := placement.Reencoded(everything(v, survey), p, data)
	if plan.Known {
		plan.UsableAfter = condition.UsableSpace(after)
	}
	if len(lacking) > 0 {
		var sum uint64
		for _, bytes := range lacking {
			sum += bytes
		}
		plan.Warnings = append(plan.Warnings, fmt.Sprintf(
			"the work stops when a drive is %d%% full, so it lacks about %s on %s. Add a drive or a node, or delete objects.",
			placement.ReencodeLimit(p, v.Profile), humanize.IBytes(sum), condition.NameDrives(v, slices.Sorted(maps.Keys(lacking)))))
	}
	return plan, nil
}

// bytesOf returns how much data with a profile has been counted.
func bytesOf(progress repair.MoveProgress, p erasure.Profile) uint64 {
	for _, u := range progress.Profiles {
		if u.Profile == p {
			return uint64(max(u.Bytes, 0))
		}
	}
	return 0
}

func (s *Service) retireProfile(ctx context.Context, v *cluster.View, text string) (admin.LayoutChange, error) {
	p, err := parseProfile(text)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	plan, err := s.planRetirement(ctx, v, p)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	change := admin.LayoutChange{Profile: p.String()}
	switch {
	case condition.OlderProfiles(v)[p] == nil:
		change.Summary = fmt.Sprintf("Profile %s is already retired.", p)
		return change, nil
	case v.Retirement(p) != nil:
		change.Summary = fmt.Sprintf("The retirement of profile %s has already started.", p)
	default:
		if err := s.exec(ctx, &cluster.Command{Op: cluster.OpRetireProfile, Profile: p}); err != nil {
			return admin.LayoutChange{}, err
		}
		change.Summary = fmt.Sprintf("Retiring profile %s: its data is being re-encoded to %s.", p, v.Profile)
	}
	for _, warning := range plan.Warnings {
		change.Notes = append(change.Notes, "Warning: "+warning)
	}
	if v.Paused() {
		change.Notes, change.NextAction = append(change.Notes, "Moves are paused, so nothing is re-encoded yet."), actionResume
		return change, nil
	}
	change.Notes = append(change.Notes, "To pause it, run: objstore admin rebalance pause")
	change.NextAction = "To follow it, run: " + condition.RetireCommand(p)
	return change, nil
}

func (s *Service) reopenProfile(ctx context.Context, v *cluster.View, text string) (admin.LayoutChange, error) {
	p, err := parseProfile(text)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	if v.Retirement(p) == nil {
		return admin.LayoutChange{Summary: fmt.Sprintf("Nothing to cancel: profile %s is not being retired.", p), Notes: retirementsGoOn(v)}, nil
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpReopenProfile, Profile: p}); err != nil {
		return admin.LayoutChange{}, err
	}
	return admin.LayoutChange{Summary: fmt.Sprintf("Cancelled the retirement of profile %s. Data that was already re-encoded keeps its new profile.", p)}, nil
}

func cancelRetirementCommand(p erasure.Profile) string {
	return fmt.Sprintf("objstore admin profile retire %s --cancel", p)
}

// retirementsGoOn returns the notes of a cancel that leaves the retirements running.
func retirementsGoOn(v *cluster.View) (notes []string) {
	for _, r := range v.Retirements {
		notes = append(notes, fmt.Sprintf("The retirement of profile %s goes on. To end it, run: %s", r.Profile, cancelRetirementCommand(r.Profile)))
	}
	return notes
}

// reencoding returns the progress of the retirements, or nil if there is none.
func reencoding(v *cluster.View, c *condition.Cluster, progress repair.MoveProgress) *admin.Reencoding {
	if len(v.Retirements) == 0 {
		return nil
	}
	p := progress.Reencoding
	r := &admin.Reencoding{DoneBytes: uint64(max(p.DoneBytes, 0)), Known: progress.Counted,
		BytesPerSecond: float64(p.BytesPerSecond), Unreadable: p.Unreadable, Holds: slices.Clone(p.Waiting)}
	for _, running := range v.Retirements {
		left := bytesOf(progress, running.Profile)
		r.RemainingBytes += left
		if hold := c.ReencodingHold(running.Profile); hold != "" && len(p.Waiting) > 0 && (left > 0 || !progress.Counted) {
			// The workers know only that some drive is too full.
			r.Holds = slices.DeleteFunc(r.Holds, func(h string) bool { return strings.Contains(h, "waits for space") })
			r.Holds = append(r.Holds, hold)
		}
	}
	switch {
	case v.Recovering():
		r.Holds = []string{"nothing is re-encoded while a disaster recovery is open; end the recovery first"}
	case v.Paused():
		r.Holds = []string{"nothing is re-encoded until objstore admin rebalance resume"}
	}
	if p.Unreadable > 0 {
		r.Holds = append(r.Holds, fmt.Sprintf("%d of the objects or parts cannot be read; bring their drives back, or delete what objstore admin lost lists", p.Unreadable))
	}
	return r
}

// emptiedProfiles returns the retiring profiles that have nothing left to re-encode.
func emptiedProfiles(v *cluster.View, progress repair.MoveProgress) (emptied []erasure.Profile) {
	for _, r := range v.Retirements {
		if progress.Counted && bytesOf(progress, r.Profile) == 0 {
			emptied = append(emptied, r.Profile)
		}
	}
	return emptied
}

// judgeRetirements is work.judge while only retirements are left.
func judgeRetirements(v *cluster.View, r *admin.Reencoding) (state admin.RebalanceState, summary, next string) {
	what := "the retirement of profile " + v.Retirements[0].Profile.String()
	switch {
	case v.Paused():
		return admin.RebalancePaused, what + " will continue after a resume.", actionResume
	case v.Recovering() || (r.Unreadable > 0 && r.BytesPerSecond == 0):
		return admin.RebalanceBlocked, what + " cannot finish.", "Fix the cause below. The work then goes on by itself."
	case r.Known && r.RemainingBytes == 0: // the garbage grace may be long, and is no stall
		return admin.RebalanceMoving, what + " ends when its old shards are deleted.", actionWatch
	case len(r.Holds) > 0 && r.BytesPerSecond == 0:
		return admin.RebalanceWaiting, what + " does not advance at the moment.", "If this lasts, check the reasons below and objstore admin info."
	}
	return admin.RebalanceMoving, what + " is under way.", actionWatch
}
