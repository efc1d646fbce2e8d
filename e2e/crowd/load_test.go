package crowd

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"sync"
	"testing"
	"time"
)

// pace describes a client's speed. It moves leadBytes at full speed, is slow for a time, and then
// finishes at full speed. A 64 MiB download would otherwise take 35 minutes at 32 KiB/s.
type pace struct {
	leadBytes      int
	bytesPerSecond int // while it is slow; 0 is a pause
	slowFor        time.Duration
	quits          bool // it hangs up instead of finishing
}

var errQuit = errors.New("the client hung up")

// load is a number of clients that run at once.
//
// On a busy machine, the first client could be done before the last has begun, and the node would
// never see the whole load. So no client returns to full speed until all have arrived at their slow
// phase, and the bystander has then completed a round of requests.
type load struct {
	arrivals sync.WaitGroup
	released chan struct{}
}

// client is one client of a load. One goroutine uses it.
type client struct {
	pace
	number int
	load   *load
	arrive func() // idempotent

	moved      int
	slowSince  time.Time
	fast, quit bool
}

// awaitOthers returns when all clients have called it or ended.
func (c *client) awaitOthers() {
	c.arrive()
	c.load.arrivals.Wait()
}

// throttle returns r at the client's pace. A nil client has full speed.
func (c *client) throttle(r io.Reader) io.Reader {
	if c == nil {
		return r
	}
	return &throttled{c, r}
}

type throttled struct {
	*client
	source io.Reader
}

func (r *throttled) Read(p []byte) (int, error) {
	if r.moved < r.leadBytes {
		p = p[:min(len(p), r.leadBytes-r.moved)]
	} else if !r.fast {
		r.wait()
	}
	if r.quit = r.fast && r.quits; r.quit {
		return 0, errQuit
	}
	n, err := r.source.Read(p[:min(len(p), pieceBytes)])
	r.moved += n
	return n, err
}

// wait returns when the next bytes are due. The schedule is absolute, so a client that was held up
// catches up, and its average rate does not depend on the machine.
func (c *client) wait() {
	if c.slowSince.IsZero() {
		c.slowSince = time.Now()
		c.arrive()
	}
	due := c.slowFor
	if c.bytesPerSecond > 0 {
		due = time.Duration(c.moved-c.leadBytes) * time.Second / time.Duration(c.bytesPerSecond)
	}
	time.Sleep(time.Until(c.slowSince.Add(due)))
	if c.bytesPerSecond == 0 {
		<-c.load.released
	}
	select {
	case <-c.load.released:
		c.fast = time.Since(c.slowSince) >= c.slowFor
	default:
	}
}

// start runs count clients. The returned function waits for them, and reports their failures.
func (l *load) start(t *testing.T, count int, p pace, run func(*client) error) (wait func()) {
	var clients sync.WaitGroup
	errs, began := make([]error, count), time.Now()
	l.arrivals.Add(count)
	for i := range count {
		c := &client{pace: p, number: i, load: l, arrive: sync.OnceFunc(l.arrivals.Done)}
		clients.Go(func() {
			defer c.arrive()
			errs[i] = run(c)
		})
	}
	return func() {
		t.Helper()
		clients.Wait()
		t.Logf("%d clients ended after %.1f s", count, time.Since(began).Seconds())
		for _, line := range summarize(errs) {
			t.Error(line)
		}
	}
}

// runLoad runs count clients beside the bystander, and checks the gateway's memory meanwhile.
func (c *cluster) runLoad(t *testing.T, count int, p pace, run func(*client) error) {
	t.Helper()
	defer c.watchMemory(t)()
	other := c.startBystander()
	defer other.stop(t)
	l, began := &load{released: make(chan struct{})}, time.Now()
	wait := l.start(t, count, p, run)
	l.arrivals.Wait()
	t.Logf("all clients had begun after %.1f s", time.Since(began).Seconds())
	other.awaitRound()
	close(l.released)
	wait()
}

// summarize returns one line for each group of errors that differ only in long numbers.
func summarize(errs []error) (lines []string) {
	numbers, groups := regexp.MustCompile(`\d{4,}`), map[string][]error{}
	for _, err := range errs {
		if err != nil {
			kind := numbers.ReplaceAllString(err.Error(), "")
			groups[kind] = append(groups[kind], err)
		}
	}
	for _, kind := range slices.Sorted(maps.Keys(groups)) {
		group := groups[kind]
		lines = append(lines, fmt.Sprintf("%d of %d failed like this: %v", len(group), len(errs), group[0]))
	}
	return lines
}
