package node

import (
	"context"

	"objstore/internal/ident"
	"objstore/replication"
)

func newReplication(cfg Config, ports *ports, s *storage, v *services) *replication.Service {
	service := replication.New(replication.Config{
		Settings:  cfg.Settings,
		NodeName:  s.id.Node.Name,
		Source:    s.group0,
		Router:    s.router,
		Authority: v.authority,
		Keys:      s.id.Credentials.Keyring,
		Leads:     s.leaderships,
		S3:        ports.http.S3Handler,
		Log:       cfg.Log,
		BucketsUsing: func(ctx context.Context, target string) ([]string, error) {
			return v.backlogs.BucketsUsing(ctx, target) // backlogs is made after this service
		},
	})
	s.replication.Store(service)
	return service
}

func (s *storage) leaderships() (all []replication.Leadership) {
	for _, l := range s.hosts.Leaders() {
		all = append(all, replication.Leadership{Group: l.Group, Term: l.Term, Ask: l.Ask})
	}
	return all
}

func (s *storage) wakeReplication() {
	if service := s.replication.Load(); service != nil {
		service.Wake()
	}
}

func (s *storage) logChanged(g ident.Group, bucket ident.ID) {
	if service := s.replication.Load(); service != nil {
		service.LogChanged(g, bucket)
	}
}
