package adminsvc

import (
	"context"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/condition"
	"objstore/cmd/objstore/internal/lost"
)

// Outage asks every member which of its drives can be read.
func (s *Service) Outage(ctx context.Context) lost.Outage {
	v := s.deps.Source.View()
	return outageOf(v, s.Observe(ctx, v))
}

func outageOf(v *cluster.View, c *condition.Cluster) (o lost.Outage) {
	for id := range v.Drives {
		if d := c.Drive(id); !d.Readable {
			o.Down = append(o.Down, id)
		} else if !d.Complete {
			o.Refilling = append(o.Refilling, id)
		}
	}
	return o
}
