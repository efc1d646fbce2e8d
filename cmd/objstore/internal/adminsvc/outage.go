package adminsvc

import (
	"context"

	"objstore/cmd/objstore/internal/lost"
	"objstore/internal/ident"
)

// Outage asks every member which of its drives can be read.
func (s *Service) Outage(ctx context.Context) (o lost.Outage) {
	v := s.deps.Source.View()
	states, _ := s.allStatus(ctx, v)
	readable := map[ident.Drive]bool{}
	for _, st := range states {
		for _, d := range st.Drives {
			id := ident.Drive(d.ID)
			if !v.Current(id, ident.Incarnation(d.Incarnation)) || d.Unreadable || d.AwaitsRestart {
				continue
			}
			if readable[id] = true; d.Refilling {
				o.Refilling = append(o.Refilling, id)
			}
		}
	}
	for id := range v.Drives {
		if !readable[id] {
			o.Down = append(o.Down, id)
		}
	}
	return o
}
