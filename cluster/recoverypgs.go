package cluster

import (
	"slices"

	"objstore/erasure"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// restartRetirements forgets which groups have emptied the closing PGs, because a recovery can bring
// their records back. The new epoch also voids the groups' saved positions.
func (s *State) restartRetirements() {
	var all []Retirement
	for _, r := range s.view.Retirements {
		all = append(all, Retirement{Profile: r.Profile, Epoch: s.head.Epoch})
	}
	if all != nil {
		s.putRetirements(all)
	}
}

func (v *View) hasRetired(p PG) bool { return int(p.ID) < len(v.PGs) && v.PGs[p.ID].State == PGRetired }

// liveState returns the state of a PG that gets drives. It joins a retirement of its profile.
func (v *View) liveState(p erasure.Profile) PGState {
	if v.Retirement(p) != nil {
		return PGClosing
	}
	return PGOpen
}

// reopenPGs applies OpRestorePGs to retired PGs in which a recovery has found readable blobs. It
// changes all or none. The profile may change, because retired PGs also fill the gaps of a restored table.
func (s *State) reopenPGs(pgs []PG) CommandResult {
	changed := map[ident.PG]PG{}
	for _, p := range pgs {
		if !s.view.hasRetired(p) {
			return refuse(oerr.StaleEpoch, "restore placement groups: group %d is not retired", p.ID)
		}
		if p.Profile.Validate() != nil || len(p.Drives) != p.Profile.N() {
			return refuse(oerr.InvalidArgument, "restore placement groups: group %d is malformed", p.ID)
		}
		for slot, id := range p.Drives {
			if d := s.view.Drives[id]; d == nil || d.State == DriveRemoved || slices.Contains(p.Drives[:slot], id) {
				return refuse(oerr.PreconditionFailed, "restore placement groups: group %d cannot use drive %d", p.ID, id)
			}
		}
		next := s.view.PGs[p.ID]
		next.State = s.view.liveState(p.Profile)
		next.Profile = p.Profile
		next.Drives = p.Drives
		changed[p.ID] = next
	}
	s.putMoved(changed)
	return CommandResult{}
}
