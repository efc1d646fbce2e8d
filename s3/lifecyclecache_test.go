package s3

import (
	"fmt"
	"testing"
	"time"

	"objstore/bucket/lifecycle"
	"objstore/metadata"
)

// startWithRules serves the buckets rules-0, rules-1 and so on. Each has 1,000 rules, of which one
// expires its object "key" and its uploads.
func startWithRules(t testing.TB, buckets int, cacheBytes int64, now func() time.Time) *teamServer {
	s := startTeam(t)
	s.serve(Config{LifecycleCacheBytes: cacheBytes}, func(deps *Deps) { deps.Now = now })
	var config lifecycle.Config
	for i := range lifecycle.MaxRules {
		config.Rules = append(config.Rules, lifecycle.Rule{ID: fmt.Sprint("rule-", i), Enabled: true,
			Days: new(int64(30)), Filter: lifecycle.Filter{Prefix: new(fmt.Sprintf("%017d/", i))}})
	}
	config.Rules[0].Prefix, config.Rules[0].AbortDays = new("key"), new(int64(1))
	stored, err := config.Encode()
	s.check(stored, err)
	for i := range buckets {
		name := fmt.Sprint("rules-", i)
		s.expect(s.root, "(200)", "PUT /"+name, "")
		s.check(nil, s.store.ConfigureBucket(t.Context(), name, metadata.SetLifecycle,
			metadata.BucketSettings{Lifecycle: stored}))
		s.expect(s.root, "(200)", "PUT /"+name+"/key", "x")
	}
	return s
}

//test:race-soak
func TestRequestsDoNotReloadEvictedRulesEachTime(t *testing.T) {
	const buckets = 100 // about 80 fit
	now := time.Now()   // it stands still, so the allowance for reloads is never refilled
	s := startWithRules(t, buckets, 0, func() time.Time { return now })
	for _, c := range []struct{ request, header string }{
		{"GET /rules-%d/key", "X-Amz-Expiration"},
		{"POST /rules-%d/key?uploads", "X-Amz-Abort-Date"},
	} {
		known := 0
		for i := range 2 * buckets {
			known += len(s.expect(s.root, "(200)", fmt.Sprintf(c.request, i%buckets), "").Header[c.header])
		}
		if known < buckets || known == 2*buckets {
			t.Errorf("%d of %d responses have %s, want most but not all", known, 2*buckets, c.header)
		}
	}
}
