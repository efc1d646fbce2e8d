package cluster

import (
	"cmp"
	"iter"
	"slices"

	"objstore/erasure"
	"objstore/internal/format"
	"objstore/internal/ident"
	"objstore/internal/oerr"
)

// The commands that retire Command.Profile. They need format.Reencoding.
const (
	OpRetireProfile    Op = "retire_profile"    // closes its PGs
	OpReopenProfile    Op = "reopen_profile"    // cancels its retirement
	OpFinishRetirement Op = "finish_retirement" // Group has emptied the PGs that were closed at Epoch
)

// PGState says what a placement group may hold.
type PGState uint8

// The states of a placement group.
const (
	PGOpen    PGState = iota // takes new blobs
	PGClosing                // takes none, but is still read, repaired and moved
	PGRetired                // keeps its number and profile, but has no drives or moves
)

// Retirement is the unfinished retirement of a profile.
//
// PGs constrain the cluster even when they are empty: those of 4+2 need six nodes. So a profile that
// is no longer wanted ends in the steps of a move. Its PGs close under a new map epoch. Each metadata
// group waits until it refuses commits from older maps, re-encodes its blobs, and reports. After the
// last report, the PGs are retired.
//
// Invariant: no referenced or leased blob is in a retired PG.
type Retirement struct {
	Profile erasure.Profile `json:"profile"`
	Epoch   uint64          `json:"epoch"`          // of the map that closed its PGs
	Done    []ident.Group   `json:"done,omitempty"` // the groups that have reported, in order
}

// Retirement returns the unfinished retirement of a profile, or nil.
func (v *View) Retirement(p erasure.Profile) *Retirement {
	for i := range v.Retirements {
		if v.Retirements[i].Profile == p {
			return &v.Retirements[i]
		}
	}
	return nil
}

// LivePGs returns the placement groups that are not retired, in order.
func (v *View) LivePGs() iter.Seq[*PG] {
	return func(yield func(*PG) bool) {
		for i := range v.PGs {
			if v.PGs[i].State != PGRetired && !yield(&v.PGs[i]) {
				return
			}
		}
	}
}

// Takes reports whether a new blob of a profile may be placed in the group.
func (p *PG) Takes(profile erasure.Profile) bool { return p.State == PGOpen && p.Profile == profile }

func (v *View) hasOpenPG(profile erasure.Profile) bool {
	return slices.ContainsFunc(v.PGs, func(p PG) bool { return p.Takes(profile) })
}

// applyRetirement applies the three commands. Each succeeds without a change if it is repeated.
func (s *State) applyRetirement(cmd *Command) CommandResult {
	p, running := cmd.Profile, s.view.Retirement(cmd.Profile)
	switch {
	case s.head.Format < format.Reencoding:
		return refuse(oerr.NotImplemented, "%s: needs format level %d", cmd.Op, format.Reencoding)
	case cmd.Op == OpReopenProfile:
		if running != nil {
			s.changePGs(p, PGClosing, PGOpen)
			s.putRetirements(s.otherRetirements(p))
		}
	case s.view.Recovering(): // restored records may name any PG
		return refuse(oerr.PreconditionFailed, "retire profile: a recovery is open; end it with objstore admin recovery finish")
	case cmd.Op == OpFinishRetirement:
		return s.finishRetirement(running, cmd)
	case p == s.head.Profile:
		return refuse(oerr.PreconditionFailed, "retire profile: new objects use %s; first choose another with objstore admin profile set", p)
	case s.view.hasOpenPG(p):
		s.changePGs(p, PGOpen, PGClosing)
		s.putRetirements(append(s.otherRetirements(p), Retirement{Profile: p, Epoch: s.head.Epoch}))
	}
	return CommandResult{}
}

// finishRetirement records one group's report, unless the retirement has ended or started again.
func (s *State) finishRetirement(running *Retirement, cmd *Command) CommandResult {
	if cmd.Group == 0 || s.view.Groups[cmd.Group] == nil {
		return refuse(oerr.InvalidArgument, "finish retirement: unknown metadata group %d", cmd.Group)
	}
	if running == nil || running.Epoch != cmd.Epoch || slices.Contains(running.Done, cmd.Group) {
		return CommandResult{}
	}
	next, all := *running, s.otherRetirements(running.Profile)
	next.Done = append(slices.Clone(next.Done), cmd.Group)
	slices.Sort(next.Done)
	if len(next.Done) == len(s.view.Groups)-1 { // group 0 has no blobs
		s.changePGs(next.Profile, PGClosing, PGRetired)
	} else {
		all = append(all, next)
	}
	s.putRetirements(all)
	return CommandResult{}
}

// changePGs changes the state of a profile's PGs under a new map epoch.
func (s *State) changePGs(profile erasure.Profile, from, to PGState) {
	changed := map[ident.PG]PG{}
	for _, p := range s.view.PGs {
		if p.Profile != profile || p.State != from {
			continue
		}
		p.State = to
		if to == PGRetired {
			for _, m := range p.Moves {
				s.resweep(m.Sources)
			}
			p.Drives, p.Moves = nil, nil
		}
		changed[p.ID] = p
	}
	s.putMoved(changed)
}

func (s *State) otherRetirements(p erasure.Profile) []Retirement {
	return slices.DeleteFunc(slices.Clone(s.view.Retirements), func(r Retirement) bool { return r.Profile == p })
}

// putRetirements takes over all, and stores it with the oldest first.
func (s *State) putRetirements(all []Retirement) {
	if len(all) == 0 {
		s.view.Retirements = nil
		s.del(keyRetirements)
		return
	}
	slices.SortStableFunc(all, func(a, b Retirement) int { return cmp.Compare(a.Epoch, b.Epoch) })
	s.view.Retirements = all
	s.put(keyRetirements, all)
}

func refuseRetiring(op string, p erasure.Profile) CommandResult {
	return refuse(oerr.PreconditionFailed,
		"%s: profile %s is being retired; first run objstore admin profile retire %s --cancel", op, p, p)
}
