package tcp

import (
	"bytes"
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"objstore/shard"
	"objstore/shard/shardtest"
)

// writeCounter counts the writes on a connection.
type writeCounter struct {
	net.Conn
	writes atomic.Int64
}

func (c *writeCounter) Write(p []byte) (int, error) {
	c.writes.Add(1)
	return c.Conn.Write(p)
}

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A shard of maxOffers MiB is written and read back. The pulls wait until every offer has arrived.
func TestOffersThatArriveTogetherAreAnsweredInOneWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx := t.Context()
		mover := shardtest.NewMemory()
		pool := shard.NewPool(16 << 20)
		offers := shard.NewPool(16 << 20)
		defer pool.Close()
		defer offers.Close()
		server, err := NewServer(shardtest.NewMem(3), pool, ServerConfig{Mover: mover, Offers: offers})
		noError(t, err)
		a, b := net.Pipe()
		near, far := &writeCounter{Conn: a}, &writeCounter{Conn: b}
		l := newLink(near)
		var served sync.WaitGroup
		served.Go(func() { server.serve(ctx, newLink(far), 1, nil) })
		defer served.Wait()
		defer l.close()
		mover.SetFault(func(_ context.Context, pull bool, _ uint64, _ []byte) error {
			if pull {
				<-time.After(time.Millisecond) // fake time advances only when every goroutine is blocked
			}
			return nil
		})

		buf, err := offers.Get(ctx, maxOffers*maxData)
		noError(t, err)
		defer buf.Release()
		for i := range buf.B {
			buf.B[i] = byte(i >> 12)
		}
		spec := shard.Spec{Ref: shard.Ref{Drive: 3, Incarnation: 1, Epoch: 1}, K: 2, M: 2, CellSize: maxData, Length: uint64(len(buf.B)), BodyLen: 1, Attempt: 1}
		out := appendSpec(openFrame(nil), &spec)
		sealFrame(out, 0, kindCreate, 0, 0)
		for i := range uint64(maxOffers) {
			piece, at := buf.B[i*maxData:][:maxData], len(out)
			o, err := mover.Offer(ctx, 2, buf, piece)
			noError(t, err)
			defer o.Withdraw()
			out = appendOffer(openFrame(out), &offer{i + 1, maxData, shard.AppendCRCs(nil, spec.Blob, 0, i*maxData/shard.BlockSize, piece), o.Descriptor()})
			sealFrame(out, at, kindOffer, 0, 0)
		}
		at := len(out)
		out = openFrame(out)
		sealFrame(out, at, kindCommit, 0, 0)
		_, err = a.Write(out)
		noError(t, err)
		for _, want := range append(bytes.Repeat([]byte{kindPulled}, maxOffers), kindAck) {
			if h, err := l.next(); err != nil || h.kind != want {
				t.Fatalf("kind %d, %v, expected kind %d", h.kind, err, want)
			}
		}
		if n := far.writes.Swap(0); n != 2 {
			t.Errorf("the server answered a write in %d writes, expected the answers and the acknowledgement", n)
		}

		m := &moved{&peer{c: &Client{cfg: Config{Mover: mover, OpTimeout: time.Minute}}}, func(string, int, time.Duration) {}}
		r := movedRead{m: m, req: shard.ReadRequest{Ref: spec.Ref, Length: spec.Length}, dst: make([]byte, spec.Length)}
		if err := r.run(ctx, l); err != nil || !bytes.Equal(r.dst, buf.B) {
			t.Fatalf("read: %v, or wrong bytes", err)
		}
		if sent, answers := near.writes.Load(), far.writes.Load(); sent != 2 || answers != 1 {
			t.Errorf("a read took %d writes of the client and %d of the server, expected 2 and 1", sent, answers)
		}
	})
}
