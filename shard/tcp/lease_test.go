package tcp

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"objstore/internal/ident"
	"objstore/internal/oerr"
	"objstore/internal/test/testwait"
	"objstore/internal/wire"
	"objstore/shard"
	"objstore/shard/shardtest"
)

// piped returns node 2 as seen by a client that cannot dial, and has one connection to serve.
func piped(t *testing.T, serve func(net.Conn)) *peer {
	c, err := NewClient(Config{Resolve: func(ident.Node) (string, bool) { return "", false }, Caller: (*wire.Client)(nil)})
	if err != nil {
		t.Fatal(err)
	}
	near, far := net.Pipe()
	var wg sync.WaitGroup
	wg.Go(func() { serve(far) })
	t.Cleanup(func() {
		c.Close()
		wg.Wait()
	})
	c.peer(2).park(newLink(near))
	return c.peer(2)
}

// appended returns a writer that has been given its whole shard.
func appended(t *testing.T, p *peer, index uint8) *writer {
	s, data := someSpec(), make([]byte, shard.BlockSize)
	s.Index = index
	w, err := p.create(context.Background(), s)
	if err == nil {
		err = w.Append(t.Context(), nil, data, shard.AppendCRCs(nil, s.Blob, s.Index, 0, data))
	}
	if err != nil {
		t.Fatal(err)
	}
	return w
}

func TestAPausedWriterLivesAsLongAsItsNodeRenewsIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, pool := shardtest.NewMem(3), shard.NewPool(2<<20)
		defer pool.Close()
		srv, err := NewServer(m, pool, ServerConfig{})
		if err != nil {
			t.Fatal(err)
		}
		p := piped(t, func(c net.Conn) { srv.ServeConn(context.Background(), c, wire.Peer{Node: 1}) })
		kept := appended(t, p, 0)
		lost := appended(t, p, 1)
		orphan := appended(t, p, 2)
		for _, w := range []*writer{kept, lost, orphan} {
			if err := w.Pause(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		after := func(d time.Duration, want int) {
			t.Helper()
			synctest.Sleep(d)
			if m.Writers() != want {
				t.Fatalf("%d writers after %v, expected %d", m.Writers(), d, want)
			}
		}
		after(time.Hour, 3)
		p.endLease(lost.id, false) // as if its abort were lost
		after(DefaultPauseLease-DefaultRenewEvery, 3)
		after(DefaultRenewEvery, 2)
		if _, err := kept.Commit(t.Context()); err != nil {
			t.Fatal(err)
		}
		p.c.Close() // the gateway dies
		after(DefaultPauseLease, 0)
	})
}

func TestOnlyItsOwnAnswerCompletesAPauseOrACommit(t *testing.T) {
	for name, c := range map[string]struct {
		last   byte
		answer []byte
	}{
		"no answer":          {kindPause, nil},
		"an ack for a pause": {kindPause, EncodeAck(shard.Ack{})},
		"an ok for a commit": {kindCommit, sealed(kindOK, 0, nil)},
	} {
		t.Run(name, func(t *testing.T) {
			w := appended(t, piped(t, func(conn net.Conn) {
				defer conn.Close()
				for l := newLink(conn); ; {
					h, err := l.next()
					if err != nil || h.kind == c.last {
						_, _ = conn.Write(c.answer) // the client reports a failure
						return
					}
					_ = discard(l, int64(h.data)) // the next read fails too
				}
			}), 0)
			var err error
			if c.last == kindPause {
				err = w.Pause(t.Context())
			} else {
				_, err = w.Commit(t.Context())
			}
			if !oerr.Is(err, oerr.Unavailable) || !w.ended {
				t.Errorf("got %v, expected the writer to end with Unavailable", err)
			}
		})
	}
}

// A node that was frozen finds the frames of a client that has given up, and whose abort was lost.
func TestALatePauseDoesNotKeepAWriterThatWasGivenUp(t *testing.T) {
	m, pool := shardtest.NewMem(3), shard.NewPool(2<<20)
	defer pool.Close()
	srv, err := NewServer(m, pool, ServerConfig{})
	if err != nil {
		t.Fatal(err)
	}
	defer srv.Close()
	serve := func(c net.Conn) { srv.ServeConn(context.Background(), c, wire.Peer{Node: 1}) }
	w := appended(t, piped(t, serve), 0)
	if err := w.Pause(t.Context()); err != nil {
		t.Fatal(err)
	}

	ln, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	near, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	late := &writer{p: w.p, ctx: w.ctx, spec: w.spec, id: w.id, pausedAt: w.pausedAt, l: newLink(near)}
	err = late.write(t.Context(), true, kindPause)
	near.Close()
	if err != nil {
		t.Fatal(err)
	}
	far, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	testwait.Until(t, "the hang-up arrives", newLink(far).hungUp)
	serve(far)
	if n := m.Writers(); n != 0 {
		t.Errorf("%d writers are left", n)
	}
}
