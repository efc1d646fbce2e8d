package control

import (
	"context"

	"objstore/blob/placement"
	"objstore/cluster"
	"objstore/erasure"
	"objstore/node/internal/health/condition"
)

// A cluster that began on one drive has no parity. Growth spreads its single copies over all nodes,
// so that the loss of any node loses objects. It therefore gets the profile of a three-node cluster
// when it gains its third node. Two nodes are not enough, because parity cannot be removed again, and
// a single node moves to new hardware by way of two. Existing objects are not re-encoded.
//
// A cluster that an earlier release grew to three nodes keeps its profile, but the map does not show
// when a node joined. So settingParityDue is stored before a smaller cluster hands out a join token,
// and whoever leads group 0 acts on it. No crash between the join and the change can lose it. The
// setting means nothing once the profile has parity, and earlier releases ignore it.
const settingParityDue = "profile.parity_due"

// recordGrowth stores settingParityDue if the cluster has no parity, and too few nodes to need it.
func (s *Service) recordGrowth(ctx context.Context) error {
	v, err := s.deps.Source.Sync(ctx)
	if err != nil {
		return err
	}
	formsWithParity := !v.Formed && v.Expect > 1
	if formsWithParity || v.Profile.M > 0 || condition.NeedsParity(v) {
		return nil
	}
	return s.exec(ctx, &cluster.Command{Op: cluster.OpSetSetting, Settings: map[string]string{settingParityDue: "true"}})
}

// addParity changes the profile if that is due. It may be repeated after a failure at any step.
func (s *Service) addParity(ctx context.Context, v *cluster.View, survey condition.Survey) error {
	if v.Profile.M > 0 || v.Setting[settingParityDue] == "" || !condition.NeedsParity(v) || v.Recovering() {
		return nil
	}
	p := erasure.DefaultProfile(condition.MinNodesForParity)
	pgs, err := placement.NewPGs(everything(v, survey), p)
	if err != nil {
		return nil //nolint:nilerr // too few nodes work at the moment, which status reports
	}
	if err := s.addPGs(ctx, pgs); err != nil {
		return err
	}
	// The command has no precondition, so look again for a profile that the operator has chosen meanwhile.
	if v, err = s.deps.Source.Sync(ctx); err != nil || v.Profile.M > 0 {
		return err
	}
	if err := s.exec(ctx, &cluster.Command{Op: cluster.OpSetProfile, Profile: p}); err != nil {
		return err
	}
	s.deps.Log.Info("new objects now have parity, because the cluster has gained its third node", "profile", p.String())
	return nil
}
