package s3rdma

import (
	"bytes"
	"errors"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"objstore/client"
	"objstore/internal/base/machine"
	"objstore/internal/edge/sigv4"
	"objstore/internal/verbs"
	"objstore/internal/verbs/double"
	"objstore/s3/rdma"
)

// placementRig is a cluster at 2+2 with one large object.
type placementRig struct {
	*orderingRig
	holder  int // a node with a data shard
	gateway int // a node without one
}

// noHedge keeps a slow machine's gateway from taking placements over.
const noHedge = "OBJ_HEDGE_AFTER=10s"

// needPlacementMemory skips a test of the default setting if its nodes would place nothing.
func needPlacementMemory(t *testing.T) {
	t.Helper()
	if limit := machine.MemlockBytes(); limit < 2<<30 {
		t.Skipf("a memlock limit of %d bytes may leave no memory for direct placement", limit)
	}
}

func newPlacementRig(c *cluster) *placementRig {
	r := newOrderingRig(c)
	data, gateway := r.roles(r.key)
	return &placementRig{r, data[0], gateway}
}

// rawGet reads the object as a client that never revokes a key.
func (r *placementRig) rawGet(token string, headers ...string) answer {
	r.t.Helper()
	a, err := r.raw(r.t.Context(), r.gateway, clientAddr, "GET", "/bucket/"+r.key, "",
		sigv4.UnsignedPayload, append(headers, "x-amz-rdma-token", token)...)
	r.check(err)
	return a
}

func promise() []string { return []string{strings.ToLower(rdma.HeaderDirectPlacement), "revocable"} }

// get reads the object with the Go client, and returns how many bytes storage nodes placed.
func (r *placementRig) get(cl *client.Client, b *client.Buffer) int {
	r.t.Helper()
	clear(b.Bytes())
	res, err := cl.Get(r.t.Context(), "bucket", r.key, b, 0, 0)
	r.check(servedAsAsked(cl, res, err))
	holds(r.t, "the object", b, r.body)
	return int(res.Placed)
}

func (r *placementRig) awaitPlacement(cl *client.Client, b *client.Buffer) {
	r.t.Helper()
	r.poll("storage nodes to place the whole object", func() error {
		if placed := r.get(cl, b); placed != len(r.body) {
			return errorf("they placed %d bytes", placed)
		}
		return nil
	})
}

// freezeAtDoorbell repeats a read until the holder has stopped before one of its writes.
func (r *placementRig) freezeAtDoorbell(read func()) {
	r.t.Helper()
	process := r.nodes[r.holder].Process
	r.t.Cleanup(func() { process.Signal(syscall.SIGCONT) })
	r.nodeFaults(r.holder, "freeze write 0 1")
	r.poll("the holder to freeze", func() error {
		read()
		var info unix.Siginfo
		err := unix.Waitid(unix.P_PID, process.PID(), &info, unix.WSTOPPED|unix.WNOHANG, nil)
		if err == nil && info.Signo == 0 {
			return errors.New("it is running")
		}
		return err
	})
}

// thaw resumes the holder, and returns the write before which it had stopped.
func (r *placementRig) thaw() (late double.Access) {
	r.t.Helper()
	r.writes()
	process := r.nodes[r.holder].Process
	process.Signal(syscall.SIGCONT)
	r.poll("the late write", func() error {
		all, err := double.Accesses(r.fabric)
		r.check(err)
		i := slices.IndexFunc(all[r.seen:], func(a double.Access) bool { return a.By == process.PID() })
		if i < 0 {
			return errors.New("the holder has sent nothing")
		}
		late = all[r.seen+i]
		return nil
	})
	r.rested(r.holder)
	return late
}

func TestAFrozenStorageNodeCannotChangeAReusedBuffer(t *testing.T) {
	needPlacementMemory(t)
	r := newPlacementRig(start(t, 4, noHedge))
	r.faults("samekey any 0 -1")
	n, cl := len(r.body), r.goClient(r.gateway, client.TransportDC)
	whole := r.buffer(cl, 2*n)
	b, err := whole.Slice(0, n)
	r.check(err)
	neighbour, err := whole.Slice(n, n)
	r.check(err)
	reused := bytes.Repeat([]byte{0x5a}, n)
	r.awaitPlacement(cl, b)

	// The first request takes the buffer's lasting key. That must be the one that meets the frozen
	// node, because the key of a concurrent request ends with it even without a revocation.
	startNeighbour := sync.OnceValue(func() func() error { return r.holdGet(cl, neighbour) })
	var finishNeighbour func() error
	r.freezeAtDoorbell(func() {
		clear(b.Bytes())
		finish := r.holdGet(cl, b)
		finishNeighbour = startNeighbour()
		r.check(finish())
		holds(t, "the read", b, r.body)
	})
	token := r.token(r.registered(cl.Register(b.Bytes())), 0, n) // it gets the revoked key
	copy(b.Bytes(), reused)
	late := r.thaw()
	if !bytes.Equal(b.Bytes(), reused) {
		t.Fatal("the resumed node changed the reused buffer")
	}
	again, err := rdma.ParseToken(token)
	if err != nil || late.RKey != again.RKey || late.Status != int(verbs.StatusRemoteAccess) {
		t.Errorf("%+v, %v: expected a refused write with the key %d", late, err, again.RKey)
	}
	r.check(finishNeighbour())
	holds(t, "the concurrent read", neighbour, r.body)
	r.awaitPlacement(cl, b)
	r.expectNoAlarm()

	// The control: a client that breaks its promise.
	var writes []string // a slow holder may freeze only after the read that it was asked for
	r.freezeAtDoorbell(func() {
		a := r.rawGet(token, promise()...)
		if a.status != 200 {
			t.Fatal(a)
		}
		writes = append(writes, a.header.Get(rdma.HeaderWrites))
	})
	if !slices.Contains(writes, rdma.WritesOpen) {
		t.Fatalf("no response admitted an open write: %q", writes)
	}
	holds(t, "the control", b, r.body)
	copy(b.Bytes(), reused)
	r.thaw()
	if bytes.Equal(b.Bytes(), reused) {
		t.Error("the late write changed nothing even without a revocation")
	}
}

// holdGet starts a read, and holds it between making its token and sending it.
func (r *placementRig) holdGet(cl *client.Client, b *client.Buffer) (finish func() error) {
	held := make(chan struct{})
	release := make(chan struct{})
	done := make(chan error, 1)
	hold := sync.OnceFunc(func() {
		close(held)
		<-release
	})
	ctx := httptrace.WithClientTrace(r.t.Context(), &httptrace.ClientTrace{GetConn: func(string) { hold() }})
	go func() {
		res, err := cl.Get(ctx, "bucket", r.key, b, 0, 0)
		done <- servedAsAsked(cl, res, err)
	}()
	select {
	case <-held:
	case err := <-done:
		r.t.Fatalf("the read was not held: %v", err)
	}
	finish = sync.OnceValue(func() error {
		close(release)
		return <-done
	})
	r.t.Cleanup(func() { _ = finish() }) // after a failure
	return finish
}

func (r *placementRig) expectNoAlarm() {
	r.t.Helper()
	for i, n := range r.nodes {
		for _, series := range []string{"failures_total", "port_silent", "port_broken_paths"} {
			if v := r.metric(i, "objstore_s3_rdma_"+series); v != 0 {
				r.t.Errorf("node %d: %s is %v", i, series, v)
			}
		}
		if strings.Contains(n.said(), "direct placement failed") {
			r.t.Errorf("node %d logged a failure:\n%s", i, n.said())
		}
	}
}
