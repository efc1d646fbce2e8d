// Package certrenew renews a node's internode certificate while the node runs.
//
// The node signs the certificate itself, with the CA key from its own replica of group 0. That needs no quorum and no
// connection, so it also works after the certificate has expired.
package certrenew

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/cluster/pki"
	"objstore/internal/base/retry"
)

const (
	checkInterval = time.Hour
	firstRetry    = time.Second // doubles up to checkInterval
)

// Config holds what a Renewer needs.
type Config struct {
	Credentials *pki.Credentials
	View        func() *cluster.View
	// Save durably writes Credentials to all of the node's data folders.
	Save func(ctx context.Context) error
	Now  func() time.Time // nil means time.Now
	Log  *slog.Logger
}

// Renewer renews one node's certificate. Check and Run must not be called concurrently.
type Renewer struct {
	cfg     Config
	unsaved bool // the current certificate is not in every folder yet
}

// New returns a Renewer. Run starts it.
func New(cfg Config) *Renewer {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Renewer{cfg: cfg}
}

// Run calls Check at once and then every hour, or sooner after a failure, until ctx ends.
func (r *Renewer) Run(ctx context.Context) {
	backoff := firstRetry
	for {
		wait := checkInterval
		if err := r.Check(ctx); err != nil {
			r.cfg.Log.Warn("could not renew the node certificate; retrying", "expires", r.cfg.Credentials.Expiry(), "error", err)
			wait = retry.Jitter(backoff)
			backoff = retry.Next(backoff, firstRetry, checkInterval)
		} else {
			backoff = firstRetry
		}
		if !retry.Pause(ctx, wait) {
			return
		}
	}
}

// Check renews and saves the certificate if that is due. The node uses the new certificate even if saving fails:
// after a restart it would renew the old one again.
func (r *Renewer) Check(ctx context.Context) error {
	creds, now := r.cfg.Credentials, r.cfg.Now()
	if now.After(creds.CAExpiry()) {
		return fmt.Errorf("the cluster CA expired on %s and cannot be renewed: check this machine's clock", creds.CAExpiry().Format(time.DateOnly))
	}
	if creds.RenewalDue(now) {
		ca, err := cluster.OpenCA(r.cfg.View(), creds)
		if err != nil && now.After(creds.Expiry()) {
			return fmt.Errorf("the certificate has expired and the CA key is not available: start the node with all its data folders, "+
				"or replace it (objstore cluster token --replace): %w", err)
		}
		if err != nil {
			return err
		}
		if err := creds.Renew(ca, now); err != nil {
			return err
		}
		r.unsaved = true
		r.cfg.Log.Info("renewed the node certificate", "expires", creds.Expiry())
	}
	if r.unsaved {
		if err := r.cfg.Save(ctx); err != nil {
			return fmt.Errorf("the new certificate is in use but not saved: %w", err)
		}
		r.unsaved = false
	}
	return nil
}

// Collectors returns the metrics for the expiry of the node certificate and of the CA.
func (r *Renewer) Collectors() []prometheus.Collector {
	gauge := func(certificate string, expiry func() time.Time) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name:        "objstore_cluster_certificate_expiry_timestamp_seconds",
			Help:        "Unix time at which an internode certificate expires: this node's or the cluster CA's.",
			ConstLabels: prometheus.Labels{"certificate": certificate},
		}, func() float64 { return float64(expiry().Unix()) })
	}
	return []prometheus.Collector{gauge("node", r.cfg.Credentials.Expiry), gauge("ca", r.cfg.Credentials.CAExpiry)}
}
