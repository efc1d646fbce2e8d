package s3rdma

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"objstore/internal/test/testwait"
	"objstore/internal/verbs/double"
	"objstore/shard/dc"
)

// answeredBy is when a client has to have its answer: known ones give up after ten seconds.
const answeredBy = 9 * time.Second

// nodeFaults sets the faults of one node's adapter; the others have none.
func (c *cluster) nodeFaults(i int, lines ...string) {
	c.t.Helper()
	if err := double.SetFaultsOf(c.fabric, c.nodes[i].faults(), lines...); err != nil {
		c.t.Fatal(err)
	}
}

// freeze stops a process and waits for that. Its threads run on until one of them is scheduled to take the signal.
func (c *cluster) freeze(p *os.Process) {
	c.t.Helper()
	if err := p.Signal(syscall.SIGSTOP); err != nil {
		c.t.Fatal(err)
	}
	var info unix.Siginfo
	var err error = unix.EINTR
	for errors.Is(err, unix.EINTR) {
		err = unix.Waitid(unix.P_PID, p.Pid, &info, unix.WSTOPPED, nil)
	}
	if err != nil {
		c.t.Fatal(err)
	}
}

// got is the answer to a GET that ran beside something else.
type got struct {
	answer
	err error
}

func (c *placedCluster) begin(gateway int, key string, size int) <-chan got {
	done := make(chan got, 1)
	go func() {
		a, err := c.getVia(context.Background(), gateway, key, c.b, int64(size), 0, 0)
		done <- got{a, err}
	}()
	return done
}

// whole expects an answer in time that brought everything.
func (c *placedCluster) whole(t *testing.T, g got, body []byte) {
	t.Helper()
	if g.err != nil || g.status != 200 || g.reply != "200" || g.bytes() != len(body) {
		t.Fatalf("%v, %v, expected 200", g.answer, g.err)
	}
	g.took.Within(t, answeredBy, "the answer")
	holds(t, "the body", c.b, body)
}

// inTime makes a request again that ran out of the time that a node gives it: where a busy machine is too slow for any answer,
// nothing was shown.
func inTime(t *testing.T, ask func() got) got {
	t.Helper()
	const tries = 5
	for try := 1; ; try++ {
		g := ask()
		if g.err != nil || g.status < 500 || g.took.Wall < dc.PostWindow || try == tries {
			return g
		}
		t.Logf("try %d took too long: %v", try, g.answer)
	}
}

// leased returns a request that is under way, with an initiator of node i in use. One that had ended before that was seen is made
// again.
func (c *cluster) leased(i int, begin func() <-chan got) (done <-chan got) {
	c.t.Helper()
	c.poll("an initiator in use", func() error {
		if done == nil {
			done = begin()
		}
		// The pauses of poll can be as long as the second after which the gateway takes over.
		var free float64
		testwait.Poll(c.t.Context(), time.Second, testwait.Fast, func() bool {
			free = c.metric(i, "objstore_s3_rdma_initiators_free")
			return free < 64 || len(done) > 0
		})
		select {
		case g := <-done:
			done = nil
			return errorf("the request ended before it was seen: %v, %v", g.answer, g.err)
		default:
		}
		if free == 64 {
			return errorf("no initiator is in use")
		}
		return nil
	})
	return done
}

// rested waits until a node has all its initiators.
func (c *cluster) rested(nodes ...int) {
	c.t.Helper()
	c.poll("free initiators", func() error {
		for _, i := range nodes {
			if free := c.metric(i, "objstore_s3_rdma_initiators_free"); free != 64 {
				return errorf("node %d has %v of 64", i, free)
			}
		}
		return nil
	})
}

// awaitIdle waits until a node has ended all its S3 requests.
func (c *cluster) awaitIdle(i int) {
	c.t.Helper()
	c.poll("an idle node", func() error {
		if requests := c.metric(i, "objstore_s3_requests_in_flight"); requests > 0 {
			return errorf("node %d serves %v requests", i, requests)
		}
		return nil
	})
}

// reused fills memory as a client's next request would, and expects nobody else to write there for a while.
func (c *placedCluster) reused(n int, delay time.Duration) {
	c.t.Helper()
	b := c.b.Bytes()[:n]
	for i := range b {
		b[i] = 0x5a
	}
	changed := func() bool { return len(bytes.Trim(b, "\x5a")) > 0 }
	if testwait.Poll(context.Background(), delay, 50*time.Millisecond, changed) {
		c.t.Fatal("memory changed after the answer")
	}
}

// abandoned expects that nobody writes for a request that has lost its client or its gateway. The nodes' adapters delay its
// writes. On a busy machine the loss may come so late that the gateway has taken over, or that the delay is running out.
// Then only what is written after the orders' budget counts. The gateway must have ended the request, or died. What it wrote
// until then does not count either: it sends the body itself while it avoids the nodes after an earlier, slow request.
func (c *placedCluster) abandoned(t *testing.T, gateway int, took time.Duration, n int) {
	t.Helper()
	const soon, quiet = 500 * time.Millisecond, 2500 * time.Millisecond // the gateway takes over after a second
	if took > soon {
		t.Logf("the request was abandoned only after %s", took)
		time.Sleep(quiet)
		c.moved.next()
	}
	c.reused(n, quiet)
	if by, total := c.moved.next(); total > by[gateway] {
		t.Errorf("nodes wrote %v for an abandoned request", by)
	}
}

func (c *cluster) notPlaced(i int, reason string) float64 {
	return c.metric(i, `objstore_s3_rdma_direct_not_placed_total{reason="`+reason+`"}`)
}

// damage flips a byte of a shard's first block on its drive.
func (c *cluster) damage(s placedShard) {
	c.t.Helper()
	f, err := os.OpenFile(s.Path, os.O_RDWR, 0)
	if err != nil {
		c.t.Fatal(err)
	}
	defer f.Close()
	const header = 4096
	var b [1]byte
	if _, err := f.ReadAt(b[:], s.Offset+header+100); err != nil {
		c.t.Fatal(err)
	}
	b[0] ^= 0xff
	if _, err := f.WriteAt(b[:], s.Offset+header+100); err != nil {
		c.t.Fatal(err)
	}
}

// getWhileStopped returns the answer to a GET for which the gateway has sent the stopped victim an order.
// The victim runs again by then.
func (c *placedCluster) getWhileStopped(t *testing.T, gateway, victim int, key string, body []byte) got {
	t.Helper()
	p := c.nodes[victim].Process.Cmd.Process
	for declined := 0; ; declined++ {
		c.healthy(t, gateway, key, body, 0, int64(len(body)))
		unanswered := c.notPlaced(gateway, "silent")
		c.freeze(p)
		g := <-c.begin(gateway, key, len(body))
		p.Signal(syscall.SIGCONT)
		// After an election, the gateway either declines or serves the body without sending the stopped node an order.
		refused := g.status == 503 && g.reply == "501" && g.count == ""
		bypassed := g.status == 200 && c.notPlaced(gateway, "silent") == unanswered
		if !refused && !bypassed || declined == 4 {
			return g
		}
		if bypassed {
			c.whole(t, g, body)
		}
		t.Logf("it led the object's metadata group, whose election took too long: %v", g.answer)
	}
}

func (c *placedCluster) takeOver(t *testing.T, r *rand.ChaCha8) {
	rng := rand.New(r)
	const n = 3<<20 + 12345
	body := random(r, n)
	c.put("there", body)
	data, gateway := c.roles("there")
	victim := data[rng.IntN(len(data))]
	key, others, asked := c.without(victim, body)
	t.Logf("data shards at nodes %v, asked node %d, victim %d (from 0)", data, gateway, victim)

	t.Run("its adapter fails", func(t *testing.T) {
		c.poll("a GET during which no node stalls", func() error {
			c.healthy(t, gateway, "there", body, 0, n)
			before, silent := c.notPlaced(gateway, "other"), c.notPlaced(gateway, "silent")
			c.whole(t, inTime(t, func() got {
				c.moved.next()
				c.nodeFaults(victim, "error write 11 1")
				defer c.nodeFaults(victim)
				return <-c.begin(gateway, "there", n)
			}), body)
			if c.notPlaced(gateway, "silent") != silent {
				return errorf("a node did not answer in time")
			}
			if by, _ := c.moved.next(); by[gateway] == 0 || c.notPlaced(gateway, "other") == before {
				t.Errorf("nodes wrote %v: nothing was taken over", by)
			}
			return nil
		})
	})
	t.Run("its adapter loses a completion", func(t *testing.T) {
		c.healthy(t, gateway, "there", body, 0, n)
		before := c.notPlaced(gateway, "silent")
		g := inTime(t, func() got {
			c.nodeFaults(victim, "drop read 0 1") // only the closing READ is signaled
			defer c.nodeFaults(victim)
			return <-c.begin(gateway, "there", n)
		})
		c.whole(t, g, body)
		if c.notPlaced(gateway, "silent") == before {
			t.Error("the node's silence was not counted")
		}
	})
	t.Run("its adapter is slow, and the client uses its memory again", func(t *testing.T) {
		c.healthy(t, gateway, "there", body, 0, n)
		// Past the gateway's patience, within the order's budget; and what the adapter has under way lands even after it has
		// been told to stop.
		c.nodeFaults(victim, "delay write 1700 -1", "linger write 500 -1")
		g := inTime(t, func() got { return <-c.begin(gateway, "there", n) })
		c.whole(t, g, body)
		c.reused(n, 1500*time.Millisecond)
		c.nodeFaults(victim)
	})
	t.Run("it was stopped before it read its orders, and goes on after the answer", func(t *testing.T) {
		// The gateway resets the connection of a silent node, which may then close it without reading the order.
		// That is harmless, but shows nothing about an order that is read too late.
		const late = `objstore_s3_rdma_direct_served_not_placed_total{reason="late"}`
		const rounds = 5
		before := c.metric(victim, late)
		for round := 0; c.metric(victim, late) == before; round++ {
			if round == rounds {
				t.Fatalf("in %d rounds, the node found no order too old", rounds)
			}
			c.whole(t, c.getWhileStopped(t, gateway, victim, "there", body), body)
			c.reused(n, 1500*time.Millisecond)
		}
	})
	t.Run("it is stopped in the middle", func(t *testing.T) {
		c.healthy(t, gateway, "there", body, 0, n)
		c.rested(victim)
		p := c.nodes[victim].Process.Cmd.Process
		g := inTime(t, func() got {
			c.nodeFaults(victim, "delay write 1500 -1")
			done := c.leased(victim, func() <-chan got { return c.begin(gateway, "there", n) })
			p.Signal(syscall.SIGSTOP)
			g := <-done
			c.nodeFaults(victim)
			p.Signal(syscall.SIGCONT)
			return g
		})
		if g.err != nil || g.status != 200 {
			t.Fatalf("%v, %v, expected 200", g.answer, g.err)
		}
		g.took.Within(t, answeredBy, "the answer")
		holds(t, "the body", c.b, body)
	})
	t.Run("the client hangs up", func(t *testing.T) {
		c.healthy(t, gateway, "there", body, 0, n)
		for _, i := range data {
			c.nodeFaults(i, "delay write 1900 -1")
			defer c.nodeFaults(i)
		}
		var began time.Time
		var took time.Duration
		c.poll("a request that is cancelled before the gateway sends any of it", func() error {
			c.rested(data...)
			ctx, cancel := context.WithCancel(context.Background())
			done := c.leased(victim, func() <-chan got {
				c.moved.next()
				began = time.Now()
				done := make(chan got, 1)
				go func() {
					a, err := c.getVia(ctx, gateway, "there", c.b, n, 0, 0)
					done <- got{a, err}
				}()
				return done
			})
			cancel()
			if g := <-done; g.err == nil {
				return errorf("an answer came: %v", g.answer)
			}
			took = time.Since(began)
			c.awaitIdle(gateway)
			if by := c.moved.peek(); by[gateway] > 0 {
				return errorf("nodes wrote %v, the gateway being %d", by, gateway)
			}
			return nil
		})
		c.abandoned(t, gateway, took, n)
	})
	t.Run("a block on its drive is wrong", func(t *testing.T) {
		c.put("damaged", body)
		holders, asked := c.roles("damaged")
		c.healthy(t, asked, "damaged", body, 0, n)
		var bad placedShard
		for _, s := range c.shards("damaged") {
			if s.Index < 2 && c.named(s.Node) == holders[0] {
				bad = s
			}
		}
		c.damage(bad)
		g := inTime(t, func() got {
			c.moved.next()
			return <-c.begin(asked, "damaged", n)
		})
		c.whole(t, g, body)
		by, _ := c.moved.next()
		const firstRun = 1 << 20 // of the shard; it has the wrong block
		if most := uint64(bad.Length) - firstRun; by[holders[0]] > most || by[asked] == 0 {
			t.Errorf("nodes wrote %v: the one with the wrong block may have written %d at most, the one that was asked has to have written some", by, most)
		}
		if c.notPlaced(asked, "shard") == 0 {
			t.Error("it was not counted")
		}
	})
	t.Run("it is killed in the middle", func(t *testing.T) {
		c.healthy(t, gateway, "there", body, 0, n)
		c.rested(victim)
		c.nodeFaults(victim, "delay write 1500 -1")
		done := c.leased(victim, func() <-chan got { return c.begin(gateway, "there", n) })
		c.nodes[victim].Kill()
		c.whole(t, <-done, body)
		c.reused(n, time.Second)
		c.poll("a GET, known to be dead or not", func() error {
			g := <-c.begin(gateway, "there", n)
			if g.err != nil || g.status != 200 {
				return errorf("%v, %v", g.answer, g.err) // its metadata groups elect
			}
			c.whole(t, g, body)
			return nil
		})
	})
	t.Run("the node that was asked is killed", func(t *testing.T) {
		c.healthy(t, asked, key, body, 0, n)
		c.rested(others...)
		for _, i := range others {
			c.nodeFaults(i, "delay write 1900 -1")
		}
		var began time.Time
		done := c.leased(others[0], func() <-chan got {
			c.moved.next()
			began = time.Now()
			return c.begin(asked, key, n)
		})
		c.nodes[asked].Kill()
		if g := <-done; g.err == nil {
			t.Logf("the gateway took over and answered before it was killed: %v", g.answer)
		}
		c.abandoned(t, asked, time.Since(began), n)
	})
}

// without puts an object whose data shards are not at victim, and names a node besides that holds none.
func (c *placedCluster) without(victim int, body []byte) (key string, data []int, asked int) {
	c.t.Helper()
	for i := range 40 {
		key = fmt.Sprintf("spare%d", i)
		c.put(key, body)
		data, _ = c.roles(key)
		if slices.Contains(data, victim) || len(data) != 2 {
			continue
		}
		for asked = range c.nodes {
			if asked != victim && !slices.Contains(data, asked) {
				return key, data, asked
			}
		}
	}
	c.t.Fatal("every object has a data shard there")
	return "", nil, 0
}
