package masterkey

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/cmd/objstore/internal/retry"
	"objstore/internal/format"
	"objstore/internal/kms"
	"objstore/internal/sse"
)

const (
	viewInterval  = 250 * time.Millisecond
	checkInterval = 30 * time.Second // each check is two entries in Vault's audit log
	retryInterval = 2 * time.Second
)

// Problem says why this node cannot use the default master key, or is "". It does not block.
// Named keys are not watched, because revoking one is no fault.
func (s *Service) Problem() string { return s.problem.Load().(string) }

// Run checks the default key until ctx ends: at the start, when its row changes, and periodically.
func (s *Service) Run(ctx context.Context) {
	var checked *cluster.MasterKey
	var due time.Time
	for retry.Pause(ctx, viewInterval) {
		v := s.deps.Source.View()
		key := v.MasterKeys[sse.DefaultKeyName]
		if v.Format < format.Encryption || key == checked && time.Now().Before(due) {
			continue
		}
		err := s.check(ctx, key)
		if ctx.Err() != nil {
			return
		}
		s.report(kms.Explain(err))
		if checked, due = key, time.Now().Add(checkInterval); err != nil || key == nil {
			due = time.Now().Add(retryInterval)
		}
	}
}

func (s *Service) check(ctx context.Context, key *cluster.MasterKey) (err error) {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	if key != nil && (s.deps.Keyring.Configured() || s.encrypts(ctx)) {
		_, err = s.deps.Keyring.Newest(ctx, key)
	} else if s.deps.Keyring.Configured() && s.deps.Leading() { // list the key, so that the others can compare theirs
		_, err = s.deps.Keyring.Verify(ctx, sse.DefaultKeyName)
	}
	return err
}

// encrypts reports whether a bucket is known to have a key. Until then, a node may go without one.
func (s *Service) encrypts(ctx context.Context) bool {
	for _, err := range s.deps.Buckets.BucketKeys(ctx) {
		return err == nil || s.Problem() != ""
	}
	return false
}

// report logs only when the key fails or recovers, because the texts of network errors vary.
func (s *Service) report(problem string) {
	switch old := s.problem.Swap(problem); {
	case problem != "" && old == "":
		s.deps.Log.Error("cannot use the master key; requests that need it fail", "error", problem)
	case problem == "" && old != "":
		s.deps.Log.Info("the master key's problem is resolved")
	}
}

// Collectors returns the service's metrics.
func (s *Service) Collectors() []prometheus.Collector {
	return []prometheus.Collector{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "objstore_kms_key_unusable",
			Help: "1 if this node cannot use the default master key."}, func() float64 {
			if s.Problem() != "" {
				return 1
			}
			return 0
		}),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "objstore_kms_failures_total",
			Help: "Failures to create or unwrap a bucket key."}, func() float64 { return float64(s.deps.Keyring.Failures()) }),
	}
}
