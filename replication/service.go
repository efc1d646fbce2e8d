package replication

import (
	"context"
	"log/slog"
	"net/http"

	"objstore/admin/server"
	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/iam"
	"objstore/internal/config"
	"objstore/internal/edge/arn"
	"objstore/internal/ident"
	"objstore/metadata"
	"objstore/metadata/router"
	"objstore/replication/internal/delivery"
	"objstore/replication/internal/notify"
	"objstore/replication/internal/replicator"
	"objstore/replication/internal/target"
	"objstore/s3"
)

// Leadership is one term in which this node leads a metadata group.
type Leadership = delivery.Leadership

// Fact holds a subscriber's last error and counters, which only its group's leader knows.
type Fact = delivery.Fact

// Config is what a Service needs from its node. All fields are required.
type Config struct {
	Settings  *config.Settings
	NodeName  string
	Source    cluster.Source
	Router    *router.Router
	Authority *iam.Authority
	Keys      func() pki.Keyring // seal the targets' secrets
	Leads     func() []Leadership
	S3        func() http.Handler // the node's own; called only once it exists
	// BucketsUsing returns the buckets that still need a target. It fails if a metadata group does
	// not answer.
	BucketsUsing func(ctx context.Context, target string) ([]string, error)
	Log          *slog.Logger
}

// Service delivers the changes of the metadata groups that its node leads. It is safe for
// concurrent use.
type Service struct {
	targets    *target.Registry
	replicator *replicator.Service
	scanner    *delivery.Scanner
}

// New returns a Service. It delivers nothing before Run.
func New(cfg Config) *Service {
	region := cfg.Settings.Region()
	targets := target.New(target.Deps{
		Source:   cfg.Source,
		Keys:     cfg.Keys,
		NodeName: cfg.NodeName,
		Buckets:  cfg.BucketsUsing,
		Checks: map[arn.Kind]target.Check{
			arn.S3:      replicator.Check,
			arn.Webhook: notify.CheckWebhook,
			arn.NATS:    notify.CheckNATS,
		},
	})
	copies := replicator.New(replicator.Deps{
		Region:  region,
		Source:  cfg.Source,
		Targets: targets.Open,
		S3:      cfg.S3,
		Query:   cfg.Router.Query,
	})
	rights := authors{cfg.Authority}
	events := notify.New(region, targets.Open, cfg.Source.View, rights.hides)
	scanner := delivery.New(delivery.Config{
		Slots:    cfg.Settings.MaxRequests / 2,
		LogBytes: cfg.Settings.ChangeLogBytes,
		Leads:    cfg.Leads,
		Router:   cfg.Router,
		View:     cfg.Source.View,
		NewCheck: rights.newCheck,
		Log:      cfg.Log,
		Consumers: map[metadata.SubscriberKind]delivery.Opener{
			metadata.SubscriberNotification: delivery.Senders(events.Open),
			metadata.SubscriberReplication:  copies.Open,
		},
	})
	return &Service{targets: targets, replicator: copies, scanner: scanner}
}

// Run delivers changes until ctx ends. The node's S3 handler must exist by now.
func (s *Service) Run(ctx context.Context) { s.scanner.Run(ctx) }

// Wake reports that leadership or the cluster map has changed. It does not block.
func (s *Service) Wake() { s.scanner.Wake() }

// LogChanged reports that a bucket's change log or subscribers have changed. It does not block.
func (s *Service) LogChanged(g ident.Group, bucket ident.ID) { s.scanner.LogChanged(g, bucket) }

// Facts describes all subscribers in the groups that this node leads, in no order.
func (s *Service) Facts() []Fact { return s.scanner.Facts() }

// Targets returns the part of the admin API that manages targets.
func (s *Service) Targets() server.TargetManager { return s.targets }

// Prober returns the check that a replication rule must pass before it is stored.
func (s *Service) Prober() s3.ReplicationProber { return s.replicator }
