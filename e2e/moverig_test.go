package e2e

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"objstore/admin"
	"objstore/internal/base/retry"
	"objstore/internal/test/must"
	"objstore/internal/test/patience"
	"objstore/internal/test/testcluster"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
)

// awaitRebalance returns the first answer of admin rebalance status that passes check.
func (c *cluster) awaitRebalance(t *testing.T, what string, check func(*admin.Rebalance) bool) *admin.Rebalance {
	t.Helper()
	var status *admin.Rebalance
	began := time.Now()
	testwait.AwaitWithin(t, time.Until(began.Add(patience.Limit)), what, func() error {
		status = new(admin.Rebalance)
		err := c.tryJSON(status, "admin", "rebalance", "status", "--dir", c.dir)
		if err == nil && !check(status) {
			err = fmt.Errorf("%+v", *status)
		}
		return err
	})
	t.Logf("%s after %s: %s", what, time.Since(began).Round(time.Second/10), status.Summary)
	return status
}

func isIdle(r *admin.Rebalance) bool { return r.State == admin.RebalanceIdle }

// inParallel calls f for each key of the stored objects, a few at a time.
func (s *stored) inParallel(f func(i int, key string) error) {
	s.t.Helper()
	var g errgroup.Group
	g.SetLimit(8)
	i := 0
	for key := range s.want {
		turn := i
		g.Go(func() error { return f(turn, key) })
		i++
	}
	must.Succeed(s.t, g.Wait())
}

// retrying repeats a PUT or GET that gets no answer or a 503. A body is encrypted if it is marked
// so. It may be called from any goroutine.
func (s *stored) retrying(via node, method, key string, body []byte) (rawAnswer, error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), patience.Limit)
	defer cancel()
	for {
		a, err := s.rc.do(ctx, via.S3, method, s.bucket, key, "", body, encryptionFor(body)...)
		if err == nil && a.status != http.StatusOK {
			err = fmt.Errorf("%s %s through %s: status %d: %s", method, key, via.Name, a.status, tail(a.body, 400))
		}
		if err == nil && method == http.MethodGet {
			return a, a.checkEncryption()
		}
		if err == nil || (a.status > http.StatusOK && a.status != http.StatusServiceUnavailable) || !retry.Pause(ctx, 100*time.Millisecond) {
			return a, err
		}
	}
}

// fill stores count small objects that have shards, and a few large ones. Half of each are encrypted.
func (s *stored) fill(count int, via []node) {
	s.t.Helper()
	for i := range count {
		key, size := fmt.Sprint("fill-", i), 16<<10
		if i < 4 {
			size = 4 << 20
		}
		s.want[key] = rawBody(marked(key, i%2 == 0), size)
	}
	s.inParallel(func(i int, key string) error {
		_, err := s.retrying(via[i%len(via)], http.MethodPut, key, s.want[key])
		return err
	})
}

// readAll compares every object.
func (s *stored) readAll(via []node) {
	s.t.Helper()
	s.inParallel(func(i int, key string) error {
		a, err := s.retrying(via[i%len(via)], http.MethodGet, key, nil)
		if err == nil && !bytes.Equal(a.body, s.want[key]) {
			err = fmt.Errorf("%s differs", key)
		}
		return err
	})
}

// verifyAll reads every shard from its drive. Each object must have n good ones, on different nodes other than without.
func (s *stored) verifyAll(via node, n int, without ...string) {
	s.t.Helper()
	client, err := admin.NewClient([]string{via.Admin}, s.c.AccessKey, s.c.SecretKey, s.c.Region)
	must.Succeed(s.t, err)
	s.inParallel(func(_ int, key string) error {
		var report admin.ObjectReport
		err := testcluster.Poll(s.t.Context(), patience.Limit, "every drive to report on "+key, func() (err error) {
			report, err = client.Object(s.t.Context(), s.bucket, key)
			for _, shard := range report.Shards {
				if shard.State == admin.ShardUnknown && !slices.Contains(without, shard.Node) {
					return fmt.Errorf("%+v", shard)
				}
			}
			return err
		})
		nodes := map[string]bool{}
		for _, shard := range report.Shards {
			if shard.State == "ok" && !slices.Contains(without, shard.Node) {
				nodes[shard.Node] = true
			}
		}
		if err == nil && len(nodes) != n {
			err = fmt.Errorf("%s has good shards on %d nodes, want %d: %+v", key, len(nodes), n, report.Shards)
		}
		return err
	})
}

// keepWriting stores and reads back new objects until the returned function is called, which adds them to s.
func (s *stored) keepWriting(via []node) (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	written := map[string][]byte{}
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; retry.Pause(ctx, 50*time.Millisecond); i++ {
			key := fmt.Sprint("load-", i)
			body := rawBody(marked(key, i%2 == 0), 16<<10+i%5*100_000)
			a, err := s.retrying(via[i%len(via)], http.MethodPut, key, body)
			if err == nil {
				written[key] = body
				a, err = s.retrying(via[(i+1)%len(via)], http.MethodGet, key, nil)
			}
			if ctx.Err() == nil && (err != nil || !bytes.Equal(a.body, body)) {
				s.t.Errorf("%s was not stored and read back: %v", key, err)
				return
			}
		}
	})
	s.t.Cleanup(wg.Wait)
	return func() {
		cancel()
		wg.Wait()
		for key, body := range written {
			s.want[key] = body
		}
		s.t.Logf("%d objects were written meanwhile", len(written))
	}
}

// startHistory runs one client through each node on a new bucket, until check is called. That waits
// for a history with every kind of outcome, and checks it for linearizability.
func (c *cluster) startHistory(t *testing.T, via []node, bucket string, seed uint64, backoff time.Duration) (check func()) {
	rc := newRawClient(c, linearTimeout)
	rec := &linearRecorder{bucket: bucket, began: time.Now(), count: map[string]int{}}
	makeRawBucket(t, rc, via[0].S3, rec.bucket)
	var endpoints []string
	for _, n := range via {
		endpoints = append(endpoints, n.S3)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for id := range endpoints {
		client := &linearClient{id: id, rnd: rand.New(rand.NewPCG(seed, uint64(id))), rc: rc, rec: rec, endpoints: endpoints,
			backoff: backoff, problem: t.Errorf}
		clients.Go(func() { client.run(ctx) })
	}
	stop := func() {
		cancel()
		clients.Wait()
		rc.close()
	}
	t.Cleanup(stop)
	return func() {
		rec.awaitEveryOutcome(t)
		stop()
		checkLinear(t, c, rec)
	}
}

// recordHistory is startHistory with a check that also deletes the history's keys.
func (c *cluster) recordHistory(t *testing.T, via []node) (check func()) {
	checkHistory := c.startHistory(t, via, linearBucket, testrand.Seed(t), 0)
	return func() {
		checkHistory()
		rc := newRawClient(c, linearTimeout)
		defer rc.close()
		for k := range linearKeys {
			rc.settled(t, via[0].S3, http.MethodDelete, linearBucket, linearKey(k), nil)
		}
	}
}

// awaitEveryOutcome waits until the running clients have made a history that proves something.
func (r *linearRecorder) awaitEveryOutcome(t *testing.T) {
	t.Helper()
	testwait.Await(t, "a history with every outcome", func() error {
		if missing := r.lacks(); len(missing) > 0 {
			return fmt.Errorf("it has no %q", missing)
		}
		return nil
	})
}

// awaitExactShards waits until the drives hold this many shards, so that none is missing or has leaked.
func (c *cluster) awaitExactShards(t *testing.T, want int) *admin.Info {
	t.Helper()
	return c.awaitInfo(t, fmt.Sprint("exactly ", want, " shards"), func(info *admin.Info) bool {
		var have uint64
		for _, d := range info.Drives {
			have += d.Shards
		}
		return have == uint64(want) && info.Health.Status == admin.HealthHealthy
	})
}

func nodeNamed(info *admin.Info, name string) admin.NodeInfo {
	if i := slices.IndexFunc(info.Nodes, func(n admin.NodeInfo) bool { return n.Name == name }); i >= 0 {
		return info.Nodes[i]
	}
	return admin.NodeInfo{}
}

// shardsOn counts the shards on a node's drives.
func shardsOn(info *admin.Info, name string) (shards uint64) {
	for _, d := range info.Drives {
		if d.Node == nodeNamed(info, name).ID {
			shards += d.Shards
		}
	}
	return shards
}
