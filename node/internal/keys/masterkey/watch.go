package masterkey

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"objstore/cluster"
	"objstore/internal/base/cadence"
	"objstore/internal/base/parallel"
	"objstore/internal/base/retry"
	"objstore/internal/keys/sse"
	"objstore/keys/kms"
)

const (
	viewInterval     = 250 * time.Millisecond
	checkInterval    = 30 * time.Second // each check is one or two entries in Vault's audit log
	retryInterval    = 2 * time.Second
	namedRetry       = 10 * time.Second // a revoked key fails for long
	namedKeyInterval = time.Second      // for each key, so that many keys are checked less often
	namedBatch       = 32               // keys in one round, which delays the next check of the default key
	maxNamedProblems = 10               // in a node's report
)

// health is the result of the latest checks. It is immutable.
type health struct {
	checked bool              // the default key has a verdict
	problem string            // of the default key
	own     bool              // another node can use the default key
	named   map[string]string // the problems of other keys
}

// Problem says why this node cannot use the default master key, or is "". It does not block.
func (s *Service) Problem() string { return s.health.Load().problem }

// NamedProblems says why this node cannot use some named keys. It does not block.
func (s *Service) NamedProblems() map[string]string {
	all, some := s.health.Load().named, map[string]string{}
	for _, name := range slices.Sorted(maps.Keys(all))[:min(len(all), maxNamedProblems)] {
		some[name] = all[name]
	}
	return some
}

// Ready fails if a load balancer should prefer other nodes. Anybody may read the error's text.
//
// If Vault is down or the key is lost, unencrypted requests still work. So a node leaves only while
// another has just proved that it can use the key. The invariant: some node stays, because a node
// records its own failure before it asks, and then vouches for nobody. Named keys do not count,
// because each node could lack another.
func (s *Service) Ready() error {
	switch h := s.health.Load(); {
	case h.own:
		return errors.New("this node cannot use the master key, and other nodes can")
	case !h.checked && s.deps.Source.View().MasterKeys[sse.DefaultKeyName] != nil:
		return errors.New("this node is starting: it has not checked its master key yet")
	}
	return nil
}

// watch is the state of Run, by the name of the key.
type watch struct {
	*Service
	keys map[string]*watched
}

type watched struct {
	check   cluster.Bytes // of the row that was checked
	at, due time.Time
	problem string
	own     bool // it has a problem here, and works on another node
}

// Run checks the listed keys until ctx ends: at the start, when a row changes, after a request has
// failed, and periodically.
func (s *Service) Run(ctx context.Context) {
	w := watch{s, map[string]*watched{sse.DefaultKeyName: {}}}
	for retry.Pause(ctx, cadence.Align(viewInterval)) {
		w.round(ctx, s.deps.Source.View())
	}
}

func (w watch) round(ctx context.Context, v *cluster.View) {
	if w.isDue(v, sse.DefaultKeyName) {
		w.checkKeys(ctx, v, []string{sse.DefaultKeyName})
	}
	// Without the default key, the others would only repeat its problem.
	watching, before := w.deps.Keyring.Configured() && w.Problem() == "", len(w.keys)
	maps.DeleteFunc(w.keys, func(name string, _ *watched) bool {
		return name != sse.DefaultKeyName && (!watching || v.MasterKeys[name] == nil)
	})
	if len(w.keys) < before {
		w.publish(true)
	}
	var due []string
	for name := range v.MasterKeys {
		if watching && name != sse.DefaultKeyName && len(due) < namedBatch && w.isDue(v, name) {
			due = append(due, name)
		}
	}
	if len(due) > 0 {
		w.checkKeys(ctx, v, due)
	}
}

func checkValue(v *cluster.View, name string) cluster.Bytes {
	if key := v.MasterKeys[name]; key != nil {
		return key.Check
	}
	return ""
}

func (w watch) isDue(v *cluster.View, name string) bool {
	k := w.keys[name]
	return k == nil || k.check != checkValue(v, name) || !time.Now().Before(k.due) ||
		(k.problem == "" && time.Since(k.at) >= retryInterval && w.deps.Keyring.TakeFailure(name))
}

func (w watch) checkKeys(ctx context.Context, v *cluster.View, names []string) {
	errs := make([]error, len(names))
	parallel.For(len(names), concurrency, func(i int) { errs[i] = w.check(ctx, names[i], v.MasterKeys[names[i]]) })
	if ctx.Err() != nil {
		return
	}
	var failed []sample
	for i, name := range names {
		old := w.keys[name]
		if old == nil {
			old = new(watched)
		}
		k := &watched{check: checkValue(v, name), problem: kms.Explain(errs[i]), own: old.own && errs[i] != nil}
		w.logChange(name, old.problem, k.problem)
		w.keys[name] = k
		if k.problem != "" && k.check != "" {
			failed = append(failed, sample{Name: name, Wrapped: []byte(k.check), Only: true})
		}
	}
	w.publish(w.health.Load().checked)
	usable := w.usableElsewhere(ctx, v, failed)
	for _, name := range names {
		k := w.keys[name]
		k.own, k.at = k.problem != "" && usable[name], time.Now()
		k.due = k.at.Add(w.interval(v, name))
	}
	w.publish(true)
}

func (w watch) interval(v *cluster.View, name string) time.Duration {
	k, spread := w.keys[name], time.Duration(len(v.MasterKeys))*namedKeyInterval
	switch named := name != sse.DefaultKeyName; {
	case named && k.problem != "":
		return max(namedRetry, spread)
	case named:
		return max(checkInterval, spread)
	case k.problem != "" || k.check == "":
		return retryInterval
	}
	return checkInterval
}

func (w watch) publish(checked bool) {
	first := w.keys[sse.DefaultKeyName]
	h := &health{checked: checked, problem: first.problem, own: first.own, named: map[string]string{}}
	var own []string
	for name, k := range w.keys {
		if k.problem != "" && k != first {
			h.named[name] = k.problem
		}
		if k.own {
			own = append(own, name)
		}
	}
	w.deps.Keyring.SetOwnFaults(own)
	w.health.Store(h)
}

// check tries a key. The row is nil if the default key is not listed yet.
func (s *Service) check(ctx context.Context, name string, row *cluster.MasterKey) (err error) {
	ctx, cancel := context.WithTimeout(ctx, workTimeout)
	defer cancel()
	switch configured := s.deps.Keyring.Configured(); {
	case name != sse.DefaultKeyName:
		err = s.deps.Keyring.Check(ctx, row)
	case row != nil && (configured || s.encrypts(ctx)):
		_, err = s.deps.Keyring.Newest(ctx, row)
	case configured && s.deps.Leading(): // list the key, so that the others can compare theirs
		_, err = s.deps.Keyring.Verify(ctx, name)
	}
	return err
}

// encrypts reports whether a bucket may have a key. Until one has, a node may go without a master key.
func (s *Service) encrypts(ctx context.Context) bool {
	for range s.deps.Buckets.BucketKeys(ctx) { //nolint:errcheck // an error leaves this unknown, which counts as yes
		return true
	}
	return false
}

// logChange logs only when a key fails or recovers, because the texts of network errors vary.
func (s *Service) logChange(name, old, problem string) {
	switch {
	case problem != "" && old == "":
		s.deps.Log.Error("cannot use the master key; requests that need it fail", "key", name, "error", problem)
	case problem == "" && old != "":
		s.deps.Log.Info("the master key's problem is resolved", "key", name)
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
