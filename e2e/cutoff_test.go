package e2e

import (
	"bytes"
	"context"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/testcluster"
)

// leaderOfGroup0 returns the machine that leads group 0, once it leads a metadata group too.
func (c *lan) leaderOfGroup0() *machine {
	c.tb.Helper()
	var leader *machine
	c.awaitStatus(c.all[0], "a node that leads group 0 and another", func(info *admin.Info) bool {
		for _, m := range c.all {
			id := nodeNamed(info, m.Name).ID
			leads := func(config bool) bool {
				return slices.ContainsFunc(info.Groups, func(g admin.GroupInfo) bool { return g.Leader == id && (g.ID == 0) == config })
			}
			if leads(true) && leads(false) {
				leader = m
			}
		}
		return leader != nil
	})
	return leader
}

// busyClients writes and reads back through each node in each bucket, with a client for each pair, until
// stop is called. Some request is thus always about to reach every leader.
func (l *ledger) busyClients(via []*machine, pause time.Duration, sizes ...int) (stop func()) {
	ctx, cancel := context.WithCancel(l.tb.Context())
	var clients sync.WaitGroup
	for _, m := range via {
		for first, bucket := range l.buckets {
			clients.Go(func() {
				for i := first; retry.Pause(ctx, rand.N(2*pause)); i++ {
					if v, err := l.put(m, bucket, sizes[i%len(sizes)]); err == nil {
						_ = l.get(m, v) // recorded
					}
				}
			})
		}
	}
	stop = func() {
		cancel()
		clients.Wait()
	}
	l.tb.Cleanup(stop)
	return stop
}

// Each group has replicas on three of the five nodes, so some gateways have none. How soon the
// requests follow is tested in metadata/router, and measured by the benchmark below.
func TestWaitingRequestsFollowTheNewLeaderWhenANodeIsCutOff(t *testing.T) {
	testcluster.Soak(t)
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	c := startLAN(t, lanOptions{nodes: 5, env: []string{"OBJ_META_GROUPS=5", "OBJ_RETRY_DEADLINE=25s"}})
	l := c.newLedger(5)
	l.awaitServing(c.all...)
	victim := c.leaderOfGroup0()
	others := c.running(victim)

	began := time.Now()
	stored := l.countVersions(others[0])
	acknowledged := len(l.acknowledged())
	stop := l.busyClients(others, 500*time.Millisecond, inlineSize, shardedSize)
	c.partition(victim)
	c.must(l.round(others...))
	for _, m := range others { // a command to group 0
		c.must(unlessOK(l.rc.do(t.Context(), m.S3, http.MethodPut, "new-"+m.Name, "", "", nil)))
	}
	stop()
	c.must(errors.Join(l.failures(began)...))

	if have, want := l.countVersions(others[0])-stored, len(l.acknowledged())-acknowledged; have != want {
		t.Errorf("%d new versions after %d writes: each must be applied once", have, want)
	}
	c.heal()
	l.verify(c.all...)
}

// countVersions returns the number of versions in all buckets.
func (l *ledger) countVersions(via *machine) (n int) {
	l.tb.Helper()
	for _, bucket := range l.buckets {
		a, err := l.rc.do(l.tb.Context(), via.S3, http.MethodGet, bucket, "", "versions=", nil)
		if err = unlessOK(a, err); err != nil || bytes.Contains(a.body, []byte("<IsTruncated>true")) {
			l.tb.Fatalf("the versions of %s are not on one page: %v", bucket, err)
		}
		n += bytes.Count(a.body, []byte("<Version>"))
	}
	return n
}

// longest returns the duration of the slowest request that began at or after a time.
func (l *ledger) longest(t time.Time) (d time.Duration) {
	for _, a := range l.since(t) {
		d = max(d, a.ended.Sub(a.began))
	}
	return d.Round(time.Millisecond)
}

// BenchmarkStallAfterANodeIsCutOff drops all packets of one of five nodes under load, once in each
// iteration. It reports the longest request through the other nodes, and its ratio to the election timeout.
func BenchmarkStallAfterANodeIsCutOff(b *testing.B) {
	if !testcluster.Isolate(b) {
		return
	}
	const (
		election = 1500 * time.Millisecond // the default
		outage   = 12 * time.Second        // longer than every timeout on the path
	)
	c := startLAN(b, lanOptions{nodes: 5, env: []string{"OBJ_META_GROUPS=16", "OBJ_META_ELECTION_TIMEOUT=" + election.String()}})
	l := c.newLedger(16)
	var longest time.Duration
	for i := 0; b.Loop(); i++ {
		l.awaitServing(c.all...)
		victim := c.all[i%len(c.all)] // n1 leads group 0 at first
		others, began := c.running(victim), time.Now()
		stopSmall := l.busyClients(others, time.Second, inlineSize, shardedSize)
		large := &ledger{tb: b, rc: l.rc, buckets: l.buckets[i%len(l.buckets):][:1]}
		stopLarge := large.busyClients(others, 2*time.Second, 9<<20)
		retry.Pause(b.Context(), 2*time.Second)
		c.partition(victim)
		retry.Pause(b.Context(), outage)
		stopSmall()
		stopLarge()
		c.must(errors.Join(slices.Concat(l.failures(began), large.failures(began))...))
		ofSmall, ofLarge := l.longest(began), large.longest(began)
		b.Logf("%s cut off: the longest small request took %s, the longest large one %s", victim.Name, ofSmall, ofLarge)
		longest = max(longest, ofSmall, ofLarge)
		c.heal()
		c.awaitHealthy()
	}
	l.verify(c.all...)
	followed, err := c.metric(`objstore_cluster_events_total{event="leader_followed"}`)
	c.must(err)
	b.ReportMetric(followed, "calls-followed")
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(longest.Seconds(), "longest-s")
	b.ReportMetric(float64(longest)/float64(election), "election-timeouts")
}
