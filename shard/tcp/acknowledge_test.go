package tcp

import (
	"bytes"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"sync"
	"testing"

	"objstore/internal/oerr"
	"objstore/internal/test/testrand"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// answering returns a peer whose server sends these frames after the first frame of a kind.
func answering(t *testing.T, kind byte, frames ...[]byte) *peer {
	return piped(t, func(conn net.Conn) {
		defer conn.Close()
		l := newLink(conn)
		for {
			if h, err := l.next(); err != nil || h.kind == kind {
				break
			}
		}
		_, _ = conn.Write(slices.Concat(frames...)) // the client reports a failure
		_, _ = io.ReadFull(conn, make([]byte, 1))   // stay until the client goes on or hangs up
	})
}

// serving returns a peer with a real server. Its pool is so small that each offer is pulled alone.
func serving(t *testing.T, drive shard.Local, mover shard.Mover) *peer {
	pool, offers := shard.NewPool(2*maxData), shard.NewPool(2*maxData)
	t.Cleanup(pool.Close)
	t.Cleanup(offers.Close)
	srv, err := NewServer(drive, pool, ServerConfig{Mover: mover, Offers: offers})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { srv.Close() })
	return piped(t, func(c net.Conn) { srv.ServeConn(context.Background(), c, wire.Peer{Node: 1}) })
}

// putTwoOffers writes a shard in two offers of equal size, and returns its cells.
func putTwoOffers(t *testing.T, p *peer, mover shard.Mover) ([]byte, error) {
	s, pool := someSpec(), shard.NewPool(2*maxData)
	t.Cleanup(pool.Close)
	s.Length = 2 * maxData
	p.c.cfg.Mover = mover
	w, createErr := p.c.Moved(2).Create(t.Context(), s)
	buf, err := pool.Get(t.Context(), int(s.Length))
	if err := errors.Join(createErr, err); err != nil {
		t.Fatal(err)
	}
	defer buf.Release()
	data := testrand.Bytes(len(buf.B), s.Blob)
	copy(buf.B, data)
	if err := w.Append(t.Context(), buf, buf.B, shard.AppendCRCs(nil, s.Blob, s.Index, 0, data)); err != nil {
		t.Fatal(err)
	}
	_, err = w.Commit(t.Context())
	return data, err
}

func TestAMovedShardIsAcknowledgedOnlyIfEveryOfferWasPulledAndTheCommitSucceeded(t *testing.T) {
	first := appendReport(nil, kindPulled, report{transfer: 1})
	second := appendReport(nil, kindPulled, report{transfer: 2})
	refused := appendReport(nil, kindRefused, report{1, shard.ReasonTransport})
	failure := sealed(kindError, 0, appendError(nil, oerr.Errorf("test", oerr.DriveFenced, "the sync failed")))
	ack := EncodeAck(shard.Ack{})
	for name, c := range map[string]struct {
		answers [][]byte
		ok      bool
	}{
		"all is well":          {[][]byte{first, second, ack}, true},
		"the commit fails":     {[][]byte{first, second, failure}, false},
		"an offer is open":     {[][]byte{first, ack}, false},
		"an offer was refused": {[][]byte{refused, second, ack}, false},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := putTwoOffers(t, answering(t, kindCommit, c.answers...), shardtest.NewMemory())
			if (err == nil) != c.ok {
				t.Errorf("got %v, expected success: %t", err, c.ok)
			}
		})
	}
}

// The store does not verify pulled cells again, so it would put them in place of the missing ones.
func TestCellsThatArePulledAfterAFailedPullAreNotStored(t *testing.T) {
	drive, mover := shardtest.NewMem(3), shardtest.NewMemory()
	start := testrand.Bytes(2*maxData, someSpec().Blob)[:maxData]
	mover.SetFault(func(_ context.Context, pull bool, _ uint64, arrived []byte) error {
		if pull && bytes.Equal(arrived, start) {
			return shard.Unmoved("test", shard.ReasonTransport, "injected")
		}
		return nil
	})
	want, err := putTwoOffers(t, serving(t, drive, mover), mover)
	if err != nil {
		t.Fatal(err)
	}
	got := make([]byte, len(want))
	err = drive.ReadChecked(t.Context(), shard.ReadRequest{Ref: someSpec().Ref, Length: 2 * maxData}, nil, got)
	if err != nil || !bytes.Equal(got, want) {
		t.Errorf("%v, or wrong bytes", err)
	}
}

// answerTo returns the server's answer to a write. A pipe has no buffer, and a refusal may come
// before the last frame, so the frames are sent in the background.
func answerTo(t *testing.T, p *peer, frames ...[]byte) error {
	l, err := p.checkout(t.Context(), false)
	if err != nil {
		t.Fatal(err)
	}
	var sending sync.WaitGroup
	defer sending.Wait()
	defer p.discard(l)
	sending.Go(func() { _, _ = l.conn.Write(slices.Concat(frames...)) })
	err = readEnding(l).err
	if err != nil && !errors.As(err, new(*farError)) {
		t.Fatalf("no answer: %v", err)
	}
	return err
}

func TestAPausedShardIsNotAcknowledgedAsAnother(t *testing.T) {
	for index := range uint8(2) {
		p := serving(t, shardtest.NewMem(3), nil)
		w := appended(t, p, index)
		if err := w.Pause(t.Context()); err != nil {
			t.Fatal(err)
		}
		resume := resumption{w.spec, w.id, w.pausedAt}
		resume.spec.Index = 0
		err := answerTo(t, p, sealed(kindResume, 0, appendResumption(nil, &resume)), sealed(kindCommit, 0, nil))
		if (err == nil) != (index == 0) {
			t.Errorf("shard %d resumed as shard 0: %v", index, err)
		}
	}
}

func TestADeleteNeedsOneAnswerForEachShard(t *testing.T) {
	for count := range uint16(3) {
		p := answering(t, kindDelete, sealed(kindDeleted, 0, append(le.AppendUint16(nil, count), 0)))
		if err := p.Delete(t.Context(), []shard.Ref{someSpec().Ref})[0]; (err == nil) != (count == 1) {
			t.Errorf("%d answers for one shard: %v", count, err)
		}
	}
}

func TestCellsBeyondTheEndOfAShardAreRefused(t *testing.T) {
	for _, size := range []int{maxData, shard.BlockSize} {
		frames := EncodeWrite(someSpec(), make([]byte, size))
		err := answerTo(t, serving(t, shardtest.NewMem(3), nil), frames[:]...)
		if (err == nil) != (size == shard.BlockSize) {
			t.Errorf("%d bytes for a shard of one block: %v", size, err)
		}
	}
}
