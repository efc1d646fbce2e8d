package adminsvc

import (
	"context"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/rebalance"
	"objstore/internal/ident"
	"objstore/internal/placement"
)

// Survey asks every member for its drives.
func (s *Service) Survey(ctx context.Context, v *cluster.View) rebalance.Survey {
	states, _ := s.allStatus(ctx, v)
	return surveyOf(v, states)
}

func surveyOf(v *cluster.View, states map[ident.Node]nodeStatus) rebalance.Survey {
	survey := rebalance.Survey{}
	for _, st := range states {
		for _, d := range st.Drives {
			id := ident.Drive(d.ID)
			if !v.Current(id, ident.Incarnation(d.Incarnation)) || v.Drives[id].State != cluster.DriveActive {
				continue
			}
			switch d.State {
			case cluster.DriveActive.String():
				survey[id] = placement.SpaceOf(d.ShardBytes, d.FreeBytes, d.ReserveBytes, d.CapacityBytes)
			case "full":
				survey[id] = placement.Space{Used: d.ShardBytes}
			}
		}
	}
	return survey
}
