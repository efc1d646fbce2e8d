package s3client

import (
	"bytes"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"objstore/client"
	"objstore/internal/test/testrand"
	"objstore/internal/test/testwait"
	"objstore/s3/rdma"
	"objstore/shard/dc"
)

const (
	sweepLimit  = 10 * time.Second // between looks at idle connections, and more
	answerLimit = time.Minute      // a transfer is stopped at 8 s; the rest is for an emulated machine that others keep from its processor
	overHTTP    = 11 * time.Second // how long a client that was declined a connection asks for none
	tries       = 5                // of what has to happen while something else does, or within the seconds that a node gives a transfer
	// slow lets 1 MiB pass in 0.26 s, so that there is a middle of a transfer to hit.
	slow   = "tc qdisc add dev eth0 root netem rate 32mbit limit 100000"
	normal = "tc qdisc del dev eth0 root"
)

const (
	putBytes = `objstore_s3_rdma_bytes_total{direction="put"}`
	getBytes = `objstore_s3_rdma_bytes_total{direction="get"}`
)

// moved waits until more than before has been moved.
func (n *node) moved(t *testing.T, series string, before float64) {
	t.Helper()
	testwait.AwaitWithin(t, moveLimit, "a part of the body", func() error {
		if n.metric(t, series) <= before {
			return errors.New("nothing has moved")
		}
		return nil
	})
}

// inTime makes a request again that ran out of the seconds that a node gives a transfer, or was declined for want of time: what
// fails sooner, or brings wrong bytes, is wrong.
func inTime(t *testing.T, ask func() (client.Result, error)) (client.Result, error) {
	t.Helper()
	for try := 1; ; try++ {
		began := time.Now()
		res, err := ask()
		if err == nil && res.RDMA || err != nil && time.Since(began) < dc.PostWindow || try == tries {
			return res, err
		}
		t.Logf("try %d: %+v, %v", try, res, err)
		if err == nil {
			<-time.After(overHTTP)
		}
	}
}

// clientKilled kills a client while the node reads its memory.
func (n *node) clientKilled(t *testing.T) {
	local(t, slow)
	defer local(t, normal)
	// The node may first see the failed transfer, or first the hang-up, which counts as s3_error.
	failures := func() float64 {
		const puts = `objstore_s3_rdma_requests_total{op="PutObject",outcome=`
		return n.metric(t, puts+`"failed"`) + n.metric(t, puts+`"s3_error"`)
	}
	var before, failed float64
	var killed time.Time
	for try := 1; ; try++ {
		before, failed = n.metric(t, putBytes), failures()
		cmd, log := n.startVictim(t, "PUT")
		n.moved(t, putBytes, before)
		_ = cmd.Process.Kill() // it may have ended, which its log says
		killed = time.Now()
		cmd.Wait()
		if log.Len() == 0 {
			break
		}
		if try == tries {
			t.Fatalf("it was not killed in the middle: %s", log)
		}
	}
	n.quiet(t, answerLimit)
	testwait.AwaitWithin(t, answerLimit, "one more unsuccessful PUT", func() error {
		if now := failures(); now != failed+1 {
			return fmt.Errorf("there are %v after %v", now, failed)
		}
		return nil
	})
	t.Logf("given up %v after the kill, with %v bytes read", time.Since(killed).Round(time.Millisecond), n.metric(t, putBytes)-before)
	n.absent(t, "dead")
}

// clientStopped stops a client while the node writes to its memory: adapters go on without it.
func (n *node) clientStopped(t *testing.T) {
	n.put(t, "ones", bytes.Repeat([]byte{1}, getSize))
	shell(t, slow)
	defer shell(t, normal)
	for try := 1; ; try++ {
		before, failed := n.metric(t, getBytes), n.metric(t, `objstore_s3_rdma_requests_total{op="GetObject",outcome="failed"`)
		cmd, log := n.startVictim(t, "GET")
		n.moved(t, getBytes, before)
		if err := cmd.Process.Signal(syscall.SIGSTOP); err != nil {
			t.Fatal(err)
		}
		n.quiet(t, answerLimit)
		if err := cmd.Process.Signal(syscall.SIGCONT); err != nil {
			t.Fatal(err)
		}
		err := cmd.Wait()
		if err == nil {
			return
		}
		late := n.metric(t, `objstore_s3_rdma_requests_total{op="GetObject",outcome="failed"`) > failed // the node's time was up
		if !late || try == tries {
			t.Fatalf("it went on with %v: %s", err, log)
		}
		t.Logf("try %d: %v: %s", try, err, log)
	}
}

// left is a connection that nobody uses.
type left struct {
	n     *node
	token string
	since time.Time
}

func (n *node) leave(t *testing.T) *left {
	c := n.client(t, false)
	b := buffer(t, c, 4096)
	return &left{n, token(t, connect(t, c), b, 4096), time.Now()}
}

// check finds the connection gone when it has been idle for long enough; that it is not ended before is tested elsewhere.
func (l *left) check(t *testing.T) {
	old := rdma.ConnectionIdle + sweepLimit
	testwait.AwaitWithin(t, old+answerLimit, "the connection to grow old", func() error {
		if age := time.Since(l.since); age < old {
			return fmt.Errorf("it is %v old", age)
		}
		return nil
	})
	a := l.n.raw(t, clientAddr(), nodeAddr, http.MethodPut, "/bucket/late", l.token)
	if a.status != 501 || a.reply != "501" || !strings.Contains(string(a.body), "<Reason>connection</Reason>") {
		t.Errorf("its token: %v, expected a decline", a)
	}
	l.n.absent(t, "late")
}

// portDown takes the node's port down under a connection and up again.
func (n *node) portDown(t *testing.T) {
	c := n.client(t, false)
	b := buffer(t, c, 1<<20)
	put := func() (client.Result, error) {
		return c.Put(testwait.Context(t, moveLimit), "bucket", "port", b, 1<<20)
	}
	if res, err := inTime(t, put); err != nil || !res.RDMA {
		t.Fatalf("before: %+v, %v", res, err)
	}
	shell(t, "ip link set eth0 down")
	n.is(t, answerLimit, "objstore_s3_rdma_connections", 0)
	shell(t, "ip link set eth0 up")
	n.is(t, moveLimit, "objstore_s3_rdma_port_up", 1)
	testwait.AwaitWithin(t, moveLimit, "RDMA to be used again", func() error {
		res, err := put()
		if err == nil && !res.RDMA {
			err = errors.New("it went over HTTP")
		}
		return err
	})
}

// getAndKill kills the node while it writes body to b, and reports whether all of it was there before.
func (n *node) getAndKill(t *testing.T, c *client.Client, b *client.Buffer, body []byte) (done bool) {
	shell(t, slow)
	before := n.metric(t, getBytes)
	result := make(chan error, 1)
	go func() {
		_, err := c.Get(t.Context(), "bucket", "killed", b, 0, 0)
		result <- err
	}()
	n.moved(t, getBytes, before)
	began := time.Now()
	n.kill(t)
	shell(t, normal)
	select {
	case err := <-result:
		t.Logf("after %v: %v", time.Since(began).Round(time.Millisecond), err)
		if err == nil && !bytes.Equal(b.Bytes(), body) {
			t.Fatal("a GET succeeded that brought other bytes")
		}
		return err == nil
	case <-time.After(answerLimit):
		t.Fatal("the client hangs")
	}
	return false
}

// nodeKilled kills the node while it writes to a client's memory, and starts it again.
func (n *node) nodeKilled(t *testing.T) {
	body := testrand.Bytes(putSize, testrand.Seed(t))
	for i, v := range body {
		body[i] = v | 1 // no byte is zero
	}
	n.put(t, "killed", body)
	c := n.client(t, false)
	b := buffer(t, c, putSize)
	for try := 1; n.getAndKill(t, c, b, body); try++ {
		if try == tries {
			t.Fatal("every GET had succeeded before its node was killed")
		}
		*n = *startNode(t)
	}
	clear(b.Bytes())
	*n = *startNode(t)
	if !bytes.Equal(b.Bytes(), make([]byte, putSize)) {
		t.Error("something was written after the request had ended")
	}
	res, err := inTime(t, func() (client.Result, error) {
		return c.Get(testwait.Context(t, moveLimit), "bucket", "killed", b, 0, 0)
	})
	if err != nil || !res.RDMA || !bytes.Equal(b.Bytes(), body) {
		t.Errorf("GET from the node that was started again: %+v, %v", res, err)
	}
}
