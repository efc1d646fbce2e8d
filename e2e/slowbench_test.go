package e2e

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"objstore/internal/test/testcluster"
)

const (
	slowSettle   = 30 * time.Second // from the start of a fault to its measurement
	slowMeasure  = 15 * time.Second
	slowOverload = 25 * time.Second // longer than it takes to set a part aside
	slowPace     = 100 * time.Millisecond
)

// BenchmarkOneSlowPart reports the 90th percentile of requests through four of five nodes while the
// fifth has a slow drive or loses packets, as a ratio to the healthy one. It then overloads all nodes
// alike, and fails if that sets anything aside.
func BenchmarkOneSlowPart(b *testing.B) {
	if !testcluster.Isolate(b) {
		return
	}
	c := startLAN(b, lanOptions{nodes: 5, ext4: true, driveBytes: 2 << 30, env: []string{"OBJ_META_GROUPS=10", "OBJ_REPAIR_AGE=30s"}})
	l := c.newLedger(10)
	l.awaitServing(c.all...)
	var stored []ledgerVersion // with all their shards, so that reads would use the slow part
	for _, bucket := range l.buckets {
		for _, size := range []int{3 << 10, 300 << 10, 4 << 20} {
			v, err := l.put(c.all[0], bucket, size)
			c.must(err)
			stored = append(stored, v)
		}
	}
	healthy := percentilesThrough(b, l, stored, c.all[:4])
	for i, fault := range []slowFault{slowDriveFault(), lossyNodeFault()} {
		name, bad := []string{"slow-drive", "lossy-node"}[i], c.all[4-i] // one that still has its leaders
		stop, end := l.load(c.running(bad)...), fault.begin(c, bad)
		waitUnlessDone(b.Context(), slowSettle)
		stop()
		faulty := percentilesThrough(b, l, stored, c.running(bad))
		for _, op := range slices.Sorted(maps.Keys(healthy)) {
			b.Logf("%s, %s: p90 %s, healthy %s", name, op, faulty[op], healthy[op])
			b.ReportMetric(float64(faulty[op])/float64(healthy[op]), name+"-"+op+"/healthy")
		}
		end()
		c.awaitHealthy()
	}
	b.ReportMetric(float64(len(l.failures(time.Time{}))), "failed-requests")
	aside := setAsideUnderOverload(b, c, l, stored)
	b.ReportMetric(aside, "set-aside-in-overload")
	if aside > 0 {
		b.Errorf("a uniform overload set %v parts aside", aside)
	}
	l.verify(c.all...)
}

// percentilesThrough runs one paced client through each node. It returns the 90th percentile of each
// operation and size.
func percentilesThrough(b *testing.B, l *ledger, stored []ledgerVersion, via []*machine) map[string]time.Duration {
	ctx, cancel := context.WithTimeout(b.Context(), slowMeasure)
	defer cancel()
	var mu sync.Mutex
	var clients sync.WaitGroup
	took := map[string][]time.Duration{}
	timed := func(op string, size int, request func()) {
		began := time.Now()
		request()
		mu.Lock()
		defer mu.Unlock()
		name := fmt.Sprintf("%s-%dKiB", op, size>>10)
		took[name] = append(took[name], time.Since(began))
	}
	for first, m := range via {
		clients.Go(func() {
			for i := 7 * first; waitUnlessDone(ctx, rand.N(2*slowPace)); i++ {
				v := stored[i%len(stored)]
				timed("put", v.size, func() { _, _ = l.put(m, v.bucket, v.size) }) // the ledger records failures
				timed("get", v.size, func() { _ = l.get(m, v) })
			}
		})
	}
	clients.Wait()
	p90 := map[string]time.Duration{}
	for name, all := range took {
		slices.Sort(all)
		p90[name] = all[len(all)*9/10].Round(10 * time.Microsecond)
	}
	return p90
}

// setAsideUnderOverload runs 16 unpaced clients through each node, and later slows all drives too. It
// returns the most parts that were set aside at one time.
func setAsideUnderOverload(b *testing.B, c *lan, l *ledger, stored []ledgerVersion) (most float64) {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(b.Context())
	defer cancel()
	for first, m := range slices.Repeat(c.all, 16) {
		clients.Go(func() {
			for i := first; ctx.Err() == nil; i++ {
				v := stored[i%len(stored)]
				_, _ = l.put(m, v.bucket, min(v.size, shardedSize)) // an overload may fail requests
				_ = l.get(m, v)
			}
		})
	}
	watch := func() {
		for began := time.Now(); time.Since(began) < slowOverload && waitUnlessDone(ctx, time.Second); {
			aside, err := nodeMetric(c.all[0].node, "objstore_cluster_slow")
			c.must(err)
			most = max(most, aside)
		}
	}
	watch()
	for _, m := range c.all {
		defer c.slowDrive(m.Data[0])()
	}
	watch()
	return most
}
