package clientport

import (
	"cmp"
	"slices"
)

// Choice says which ports should serve one client now.
type Choice[D Device] struct {
	// Best holds the ports that share the client's traffic. It is not empty.
	Best []*Port[D]
	// Avoided holds the ports that would be in Best, had they not failed. They need a retry.
	Avoided []*Port[D]
	// Failing means that every port in Allowed has failed. Best then has the one whose failure is
	// the oldest, so that requests try the ports in turn.
	Failing bool
	// Allowed holds the ports that may serve the client now, whatever their health.
	Allowed []*Port[D]
	// Usable is the number of ports that may serve the client now, or after its probes have failed.
	Usable int
}

// Choose ranks the ports in service by their Health first, and then by their routes. A client with
// a LID is on InfiniBand, any other on Ethernet. The error wraps ErrDown or ErrUnreachable.
//
// A port without a route reaches the client if both subnets share a link. On separate rails it would
// only add a failure each time that a client dies. So it is allowed only when a probe, which a live
// client asks for, has failed on each port that has a route.
func (s *Set[D]) Choose(to Dest) (Choice[D], error) {
	candidates := make([]Candidate, len(s.Ports))
	for i, p := range s.Ports {
		candidates[i] = p.Status()
	}
	reach, err := s.Router.Rate(candidates, to)
	if err != nil {
		return Choice[D]{}, err
	}
	type rated struct {
		port  *Port[D]
		reach Reach
		standing
	}
	usable := make([]rated, 0, len(s.Ports))
	for i, p := range s.Ports {
		if reach[i] != ReachNone {
			usable = append(usable, rated{p, reach[i], s.Health.standing(p.PathTo(to))})
		}
	}
	choice := Choice[D]{Usable: len(usable)}
	if slices.ContainsFunc(usable, func(r rated) bool { return r.reach > ReachUnknown && !r.probeFailed }) {
		usable = slices.DeleteFunc(usable, func(r rated) bool { return r.reach == ReachUnknown })
	}
	compare := func(a, b rated) int {
		return cmp.Or(cmp.Compare(a.grade, b.grade), a.failed.Compare(b.failed), cmp.Compare(b.reach, a.reach))
	}
	best := slices.MinFunc(usable, compare)
	choice.Failing = best.grade == pathFailed
	for _, r := range usable {
		choice.Allowed = append(choice.Allowed, r.port)
		if compare(r, best) == 0 {
			choice.Best = append(choice.Best, r.port)
		} else if r.grade > best.grade && r.reach >= best.reach {
			choice.Avoided = append(choice.Avoided, r.port)
		}
	}
	return choice, nil
}
