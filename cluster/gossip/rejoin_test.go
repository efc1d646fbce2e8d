package gossip

import (
	"net"
	"sync/atomic"
	"testing"

	"objstore/internal/ident"
	"objstore/internal/test/testwait"
)

// silentSeeds adds seeds that accept connections and never answer. A test receives each connection and closes it to
// end that attempt.
func silentSeeds(t *testing.T, s *seeds, n int) (attempts chan net.Conn, count *atomic.Int32) {
	t.Helper()
	attempts, count = make(chan net.Conn, 1024), new(atomic.Int32)
	for range n {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		s.add(l.Addr().String())
		go func() {
			for c, err := l.Accept(); err == nil; c, err = l.Accept() {
				count.Add(1)
				attempts <- c
			}
		}()
	}
	return attempts, count
}

func TestCloseDoesNotWaitForEverySilentSeed(t *testing.T) {
	s := &seeds{}
	attempts, count := silentSeeds(t, s, 5)
	g := start(t, config(1, ident.New(), 1, s), &seeds{})
	first := <-attempts
	g.cancel() // the first step of Close
	first.Close()
	if err := g.Close(); err != nil {
		t.Fatal(err)
	}
	if n := count.Load(); n == 5 {
		t.Errorf("all %d silent seeds were contacted before Close returned", n)
	}
}

func TestRejoinSkipsTheOldSeeds(t *testing.T) {
	cluster, s := ident.New(), &seeds{}
	attempts, count := silentSeeds(t, s, 5)
	a := start(t, config(1, cluster, 1, s), &seeds{})
	b := start(t, config(2, cluster, 1, &seeds{}), &seeds{})
	first := <-attempts
	s.mu.Lock()
	s.addrs = []string{b.Addr(), s.addrs[1], s.addrs[2], s.addrs[3], s.addrs[4]}
	s.mu.Unlock()
	a.Rejoin()
	first.Close()
	testwait.Until(t, "node 1 sees node 2", sees(a, 2, true))
	if n := count.Load(); n >= 5 {
		t.Errorf("%d silent seeds were contacted before the new one", n)
	}
}
