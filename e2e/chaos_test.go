package e2e

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"objstore/admin"
	"objstore/internal/test/testcluster"
)

const (
	chaosSettle  = 10 * time.Second // for the nodes to notice a fault, and for the clients to meet it
	chaosBackoff = 3 * time.Second  // of a client after a write of unknown outcome
	chaosCISeed  = 1                // CI always runs the same faults; the soak tries others
)

// episode is a set of faults that begin and end together.
type episode struct {
	c   *lan
	rnd *rand.Rand

	names   []string
	undo    []func()
	cutOff  []*machine // need not serve requests
	useless []*machine // store nothing; includes cutOff
}

// pick returns some different running machines.
func (e *episode) pick(count int) []*machine {
	all := e.c.running()
	e.rnd.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:count]
}

func (e *episode) describe(format string, args ...any) {
	e.names = append(e.names, fmt.Sprintf(format, args...))
}

func (e *episode) loseDrive(m *machine) {
	if !slices.Contains(e.useless, m) {
		e.useless = append(e.useless, m)
	}
}

func (e *episode) loseNode(m *machine) {
	e.cutOff = append(e.cutOff, m)
	e.loseDrive(m)
}

// chaosFaults returns one function for each kind of fault.
func chaosFaults() []func(*episode) {
	return []func(*episode){
		func(e *episode) {
			side := e.pick(1 + e.rnd.IntN(2))
			e.c.partition(side...)
			for _, m := range side {
				e.describe("%s is in a minority partition", m.Name)
				e.loseNode(m)
			}
		},
		func(e *episode) {
			ends := e.pick(2)
			e.c.cutLink(ends[0], ends[1])
			e.describe("the link between %s and %s is cut", ends[0].Name, ends[1].Name)
		},
		func(e *episode) {
			ends, size := e.pick(2), e.rnd.IntN(2)*1000
			e.c.block(ends[0], ends[1], testcluster.Cut{LargerThan: size})
			e.describe("packets of more than %d bytes from %s to %s are dropped", size, ends[0].Name, ends[1].Name)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			for _, other := range e.c.all {
				if other != m {
					e.c.block(other, m, testcluster.Cut{})
				}
			}
			e.describe("%s receives nothing", m.Name)
			e.loseNode(m)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			e.c.closePort(m, internodePort)
			e.describe("the internode port of %s is closed", m.Name)
			e.loseNode(m)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			e.c.closePort(m, gossipPort)
			e.describe("the gossip port of %s is closed", m.Name)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			e.undo = append(e.undo, e.c.fillDrive(m.Data[0]))
			e.describe("the drive of %s is full", m.Name)
			e.loseDrive(m)
		},
		func(e *episode) {
			m := e.pick(1)[0]
			m.crash()
			if e.rnd.IntN(2) == 0 {
				e.c.boot(m)
				e.describe("%s is killed and restarted", m.Name)
				return
			}
			e.undo = append(e.undo, func() { e.c.boot(m) })
			e.describe("%s is killed", m.Name)
			e.loseNode(m)
		},
	}
}

// Faults of the network, of drives and of processes come two at a time, in a seeded order. Whatever
// they are, histories are linearizable, no acknowledged version is lost, and no node says HEALTHY
// while requests keep failing. As long as they cost only one node, all others serve every request.
func TestMixedFaultsLoseNothingAndStatusTellsTheTruth(t *testing.T) {
	t.Parallel()
	if !testcluster.Isolate(t) {
		return
	}
	rounds, chosen := testcluster.SoakSize(1, 10), uint64(chaosCISeed)
	if rounds > 1 {
		chosen = seed(t)
	}
	rnd := rand.New(rand.NewPCG(chosen, 0))
	c := startLAN(t, lanOptions{nodes: 5, driveBytes: testcluster.SoakSize[int64](384<<20, 1<<30), env: []string{testcluster.MasterKey(t)}})
	l := c.newLedger(4)
	l.encrypt(c.all[0], l.buckets[0], "AES256")
	l.encrypt(c.all[0], l.buckets[1], "aws:kms")
	for range rounds { // each has every kind of fault once
		faults := chaosFaults()
		rnd.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		for pair := range slices.Chunk(faults, 2) {
			runEpisode(t, &episode{c: c, rnd: rnd}, l, pair)
			if t.Failed() {
				return
			}
		}
	}
	c.awaitHealthy()
	l.verify(c.all...)
	c.must(c.servers.Stop())
	c.expectNoSecretOnDrives(t)
}

func runEpisode(t *testing.T, e *episode, l *ledger, faults []func(*episode)) {
	c := e.c
	checkHistory, stopLoad := startHistory(t, c, e.rnd.Uint64()), l.load(c.all...)
	for _, fault := range faults {
		fault(e)
	}
	t.Logf("%s: %s", time.Now().Format(time.TimeOnly), strings.Join(e.names, "; "))
	waitUnlessDone(t.Context(), chaosSettle)
	checkStatusAgainstRequests(t, c, l)
	if len(e.useless) <= 1 {
		l.awaitServing(c.running(e.cutOff...)...)
	}
	c.heal()
	for _, undo := range e.undo {
		undo()
	}
	l.awaitServing(c.all...)
	stopLoad()
	checkHistory()
	// Until its shards are repaired, an object may not survive the next faults.
	c.awaitStatus(c.all[0], "a healthy cluster", func(info *admin.Info) bool { return info.Health.Status == admin.HealthHealthy })
}

// checkStatusAgainstRequests fails if a node says HEALTHY between two rounds of requests that fail.
func checkStatusAgainstRequests(t *testing.T, c *lan, l *ledger) {
	before := l.round(c.all...)
	if before == nil {
		t.Log("all requests succeed")
		return
	}
	nodes := c.running()
	verdicts := make([]admin.HealthStatus, len(nodes))
	var asked sync.WaitGroup
	for i, m := range nodes {
		asked.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), ledgerTimeout)
			defer cancel()
			verdicts[i] = "no answer"
			if info, err := c.info(ctx, m); err == nil {
				verdicts[i] = info.Health.Status
			}
		})
	}
	asked.Wait()
	t.Logf("requests fail, and the running nodes say %q", verdicts)
	if i := slices.Index(verdicts, admin.HealthHealthy); i >= 0 {
		if after := l.round(c.all...); after != nil {
			t.Errorf("%s says HEALTHY while requests keep failing:\n%v\n%v", nodes[i].Name, before, after)
		}
	}
}

// startHistory runs one client through each node on a new bucket, until check is called. That waits
// for a history with every kind of outcome, and checks it for linearizability.
func startHistory(t *testing.T, c *lan, seed uint64) (check func()) {
	rc := newRawClient(c.cluster, linearTimeout)
	rec := &linearRecorder{bucket: fmt.Sprintf("linear-%x", seed), began: time.Now(), count: map[string]int{}}
	makeRawBucket(t, rc, c.all[0].S3, rec.bucket)
	var endpoints []string
	for _, m := range c.all {
		endpoints = append(endpoints, m.S3)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var clients sync.WaitGroup
	for id := range endpoints {
		client := &linearClient{id: id, rnd: rand.New(rand.NewPCG(seed, uint64(id))), rc: rc, rec: rec, endpoints: endpoints,
			backoff: chaosBackoff, problem: t.Errorf}
		clients.Go(func() { client.run(ctx) })
	}
	stop := func() { cancel(); clients.Wait(); rc.close() }
	t.Cleanup(stop)
	return func() {
		rec.awaitEveryOutcome(t)
		stop()
		checkLinear(t, c.cluster, rec)
	}
}
