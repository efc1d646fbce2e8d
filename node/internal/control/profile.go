package control

import (
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"objstore/admin"
	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/internal/base/parse"
	"objstore/internal/oerr"
	"objstore/node/internal/health/condition"
	"objstore/repair"
)

// Profiles implements server.Scaler.
func (s *Service) Profiles(ctx context.Context) (admin.Profiles, error) {
	v, err := s.view(ctx)
	if err != nil {
		return admin.Profiles{}, err
	}
	c, progress, err := s.observeMoves(ctx, v)
	if err != nil {
		return admin.Profiles{}, oerr.Wrap(opLayout, err)
	}
	return admin.Profiles{Default: v.Profile.String(), Profiles: profileUse(v, c.Survey().SlotBytes(v), progress),
		Survives: cluster.DescribeLayout(v), Reencoding: reencoding(v, c, progress),
		Usable: condition.UsableSpace(everything(v, c.Survey()))}, nil
}

// profileUse lists the profiles of the table, the default first. The metadata is counted only if there are several.
func profileUse(v *cluster.View, perSlot uint64, progress repair.MoveProgress) []admin.ProfileUse {
	profiles, pgs := []erasure.Profile{v.Profile}, map[erasure.Profile]int{}
	for pg := range v.LivePGs() {
		p := pg.Profile
		pgs[p]++
		if !slices.Contains(profiles, p) {
			profiles = append(profiles, p)
		}
	}
	uses := make([]admin.ProfileUse, len(profiles))
	for i, p := range profiles {
		uses[i] = admin.ProfileUse{Profile: p.String(), Default: p == v.Profile, PGs: pgs[p], Known: len(profiles) == 1 || progress.Counted,
			Bytes: bytesOf(progress, p), Retiring: v.Retirement(p) != nil}
		if len(profiles) == 1 {
			uses[i].Bytes = perSlot * uint64(pgs[p]) * uint64(p.K)
		}
	}
	return uses
}

func parseProfile(text string) (erasure.Profile, error) {
	data, parity, _ := strings.Cut(text, "+")
	k, kErr := strconv.ParseUint(parse.Trim(data), 10, 8)
	m, mErr := strconv.ParseUint(parse.Trim(parity), 10, 8)
	p := erasure.Profile{K: uint8(k), M: uint8(m)}
	if kErr != nil || mErr != nil || p.Validate() != nil {
		return p, oerr.Errorf(opLayout, oerr.InvalidArgument, "invalid profile %q: use K+M, such as 4+2, with at least 1 data shard and at most %d shards in all", text, erasure.MaxShards)
	}
	return p, nil
}

// setProfile adds the placement groups that the profile lacks before it becomes the default, so it can be repeated.
func (s *Service) setProfile(ctx context.Context, v *cluster.View, text string) (admin.LayoutChange, error) {
	p, err := parseProfile(text)
	if err != nil {
		return admin.LayoutChange{}, err
	}
	if p == v.Profile {
		return admin.LayoutChange{Summary: fmt.Sprintf("New objects already use profile %s.", p)}, nil
	}
	if p.M == 0 && v.Profile.M > 0 {
		return admin.LayoutChange{}, refusef("cannot set profile %s: it has no parity, so one failed drive would lose data; use at least %d+1", p, max(1, p.K-1))
	}
	if v.Retirement(p) != nil {
		return admin.LayoutChange{}, refusef("cannot set profile %s while it is being retired. First run: %s", p, cancelRetirementCommand(p))
	}
	observed := s.observe(ctx, v)
	survey := observed.Survey()
	pgs, err := placement.NewPGs(everything(v, survey), p)
	if err != nil {
		return admin.LayoutChange{}, refusef("cannot change the profile: %w", err)
	}
	if err := s.addPGs(ctx, pgs); err != nil {
		return admin.LayoutChange{}, err
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpSetProfile, Profile: p}); err != nil {
		return admin.LayoutChange{}, err
	}
	after := s.deps.Source.View()
	notes := cluster.DescribeLayout(after)
	if usable := condition.UsableSpace(everything(after, survey)); usable != nil {
		notes = append(notes, fmt.Sprintf("Usable space: %s.", usable))
	}
	next := "To re-encode the existing objects, run: " + condition.RetireCommand(v.Profile)
	if writable, _ := observed.Writable(); writable == 0 && p.N() < v.Profile.N() { // The change bridges an outage.
		next = fmt.Sprintf("When the outage has ended, return to the former profile: objstore admin profile set %s", v.Profile)
	}
	return admin.LayoutChange{Summary: fmt.Sprintf("New objects now use profile %s. Existing objects keep their profile until you retire it.", p),
		Notes:      notes,
		NextAction: next}, nil
}
