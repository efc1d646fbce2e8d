package host

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"objstore/internal/ident"
)

// leaseLoad numbers its writes, and looks for the last acknowledged one on every host that claims to hold the lease.
type leaseLoad struct {
	*cluster
	restarting   sync.RWMutex // guards each testHost's Host
	acknowledged atomic.Uint64
	leasedReads  atomic.Uint64
}

func (l *leaseLoad) each(f func(h *Host)) {
	for _, h := range l.hosts {
		l.restarting.RLock()
		current := h.Host
		l.restarting.RUnlock()
		f(current)
	}
}

func (l *leaseLoad) write(ctx context.Context, h *Host, value uint64) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := h.Propose(ctx, l.group, command(opSet, value, 0, value, "counter")); err == nil {
		l.acknowledged.Store(value)
	}
}

func (l *leaseLoad) read(ctx context.Context, h *Host) {
	floor := l.acknowledged.Load()
	if _, ok := h.LeasedIndex(l.group); !ok {
		ctx, cancel := context.WithTimeout(ctx, 10*time.Millisecond)
		defer cancel()
		_, _ = h.ReadIndex(ctx, l.group) // only for the lease that it may give
		return
	}
	var found bool
	err := h.View(l.group, func(r Reader) (err error) {
		_, found, err = r.Get(requestKey(floor))
		return err
	})
	if err == nil && floor > 0 && !found {
		l.tb.Errorf("a leased read on node %d misses the acknowledged write %d", h.cfg.Node, floor)
	}
	l.leasedReads.Add(1)
}

// awaitProgress waits for a later write, and for leased reads after it.
func (l *leaseLoad) awaitProgress(after string) {
	l.tb.Helper()
	written := l.acknowledged.Load()
	l.until("writes after "+after, func() bool { return l.acknowledged.Load() > written+1 })
	reads := l.leasedReads.Load()
	l.until("leased reads after "+after, func() bool { return l.leasedReads.Load() > reads+3 })
}

// start runs the clients until the test ends.
func (l *leaseLoad) start() {
	ctx, cancel := context.WithCancel(context.Background())
	var clients sync.WaitGroup
	l.tb.Cleanup(func() {
		cancel()
		clients.Wait()
	})
	var value uint64
	write := func(h *Host) {
		value++
		l.write(ctx, h, value)
	}
	read := func(h *Host) { l.read(ctx, h) }
	for _, client := range []func(*Host){write, read} {
		clients.Go(func() {
			pace := time.NewTicker(time.Millisecond)
			defer pace.Stop()
			for ctx.Err() == nil {
				l.each(client)
				<-pace.C
			}
		})
	}
}

func TestLeasedReadsMissNoWriteWhileLeadersFail(t *testing.T) {
	if testing.Short() {
		t.Skip("it waits for several elections")
	}
	c := newCluster(t, 5, func(n ident.Node, cfg *Config) {
		cfg.LeaderLease = true
		cfg.leaseClock = func() time.Duration { return percentOf(bootClock(), 90+10*int(n%3)) }
	})
	c.bootstrap(1, 2, 3, 4, 5)
	l := &leaseLoad{cluster: c}
	l.start()
	l.awaitProgress("the start")

	// A frozen loop learns nothing, while its readers run on.
	thaw := make(chan struct{})
	frozen := c.leader()
	release := sync.OnceFunc(func() { close(thaw) })
	defer release()
	if err := frozen.Host.in.control(func() { <-thaw }); err != nil {
		t.Fatal(err)
	}
	l.awaitProgress("freezing the leader")
	release()

	cut := c.leader()
	cut.down.Store(true)
	l.awaitProgress("cutting the leader off")
	cut.down.Store(false)

	restarted := c.leader().cfg.Node
	c.close(restarted)
	if _, ok := c.hosts[restarted].LeasedIndex(c.group); ok {
		t.Error("a closed host holds a lease")
	}
	l.reopen(restarted)
	l.awaitProgress("restarting the leader")

	for what, replace := range map[string]func(*testHost) error{
		"a transfer": func(h *testHost) error {
			members := h.Status()[0].Members
			to := members[0]
			if to.Node == h.cfg.Node {
				to = members[1]
			}
			return h.TransferLeadership(c.ctx(), c.group, to.Replica)
		},
		"the leader's removal": func(h *testHost) error { return h.Remove(c.ctx(), c.group, replicaOf(h.cfg.Node)) },
	} {
		old := c.leader()
		c.until(what, func() bool {
			_ = replace(old) // only the outcome counts
			return c.leader() != old
		})
		l.awaitProgress(what)
	}
}

func (l *leaseLoad) reopen(n ident.Node) {
	l.restarting.Lock()
	defer l.restarting.Unlock()
	l.open(n)
}
