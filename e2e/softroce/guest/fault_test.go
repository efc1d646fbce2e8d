package guest

import (
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"objstore/internal/test/testwait"
)

const (
	holdLimit   = 5 * time.Minute  // for puts to be acknowledged while a fault lasts
	holdAcks    = 3                // puts that must be
	probeSize   = 2 * mib          // the smallest whose shards go by RDMA
	steadyFor   = 10 * time.Second // without change, before what the devices hold is what they should hold
	fewWorkers  = 3
	manyWorkers = 8
)

// fault is one row: what is done to the cluster during load, and how it is undone.
type fault struct {
	name    string
	sizes   []int64
	workers int
	hold    time.Duration // at least; it lasts until holdAcks puts were acknowledged
	down    []int         // nodes that clients do not speak to meanwhile
	begin   func(*testing.T, *cluster) error
	end     func(*testing.T, *cluster) error
	// falls says that shards must have gone by TCP meanwhile, for a reason that was counted.
	falls bool
	// fewerRegions is the number of memory regions that the nodes no longer register after this fault.
	fewerRegions int
}

// link is the interface whose packets are lost or late. A rehearsal without RDMA takes the other one, for faults that
// leave TCP alive.
func link() string {
	if rdma() {
		return "eth0"
	}
	return "eth1"
}

func nothing(*testing.T, *cluster) error { return nil }

// on runs a shell line on machines.
func on(machines, line string) func(*testing.T, *cluster) error {
	return func(_ *testing.T, c *cluster) error {
		return all(c.machines, func(m *machine) error {
			if !strings.Contains(machines, m.name) {
				return nil
			}
			_, err := m.shell(line)
			return err
		})
	}
}

func send(i int, sig syscall.Signal) func(*testing.T, *cluster) error {
	return func(_ *testing.T, c *cluster) error { return c.nodes[i].signal(sig) }
}

// end ends a node with a signal and waits until it is gone.
func end(i int, sig syscall.Signal) func(*testing.T, *cluster) error {
	return func(_ *testing.T, c *cluster) error { return c.nodes[i].end(sig) }
}

// start starts a node again, behind a command, and waits until it is ready.
func start(i int, prefix string) func(*testing.T, *cluster) error {
	return func(t *testing.T, c *cluster) error {
		if err := c.start(c.nodes[i], prefix); err != nil {
			return err
		}
		c.waitReady(t, c.nodes[i])
		return nil
	}
}

func both(f, g func(*testing.T, *cluster) error) func(*testing.T, *cluster) error {
	return func(t *testing.T, c *cluster) error {
		if err := f(t, c); err != nil {
			return err
		}
		return g(t, c)
	}
}

// withoutLock runs a node that may lock no more memory than this, even as root.
func withoutLock(bytes int64) string {
	return fmt.Sprintf("prlimit --memlock=%d:%d setpriv --bounding-set -ipc_lock", bytes, bytes)
}

// holdsLimit checks that a node runs under that limit and has pinned its shard buffers and staging memory.
func holdsLimit(i int, bytes int64) func(*testing.T, *cluster) error {
	return func(_ *testing.T, c *cluster) error {
		n := c.nodes[i]
		text, err := n.at.shell(fmt.Sprintf("cat /proc/%d/status /proc/%d/limits", n.pid, n.pid))
		if err != nil {
			return err
		}
		l, err := parseLock(text)
		if err == nil && (l.may || l.limit != bytes || rdma() && (l.pinned < poolBytes+stagingBytes || l.pinned > bytes)) {
			err = fmt.Errorf("%s runs with %+v, expected a limit of %d bytes that counts, and %d or more pinned", n.name, l, bytes, poolBytes+stagingBytes)
		}
		return err
	}
}

func netem(machines, what string) (begin, end func(*testing.T, *cluster) error) {
	return on(machines, "tc qdisc add dev "+link()+" root netem limit 20000 "+what), on(machines, "tc qdisc del dev "+link()+" root")
}

// faults is the table. Nodes 0 and 1 are on machine 1, 2 and 3 on machine 2.
func faults() []fault {
	large, small := []int64{3*mib + 1, 2 * mib, 9*mib + 1}, []int64{2 * mib, 3*mib + 3, 8 * mib}
	loss1, unloss1 := netem("12", "loss 1%")
	loss5, unloss5 := netem("2", "loss 5%")
	late, unlate := netem("2", "delay 50ms")
	return []fault{
		{name: "many puts at once", sizes: small, workers: manyWorkers, hold: 5 * time.Second, begin: nothing, end: nothing},
		{name: "loss of 1 percent", sizes: large, workers: fewWorkers, hold: 5 * time.Second, begin: loss1, end: unloss1},
		{name: "loss of 5 percent", sizes: small, workers: fewWorkers, hold: 5 * time.Second, begin: loss5, end: unloss5},
		{name: "delay of 50 ms", sizes: large, workers: fewWorkers, hold: 5 * time.Second, begin: late, end: unlate},
		{name: "link down and up", sizes: large, workers: fewWorkers, hold: 6 * time.Second, falls: true,
			begin: on("2", "ip link set eth0 down"), end: on("2", "ip link set eth0 up")},
		{name: "address removed and added again", sizes: large, workers: fewWorkers, hold: 6 * time.Second, falls: true,
			begin: on("2", "ip addr del "+rdmaAddr("2")+"/24 dev eth0"), end: on("2", "ip addr add "+rdmaAddr("2")+"/24 dev eth0")},
		{name: "MTU lowered and raised", sizes: large, workers: fewWorkers, hold: 6 * time.Second,
			begin: on("2", "ip link set eth0 mtu 1500"), end: on("2", "ip link set eth0 mtu 4500")},
		{name: "one node stopped and continued", sizes: large, workers: fewWorkers, hold: 6 * time.Second, down: []int{3},
			begin: send(3, syscall.SIGSTOP), end: send(3, syscall.SIGCONT)},
		{name: "one node killed", sizes: large, workers: fewWorkers, hold: 3 * time.Second, down: []int{3},
			begin: end(3, syscall.SIGKILL), end: start(3, unlimitedCap)},
		{name: "one node restarted", sizes: large, workers: fewWorkers, down: []int{2},
			begin: both(end(2, syscall.SIGTERM), start(2, unlimitedCap)), end: nothing},
		// Under so low a memlock limit, S3 over RDMA does not register the shard buffers a second time.
		{name: "one node without the right to lock memory", sizes: large, workers: fewWorkers, down: []int{1}, fewerRegions: 1,
			begin: both(end(1, syscall.SIGTERM), both(start(1, withoutLock(enoughLock)), holdsLimit(1, enoughLock))), end: nothing},
	}
}

// enoughLock is memory that suffices for what a node registers and for little more, bytes. A device pins its queues, too.
const enoughLock = poolBytes + stagingBytes + 16*mib

// base is what the devices held before any fault, with all nodes connected.
type base struct {
	device
	c     *cluster
	cl    *client
	noise noise
	probe atomic.Uint64 // id of the last small put of a check
}

// newBase waits until every pair of nodes is connected.
func newBase(t *testing.T, c *cluster) *base {
	b := &base{c: c, cl: newClient(), noise: newNoise(2)}
	b.carries(t, c.nodes...)
	b.device = c.steady(t)
	return b
}

// steady waits until the devices hold as much as they did for a while: right after the nodes have found each other, queue pairs
// of connections that were made twice are still being ended.
func (c *cluster) steady(t *testing.T) device {
	t.Helper()
	last, since := c.devices(t), time.Now()
	testwait.AwaitWithin(t, settleLimit, "the devices to hold the same for a while", func() error {
		d := c.devices(t)
		if d.qps != last.qps || d.mrs != last.mrs {
			last, since = d, time.Now()
		}
		if held := time.Since(since); held < steadyFor {
			return fmt.Errorf("%d queue pairs and %d memory regions for %s, expected the same for %s", d.qps, d.mrs, held.Round(time.Second), steadyFor)
		}
		return nil
	})
	return last
}

// run does one row: load, fault, load goes on, end of the fault, everything as it was.
func (b *base) run(t *testing.T, f *fault) {
	c := b.c
	steps := newSteps()
	before := c.each(t)
	l := startLoad(c, b.cl, b.noise, f)
	testwait.AwaitWithin(t, holdLimit, "a put before the fault", func() error { return l.atLeast(1) })
	steps.done("before")
	begun, acks := time.Now(), l.acks()
	err := f.begin(t, c)
	if err == nil {
		err = testwait.Retry(holdLimit, func() error {
			if time.Since(begun) < f.hold {
				return fmt.Errorf("held %s of %s", time.Since(begun).Round(time.Second), f.hold)
			}
			return l.atLeast(acks + holdAcks)
		})
	}
	held := time.Since(begun)
	steps.done("fault")
	if eerr := f.end(t, c); eerr != nil {
		t.Fatalf("the fault could not be ended: %v (begun: %v)", eerr, err)
	}
	steps.done("its end")
	l.stop()
	steps.done("last requests")
	if err != nil {
		t.Errorf("during the fault: %v", err)
	}
	l.report(t)
	b.mrs -= f.fewerRegions
	b.settled(t)
	steps.done("settled")
	after := grown(before, c.each(t))
	t.Logf("held %s; put by rdma %d, by tcp %d; fallbacks %v", held.Round(time.Second), after.carried("rdma", "put"), after.carried("tcp", "put"), after.fallbacks())
	b.reasons(t, f, after)
	l.verify(t)
	steps.done("read again")
	t.Logf("time: %s", steps)
}

// steps is how long the parts of a row took.
type steps struct {
	at   time.Time
	text []string
}

func newSteps() *steps { return &steps{at: time.Now()} }

// done says that a part has ended.
func (s *steps) done(what string) {
	now := time.Now()
	s.text = append(s.text, fmt.Sprintf("%s %.1f s", what, now.Sub(s.at).Seconds()))
	s.at = now
}

func (s *steps) String() string { return strings.Join(s.text, ", ") }

func (l *load) atLeast(n int) error {
	if got := l.acks(); got < n {
		return fmt.Errorf("%d puts were acknowledged, expected %d", got, n)
	}
	return nil
}

// reasons checks that no put went by TCP without a reason: all shards of the load are long enough for RDMA.
// A GET that resumes after a stall makes short reads, which need no reason.
func (b *base) reasons(t *testing.T, f *fault, after samples) {
	t.Helper()
	if !rdma() {
		return
	}
	byTCP, reasons := after.carried("tcp", "put"), after.fallbacks()
	if byTCP > 0 && len(reasons) == 0 {
		t.Errorf("%d bytes went by tcp and no reason was counted", byTCP)
	}
	if f.falls && (len(reasons) == 0 || after.carried("tcp", "put") == 0) {
		t.Error("no put fell back to tcp, which is not what this fault does")
	}
	for r := range reasons {
		if strings.Contains(r, `reason=""`) || strings.Contains(r, `reason="unknown"`) {
			t.Errorf("a fallback has the reason %s", r)
		}
	}
}

// settled waits until everything is as it was before the fault: all nodes ready, RDMA carries every large shard of every
// node again without anybody's help, and no queue pair, memory region or buffer is left.
func (b *base) settled(t *testing.T) {
	t.Helper()
	begun := time.Now()
	steps := newSteps()
	b.c.waitReady(t, b.c.nodes...)
	steps.done("ready")
	b.carries(t, b.c.nodes...)
	steps.done("carried")
	testwait.AwaitWithin(t, settleLimit, "buffers to be given back", func() error {
		now := b.c.total(t)
		if left := now.sum("objstore_shard_buffer_in_use_bytes"); left != 0 {
			return fmt.Errorf("%.0f bytes are handed out", left)
		}
		return leftOver(now)
	})
	steps.done("buffers given back")
	if rdma() {
		if rails := b.c.total(t).sum("objstore_rdma_info"); int(rails) != len(b.c.nodes) {
			t.Errorf("%.0f rails in the metrics, expected one of each node", rails)
		}
		testwait.AwaitWithin(t, settleLimit, "the devices to hold what they held", func() error {
			if d := b.c.devices(t); d.qps != b.qps || d.mrs != b.mrs {
				return fmt.Errorf("%d queue pairs and %d memory regions, expected %d and %d:\n%s", d.qps, d.mrs, b.qps, b.mrs, b.c.holders())
			}
			return nil
		})
	}
	steps.done("devices")
	t.Logf("settled within %s: %s", time.Since(begun).Round(100*time.Millisecond), steps)
}

// leftOver looks at what RDMA itself counts as being under way.
func leftOver(now samples) error {
	var errs []error
	for _, gauge := range []string{"objstore_rdma_inflight_bytes", "objstore_rdma_offered_bytes", "objstore_rdma_quarantined_bytes"} {
		if v := now.sum(gauge); v != 0 {
			errs = append(errs, fmt.Errorf("%s is %.0f", gauge, v))
		}
	}
	if most, limit := now.sum("objstore_rdma_inflight_most_bytes"), now.sum("objstore_rdma_inflight_limit_bytes"); most > limit {
		errs = append(errs, fmt.Errorf("%.0f bytes were in flight, expected at most %.0f", most, limit))
	}
	return errors.Join(errs...)
}

// carries waits until a large put through each node sends all three of its remote shards by the transport that is meant.
func (b *base) carries(t *testing.T, nodes ...*node) {
	t.Helper()
	want, other := "rdma", "tcp"
	if !rdma() {
		want, other = other, want
	}
	err := all(nodes, func(n *node) error {
		err := testwait.Retry(settleLimit, func() error { return b.putBy(n, want, other) })
		if err != nil {
			err = fmt.Errorf("waiting %s for %s to put by %s: %w", settleLimit, n.name, want, err)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// putBy puts a large object through n, all of whose remote shards have to go by want. Nobody else puts through n meanwhile.
func (b *base) putBy(n *node, want, other string) error {
	id := b.probe.Add(1)
	before, err := n.metrics()
	if err != nil {
		return err
	}
	if err := b.cl.put(requestLimit, n, fmt.Sprintf("probe-%d", id), body{b.noise, id, probeSize}); err != nil {
		return err
	}
	now, err := n.metrics()
	if err != nil {
		return err
	}
	now = now.minus(before)
	if got := now.carried(want, "put"); got != 3*shardLen(probeSize) || now.carried(other, "put") != 0 {
		return fmt.Errorf("%d bytes by %s and %d by %s, expected %d and 0; fallbacks %v", got, want, now.carried(other, "put"), other, 3*shardLen(probeSize), now.fallbacks())
	}
	return nil
}
