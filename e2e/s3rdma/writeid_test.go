package s3rdma

import (
	"bytes"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"objstore/client"
	"objstore/internal/edge/sigv4"
)

// The sizes of the writes in this file, in bytes.
const (
	deletion    = -1
	inlineSize  = 8 << 10
	shardedSize = inlineSize + 1
)

func TestARepeatedWriteTakesEffectOnce(t *testing.T) {
	c := start(t, 4)
	c.versionedBucket()
	c.checkLostResponses()
	c.checkStrippedHeaders()
	c.checkResumedNode()
}

func (c *cluster) versionedBucket() {
	c.bucket(c.client(0, nil), "bucket")
	enable := []byte("<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
	a, err := c.rawBody(c.t.Context(), 0, clientAddr, "PUT", "/bucket", "versioning=", sigv4.UnsignedPayload, enable)
	if err != nil || a.status != 200 {
		c.t.Fatal(a, err)
	}
	c.awaitWrites()
}

// awaitWrites waits until every node can store shards that it has read by RDMA.
func (c *cluster) awaitWrites() {
	for i := range c.nodes {
		cl := c.client(i, nil)
		write := c.writer(cl, "ready", shardedSize)
		c.poll("a write", func() error {
			res, err := write()
			return servedAsAsked(cl, res, err)
		})
	}
}

func writtenBody(size int) []byte { return bytes.Repeat([]byte("w"), size) }

// writer returns a function that stores size bytes, or deletes the key.
func (c *cluster) writer(cl *client.Client, key string, size int) func() (client.Result, error) {
	ctx := c.t.Context()
	if size == deletion {
		return func() (client.Result, error) { return client.Result{}, cl.Delete(ctx, "bucket", key) }
	}
	b := c.registered(cl.Register(writtenBody(size)))
	return func() (client.Result, error) { return cl.Put(ctx, "bucket", key, b, size) }
}

// expectVersions counts delete markers too. No other key may begin with this one.
func (c *cluster) expectVersions(key string, want int) {
	c.t.Helper()
	a, err := c.raw(c.t.Context(), 0, clientAddr, "GET", "/bucket", "prefix="+key+"&versions=", sigv4.EmptyPayload)
	c.check(err)
	if got := strings.Count(string(a.body), "<VersionId>"); got != want {
		c.t.Errorf("%s has %d versions, expected %d: %v", key, got, want, a)
	}
}

// expectOneOutcome checks that the client and the holder of another attempt got the same version,
// and that it has the written bytes.
func (c *cluster) expectOneOutcome(key string, size int, res client.Result, other answer) {
	c.t.Helper()
	if size == deletion {
		return
	}
	if other.etag != res.ETag || other.header.Get("X-Amz-Version-Id") != res.VersionID {
		c.t.Errorf("%s: one attempt gave %+v, and another %v", key, res, other.header)
	}
	a, err := c.raw(c.t.Context(), 0, clientAddr, "GET", "/bucket/"+key, "versionId="+res.VersionID, sigv4.EmptyPayload)
	if err != nil || a.etag != res.ETag || !bytes.Equal(a.body, writtenBody(size)) {
		c.t.Errorf("%s: the version reads as %v, %v", key, a, err)
	}
}

// losingRelay lets the last node finish the first write, and passes its response to the test.
func (c *cluster) losingRelay() (relay *writeRelay, lost func() answer) {
	answers := make(chan answer, 1)
	relay = &writeRelay{first: c.nodes[len(c.nodes)-1], hold: func(x *exchange) {
		a, err := x.finish()
		if err != nil || a.status/100 != 2 {
			c.t.Errorf("the first attempt: %v, %v", a, err)
		}
		answers <- a
	}}
	return relay, func() answer {
		if len(answers) == 0 {
			c.t.Fatal("no response was lost")
		}
		return <-answers
	}
}

// checkLostResponses lets the first attempt win. Each is the first request of its client.
func (c *cluster) checkLostResponses() {
	for _, transport := range []client.Transport{client.TransportDC, client.TransportRC, client.TransportAny} {
		for _, size := range []int{deletion, inlineSize, shardedSize} {
			key := fmt.Sprint("lost.", transport, ".", size)
			relay, lost := c.losingRelay()
			if transport == client.TransportRC {
				relay.first = c.nodes[0] // it has the connection
			}
			res, err := c.writer(c.clientBehind(relay, transport, false), key, size)()
			c.check(err)
			if res.RDMA != (size > inlineSize && transport != client.TransportAny) || relay.writes.Load() != 2 {
				c.t.Errorf("%s: %+v after %d requests", key, res, relay.writes.Load())
			}
			c.expectOneOutcome(key, size, res, lost())
			c.expectVersions(key, 1)
		}
	}
}

func (c *cluster) checkStrippedHeaders() {
	for _, header := range []string{writeIDHeader, "x-amz-objstore-write-deadline", featuresHeader} {
		_, err := c.writer(c.clientBehind(&writeRelay{strip: header}, client.TransportDC, false), header, shardedSize)()
		if err != nil {
			c.t.Errorf("without %s: %v", header, err)
		}
		c.expectVersions(header, 1)
	}
}

// heldWrite is a write whose first attempt is with a node that hangs.
type heldWrite struct {
	key    string
	size   int
	withID bool
	first  *exchange
	result client.Result
}

// checkResumedNode lets the retry win. The controls lack an ID, and must undo the later write. The
// bodies go over HTTP, because a client revokes the memory of an RDMA request that it gives up.
func (c *cluster) checkResumedNode() {
	t, victim := c.t, c.nodes[len(c.nodes)-1]
	var (
		writes  []*heldWrite
		clients errgroup.Group
	)
	frozen := make(chan struct{})
	for _, withID := range []bool{true, false} {
		for _, size := range []int{deletion, inlineSize, shardedSize} {
			w := &heldWrite{key: fmt.Sprint("held.", withID, ".", size), size: size, withID: withID}
			held := make(chan *exchange, 2)
			relay := &writeRelay{first: victim, hold: func(x *exchange) {
				held <- x
				select {
				case <-frozen:
				case <-t.Context().Done():
				}
			}}
			if !withID {
				relay.strip = featuresHeader
			}
			write := c.writer(c.clientBehind(relay, client.TransportAny, !withID), w.key, size)
			clients.Go(func() (err error) {
				w.result, err = write()
				held <- nil
				return err
			})
			if w.first = <-held; w.first == nil {
				t.Fatalf("%s did not reach the node", w.key)
			}
			writes = append(writes, w)
		}
	}
	defer victim.Process.Signal(syscall.SIGCONT)
	victim.Process.Signal(syscall.SIGSTOP)
	c.poll("the node to stop", func() error {
		return unix.Waitid(unix.P_PID, victim.Process.PID(), &unix.Siginfo{}, unix.WSTOPPED, nil)
	})
	for _, w := range writes {
		c.check(w.first.sendRest())
	}
	without := c.writer(c.client(0, nil), "ready", shardedSize)
	c.poll("the other nodes to take writes", func() error {
		_, err := without()
		return err
	})
	close(frozen)
	c.check(clients.Wait())
	for _, w := range writes {
		c.put(w.key, []byte("later"))
	}
	victim.Process.Signal(syscall.SIGCONT)
	for _, w := range writes {
		c.checkLateAttempt(w)
	}
}

func (c *cluster) checkLateAttempt(w *heldWrite) {
	// Only the state machine can recognize a duplicate, so this response proves that the node has
	// proposed its commit.
	late, err := w.first.finish()
	if err != nil || late.status/100 != 2 || (late.header.Get(repeatedHeader) == "true") != w.withID {
		c.t.Fatalf("%s: the resumed node answered %v, %v, %v", w.key, late, late.header, err)
	}
	if status, body := c.get(0, w.key); (string(body) == "later") != w.withID {
		c.t.Errorf("%s reads as %d %.20q", w.key, status, body)
	}
	if !w.withID {
		c.expectVersions(w.key, 3)
		return
	}
	c.expectVersions(w.key, 2)
	c.expectOneOutcome(w.key, w.size, w.result, late)
}
