package node

import (
	"objstore/cmd/objstore/internal/server/delivery"
	"objstore/cmd/objstore/internal/server/notify"
	"objstore/cmd/objstore/internal/server/replicator"
	"objstore/cmd/objstore/internal/server/target"
	"objstore/internal/ident"
	"objstore/metadata"
)

// newDelivery makes the scanner of the change logs, and its consumers.
func newDelivery(cfg Config, ports *ports, s *storage, targets *target.Registry) (*delivery.Scanner, *replicator.Service) {
	set := cfg.Settings
	replication := replicator.New(replicator.Deps{Region: set.Region(), Source: s.group0, Targets: targets.Open,
		S3: ports.http.S3Handler, Query: s.router.Query})
	scanner := delivery.New(delivery.Config{Slots: set.MaxRequests / 2, LogBytes: set.ChangeLogBytes,
		Leads: s.leaderships, Router: s.router, View: s.group0.View, MayUse: targets.MayUse, Log: cfg.Log,
		Consumers: map[metadata.SubscriberKind]delivery.Opener{
			metadata.SubscriberNotification: delivery.Senders(notify.New(set.Region(), targets.Open, s.group0.View).Open),
			metadata.SubscriberReplication:  replication.Open,
		}})
	s.scanner.Store(scanner)
	return scanner, replication
}

func (s *storage) leaderships() (all []delivery.Leadership) {
	for _, l := range s.hosts.Leaders() {
		all = append(all, delivery.Leadership{Group: l.Group, Term: l.Term, Ask: l.Ask})
	}
	return all
}

func (s *storage) wakeScanner() {
	if scanner := s.scanner.Load(); scanner != nil {
		scanner.Wake()
	}
}

func (s *storage) logChanged(g ident.Group, bucket ident.ID) {
	if scanner := s.scanner.Load(); scanner != nil {
		scanner.LogChanged(g, bucket)
	}
}
